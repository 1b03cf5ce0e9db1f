//go:build linux

package main

import (
	"errors"
	"os"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"dyno/internal/fallback"
)

// While a goroutine waits in a system call, such as a sync of the WAL, the Go runtime's monitor thread wakes up after
// every 20 us plus its timer slack. With the kernel's default slack, that takes a fifth of a node's CPU time. A larger
// slack also lets a blocked call hold its processor longer, so the slack is moderate and needs a second processor.
const (
	defaultTimerSlack = 50 * time.Microsecond
	nodeTimerSlack    = 400 * time.Microsecond
)

// A thread can set only its own slack, and the monitor thread exists before any Go code runs. A node therefore sets the
// slack and executes itself again. This happens in init, which runs on the main thread, because exec keeps only the
// calling thread's parent-death signal. After an error, the node runs with the default slack.
func init() {
	serves := len(os.Args) >= 2 && os.Args[1] == "serve"
	if !serves || runtime.GOMAXPROCS(0) < 2 || timerSlack() != defaultTimerSlack {
		return
	}
	fallback.TimerSlack.Note(restartWithSlack())
}

// restartWithSlack returns only if it fails.
func restartWithSlack() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(nodeTimerSlack), 0, 0, 0); err != nil {
		return os.NewSyscallError("prctl", err)
	}
	if timerSlack() != nodeTimerSlack {
		return errors.New("the kernel ignores PR_SET_TIMERSLACK")
	}
	return os.NewSyscallError("execve", syscall.Exec(self, os.Args, os.Environ()))
}

func timerSlack() time.Duration {
	ns, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	fallback.TimerSlack.Note(os.NewSyscallError("prctl", err))
	return time.Duration(ns)
}
