package process

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func newShell(t *testing.T, script string) Shell {
	dir := t.TempDir()
	return Shell{Script: script, Dir: dir, Env: os.Environ(), Log: filepath.Join(dir, "it's a log")}
}

// pidIn waits until the script has written a pid to the named file.
func pidIn(t *testing.T, s Shell, name string) (pid int) {
	t.Helper()
	if err := PollUntil(t.Context(), name+" is written", func() (bool, error) {
		raw, _ := os.ReadFile(filepath.Join(s.Dir, name))
		pid, _ = strconv.Atoi(strings.TrimSpace(string(raw)))
		return pid > 0, nil
	}); err != nil {
		t.Fatal(err)
	}
	return pid
}

func isGone(pid int) bool {
	u, err := ReadUsage(pid)
	return err != nil || u.Ended
}

func TestShellValuesStayText(t *testing.T) {
	const hostile = `a b'; touch made; "$(touch made)"`
	s := newShell(t, `printf '%s|%s\033[2J' "$1" "$VALUE"; false; touch made`)
	s.Args, s.Env = []string{hostile}, append(s.Env, "VALUE="+hostile)
	err := s.Run(t.Context())
	if err == nil || !strings.Contains(err.Error(), "exit status 1; its output ends with: "+hostile+"|"+hostile) ||
		strings.Contains(err.Error(), "\033") {
		t.Errorf("error %q", err)
	}
	if _, err := os.Stat(filepath.Join(s.Dir, "made")); err == nil {
		t.Error("a value was run as code, or the script continued after a failure")
	}
}

// The CPU time and the end of a family cover a child in another session, an orphan, and a child that has exited.
func TestAFamilyIncludesAllDescendants(t *testing.T) {
	const burn = `i=0; while [ $i -lt 40000 ]; do i=$((i+1)); done`
	s := newShell(t, `(sleep 600 & echo $! > orphan)
sh -c '`+burn+`'
setsid sh -c '`+burn+`; echo $$ > busy; exec sleep 600' &
wait`)
	f, err := s.Start(func() {})
	if err != nil {
		t.Fatal(err)
	}
	orphan, busy := pidIn(t, s, "orphan"), pidIn(t, s, "busy")
	own, _ := cpuClock(busy)
	if all := f.CPU(); own == 0 || all < own+0.01 {
		t.Errorf("the family used %v s, and its running grandchild alone %v s", all, own)
	}
	if err := errors.Join(f.Stop(), f.Stop()); err != nil || !isGone(orphan) || !isGone(busy) {
		t.Errorf("after Stop: %v; orphan gone: %v; other session gone: %v", err, isGone(orphan), isGone(busy))
	}
}

func TestOnlyADetachedShellLeavesProcesses(t *testing.T) {
	for _, detach := range []bool{false, true} {
		s := newShell(t, `sleep 600 & echo $! > pid`)
		s.Detach = detach
		err := s.Run(t.Context())
		pid := pidIn(t, s, "pid")
		if err != nil || isGone(pid) == detach {
			t.Errorf("detach %v: %v; gone: %v", detach, err, isGone(pid))
		}
		if !isGone(pid) {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	s, done := newShell(t, `sleep 600 & echo $! > pid; wait`), make(chan error)
	s.Detach = true
	go func() { done <- s.Run(ctx) }()
	pid := pidIn(t, s, "pid")
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) || !isGone(pid) {
		t.Errorf("cancelled: %v; gone: %v", err, isGone(pid))
	}
}

// If the lab is killed, the kernel closes the watchdog's pipe.
func TestAFamilyDiesWithTheLab(t *testing.T) {
	s := newShell(t, `trap '' TERM; sleep 600 & echo $! > pid; wait`)
	f, err := s.Start(func() {})
	if err != nil {
		t.Fatal(err)
	}
	pid := pidIn(t, s, "pid")
	err = errors.Join(f.watchdog.(io.Closer).Close(),
		PollUntil(t.Context(), "the child is gone", func() (bool, error) { return isGone(pid), nil }), f.Stop())
	if err != nil {
		t.Error(err)
	}
}
