package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// sample is the tested package. TestFlaky fails in its second run. In its fourth run it waits for a child process
// that holds the FIFO open.
const sample = `package sample

import (
	"os"
	"os/exec"
	"testing"
)

func TestSound(t *testing.T) {}

func TestFlaky(t *testing.T) {
	runs, _ := os.ReadFile("runs")
	os.WriteFile("runs", append(runs, 'x'), 0o644)
	switch len(runs) + 1 {
	case 2:
		t.Error("bad luck")
	case 4:
		child := exec.Command("sh", "-c", "exec sleep 600 >fifo")
		child.Run()
	}
}
`

func enterSample(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"go.mod": "module sample\n", "sample_test.go": sample} {
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// TestFailureAndInterrupt: a failure is counted and its output is kept. An interrupt ends the test that runs and its
// child process, and that run is not counted.
func TestFailureAndInterrupt(t *testing.T) {
	enterSample(t)
	if err := syscall.Mkfifo("fifo", 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var out bytes.Buffer
	code := make(chan int)
	go func() { code <- run(ctx, []string{"-time", "1h", "-busy", "0", "-out", "kept", "."}, &out) }()
	fifo, err := os.Open("fifo") // returns when the child runs
	if err != nil {
		t.Fatal(err)
	}
	defer fifo.Close()
	interrupt()
	if _, err := io.ReadAll(fifo); err != nil { // returns when the child has ended
		t.Error(err)
	}
	if got := <-code; got != 1 || !strings.Contains(out.String(), "sample TestFlaky failed 1 of 3 runs") {
		t.Errorf("exit code %d, output:\n%s", got, &out)
	}
	kept, _ := filepath.Glob("kept/*")
	if len(kept) != 1 {
		t.Fatalf("kept %v, want one file", kept)
	}
	if text, err := os.ReadFile(kept[0]); err != nil || !bytes.Contains(text, []byte("bad luck")) {
		t.Errorf("%s has %q (%v)", kept[0], text, err)
	}
}

func TestExitCodes(t *testing.T) {
	enterSample(t)
	for _, c := range []struct {
		args string
		code int
		says string
	}{
		{"-time 1ns -busy 1 -run Sound .", 0, "1 runs, 0 failed"},
		{"-busy 0 -run Absent .", 2, `no test of . matches "Absent"`},
		{"-busy 0 ./absent", 2, "list packages"},
		{"-run ( .", 2, "missing closing )"},
		{"-time 0 .", 2, "must be positive"},
		{"-busy -1 .", 2, "must not be negative"},
		{"", 2, "at least one package"},
		{"-help", 0, "make stress TIME=1h"},
	} {
		var out bytes.Buffer
		code := run(t.Context(), strings.Fields(c.args), &out)
		if code != c.code || !strings.Contains(out.String(), c.says) {
			t.Errorf("stress %s: exit code %d, want %d and %q:\n%s", c.args, code, c.code, c.says, &out)
		}
	}
}
