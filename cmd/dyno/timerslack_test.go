//go:build linux

package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

func TestAllThreadsOfANodeHaveTimerSlack(t *testing.T) {
	t.Parallel()
	if timerSlack() != defaultTimerSlack {
		t.Skip("a node keeps the timer slack that it inherits, unless that is the default")
	}
	config := filepath.Join(t.TempDir(), "config")
	if err := syscall.Mkfifo(config, 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("dyno", "serve", "--data", t.TempDir(), "--config", config)
	cmd.Env = append(os.Environ(), "GOMAXPROCS=2")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	pipe, err := os.OpenFile(config, os.O_WRONLY, 0) // returns when the node reads its configuration
	defer func() { _ = errors.Join(cmd.Process.Kill(), cmd.Wait(), pipe.Close()) }()
	threads, listErr := os.ReadDir(fmt.Sprintf("/proc/%d/task", cmd.Process.Pid))
	if err = errors.Join(err, listErr); err != nil || len(threads) < 2 {
		t.Fatalf("%d threads: %v", len(threads), err)
	}
	for _, thread := range threads {
		got, err := os.ReadFile("/proc/" + thread.Name() + "/timerslack_ns")
		if errors.Is(err, fs.ErrPermission) {
			t.Skip("reading the timer slack of another process needs CAP_SYS_NICE")
		}
		if want := fmt.Sprintln(nodeTimerSlack.Nanoseconds()); string(got) != want {
			t.Errorf("thread %s has a slack of %q (%v), want %q", thread.Name(), got, err, want)
		}
	}
}
