package proc

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestStopKillsTheDeafAndItsGroup(t *testing.T) {
	p, err := Launch("a deaf child", exec.Command("sh", "-c", "trap '' TERM; sleep 1000 & echo started >&2; wait"))
	if err != nil {
		t.Fatal(err)
	}
	for !strings.Contains(p.stderr.String(), "started") {
		select {
		case <-p.Exited:
			t.Fatalf("it ended: %v", p.Err)
		case <-time.After(time.Millisecond):
		}
	}
	if err := p.Stop(50 * time.Millisecond); err == nil || !strings.Contains(err.Error(), "was killed") {
		t.Errorf("stop: %v", err)
	}
	over := time.After(10 * time.Second) // signal delivery is asynchronous
	for groupLives(t, p.Cmd.Process.Pid) {
		select {
		case <-over:
			t.Fatal("processes of the group are left")
		case <-time.After(time.Millisecond):
		}
	}
	if err := p.Stop(time.Second); err == nil {
		t.Error("a second Stop lost the child's exit error")
	}
}

// After SIGTERM, dyno exits with 0, and Apache Kafka with 143.
func TestEndAcceptsOnlyCleanExits(t *testing.T) {
	for code, clean := range map[int]bool{0: true, 143: true, 1: false, 137: false} {
		trapped := make(chan struct{})
		announce := sync.OnceFunc(func() { close(trapped) })
		cmd := exec.Command("sh", "-c", fmt.Sprintf("trap 'exit %d' TERM; echo; while :; do :; done", code))
		cmd.Stdout, cmd.WaitDelay = &Lines{OnLine: func(string) { announce() }}, time.Minute
		p, err := Launch("a child", cmd)
		if err != nil {
			t.Fatal(err)
		}
		<-trapped
		if _, err := p.End(syscall.SIGTERM, time.Minute); (err == nil) != clean {
			t.Errorf("after the exit code %d, End returned %v", code, err)
		}
	}
}

// groupLives reports whether a process group has a live process. Zombies do not count.
func groupLives(t *testing.T, pgrp int) bool {
	t.Helper()
	all, err := procfs.AllProcs()
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(all, func(p procfs.Proc) bool {
		stat, err := p.Stat()
		return err == nil && stat.PGRP == pgrp && stat.State != "Z"
	})
}

func TestLinesSpanWrites(t *testing.T) {
	var got []string
	w := &Lines{OnLine: func(line string) { got = append(got, line) }}
	for _, part := range []string{"a", "b\n\nc", "\n", "incomplete"} {
		_, _ = io.WriteString(w, part)
	}
	if want := []string{"ab", "", "c"}; !slices.Equal(got, want) {
		t.Errorf("got the lines %q, want %q", got, want)
	}
}

func TestUp(t *testing.T) {
	for _, c := range [][2]string{
		{`echo '{"bootstrap":"a:1","nodes":[{}]}'; echo more; echo more; exec sleep 1000`, ""},
		{`echo '{"bootstrap":"a:1"}'; exec sleep 1000`, "expected the listen addresses"},
		{`echo no port >&2; exit 3`, "(exit status 3); stderr: no port"},
	} {
		script, want := c[0], c[1]
		var addresses struct{ Bootstrap string }
		cmd := exec.Command("sh", "-c", script)
		cmd.WaitDelay = time.Minute
		p, err := Up(t.Context(), cmd, &addresses)
		if err == nil {
			err = p.Stop(time.Minute)
		}
		if cmd.ProcessState == nil {
			t.Errorf("%s: the command is still running", script)
		}
		if want == "" && (err != nil || addresses.Bootstrap != "a:1") {
			t.Errorf("%s: got %+v with the error %v, want the address a:1", script, addresses, err)
		}
		if want != "" && (!errors.Is(err, ErrStart) || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got the error %v, want ErrStart with %q", script, err, want)
		}
	}
}
