package process

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dyno/bench/cell"
	"dyno/internal/proc"

	"golang.org/x/sys/unix"
)

// An interruption does not discard a result that has already arrived. The child exits only when its stdin is closed.
func TestAnswerOutlivesAnInterruption(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	const script = `read request; echo '{"kind":"ready"}'; read go; echo '{"kind":"progress"}'; ` +
		`echo '{"kind":"result","result":7}'; exec >&-; cat`
	got, err := RunJob[int](ctx,
		Job{Name: "the child", Argv: []string{"sh", "-c", script}, Progress: func(int, json.RawMessage) { cancel() }})
	if got != 7 || err != nil {
		t.Errorf("%v, %v", got, err)
	}
}

// A child that hangs is stopped, and the other children continue.
func TestChildStandsStill(t *testing.T) {
	job := func(work string, silence time.Duration) Job {
		return Job{Name: "the child",
			Argv: []string{"sh", "-c", `read request; echo '{"kind":"ready"}'; read go; ` + work}, Silence: silence}
	}
	answers, died, err := RunEachInterleaved[int](t.Context(),
		[]Job{job("read more", 200*time.Millisecond), job(`echo '{"kind":"result","result":7}'`, time.Minute)})
	if err != nil || answers[1] != 7 || died[1] != nil || !errors.Is(died[0], ErrInvalid) {
		t.Errorf("%v, %v, %v", answers, died, err)
	}
}

func TestErrorsOfAChildAreTheLabs(t *testing.T) {
	for code, want := range map[string]error{cell.NoSpace: ErrNoSpace, cell.Broken: ErrViolation,
		cell.Silent: ErrInvalid} {
		if err := childError(cell.Event{Kind: cell.Error, Code: code, Error: "record 3"}); !errors.Is(err, want) ||
			!strings.Contains(err.Error(), "record 3") {
			t.Errorf("%s: %v", code, err)
		}
	}
}

func TestUsageOfThisProcess(t *testing.T) {
	u, err := ReadUsage(os.Getpid())
	if err != nil || u.StartTicks == 0 || u.RssBytes < 1<<20 {
		t.Errorf("%+v, %v", u, err)
	}
	if _, err := ReadUsage(1 << 30); err == nil {
		t.Error("a process that cannot exist has usage")
	}
}

// Prioritize applies to all threads of a process, and fails for a process that has exited.
func TestPrioritize(t *testing.T) {
	const waits = "DYNO_TEST_WAITS"
	if os.Getenv(waits) != "" { // this is the child: a Go program, which has several threads
		_, _ = os.Stdin.Read(make([]byte, 1))
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestPrioritize$")
	cmd.Env = append(os.Environ(), waits+"=1")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	p, err := proc.Launch("a child that waits", cmd)
	if err != nil {
		t.Fatal(err)
	}
	var threads []string
	for len(threads) < 2 && !p.Ended() {
		threads, _ = filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", cmd.Process.Pid))
	}
	err = Prioritize(cmd.Process.Pid)
	for _, path := range threads {
		stat, rerr := os.ReadFile(path)
		if fields := strings.Fields(string(stat)); rerr != nil || err == nil && fields[18] != "-10" {
			t.Errorf("%v, %v: %s", threads, rerr, stat)
		}
	}
	in.Close()
	<-p.Exited
	if p.Err != nil || len(threads) < 2 {
		t.Fatalf("%v; %s", p.Err, p.LastWords())
	}
	if Prioritize(cmd.Process.Pid) == nil {
		t.Error("a process that has ended was prioritized")
	}
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EACCES) {
		t.Skip("no permission to raise the priority:", err)
	}
	if err != nil {
		t.Error(err)
	}
}
