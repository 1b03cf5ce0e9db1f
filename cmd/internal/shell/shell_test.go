package shell

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// pipe returns the path of a named pipe. Reading it waits for a writer, so that no test needs to poll.
func pipe(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestBadCommands(t *testing.T) {
	for command, want := range map[string]string{"exit 3": "exit status 3", "no-such-program": "exit status 127",
		"yes": "printed more than"} {
		output, err := Run(t.Context(), command, time.Hour)
		if err == nil || !strings.Contains(err.Error(), want) || len(output) > keptBytes {
			t.Errorf("%s: %d bytes, %v, want %q", command, len(output), err, want)
		}
	}
	if _, err := Run(t.Context(), "sleep 999", time.Millisecond); err == nil ||
		!strings.Contains(err.Error(), "longer than 1ms") {
		t.Errorf("a command that hangs: %v", err)
	}
	if Check(t.Context(), "echo 'open") == nil || Check(t.Context(), "exit 1") != nil {
		t.Error("Check must judge only the syntax")
	}
}

func TestOutputKeepsItsEnd(t *testing.T) {
	got := readEnd(strings.NewReader(strings.Repeat("a", 1<<20)+"the cause\n"), func() { t.Error("too much") })
	if len(got) > keptBytes || !strings.HasSuffix(got, "athe cause") {
		t.Errorf("%d bytes: %q", len(got), got)
	}
}

// Stopping a command also ends its children. The pipe has no writer left once they have ended.
func TestStopEndsTheChildren(t *testing.T) {
	path := pipe(t)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() {
		_, err := Run(ctx, "sleep 999 >"+path+" & wait", time.Hour)
		ended <- err
	}()
	f, err := os.Open(path)
	if stop(); err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.Read(make([]byte, 1)); err == nil || !errors.Is(<-ended, context.Canceled) {
		t.Error("the command was not stopped")
	}
}

// A process that a command leaves behind may keep printing.
func TestBackgroundProcessSurvives(t *testing.T) {
	resume, done := pipe(t), pipe(t)
	if _, err := Run(t.Context(), "(exec 4>"+done+"; cat "+resume+"; seq 99999 && seq 99999 && echo alive >&4) &",
		time.Hour); err != nil {
		t.Fatal(err)
	}
	go func() { _ = os.WriteFile(resume, nil, 0) }()
	if got, err := os.ReadFile(done); string(got) != "alive\n" {
		t.Errorf("%q, %v", got, err)
	}
}

// The death of this process closes its descriptors, and that alone runs an armed command.
func TestArmedCommandRunsWithoutItsOwner(t *testing.T) {
	path := pipe(t)
	a, err := Arm("seq 99999 && echo undone >"+path, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(a.output.Close(), a.input.Close()); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(path); string(got) != "undone\n" || a.cmd.Wait() != nil {
		t.Errorf("%q, %v", got, err)
	}
}

// A fault does not outlive this process, because it would outlast its undo command.
func TestRunningCommandEndsWithItsOwner(t *testing.T) {
	a, err := start(tether, "trap '' TERM; sleep 999", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(a.output.Close(), a.input.Close()); err != nil || a.cmd.Wait() == nil {
		t.Errorf("%v, or the command succeeded", err)
	}
}
