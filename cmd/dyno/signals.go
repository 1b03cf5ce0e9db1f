package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"dyno/internal/sudo"
)

// shutdownSignals returns the signals that stop a command gracefully. If SIGHUP is ignored, as under nohup, it stays
// ignored.
func shutdownSignals() []os.Signal {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}

// pipeWriter stops the command gracefully when the process that reads the command's output closes the pipe. A SIGPIPE
// handler could not do this, because SIGPIPE is also raised when a client of the broker disconnects.
type pipeWriter struct {
	f    *os.File
	stop context.CancelFunc
}

func (p *pipeWriter) Write(b []byte) (int, error) {
	n, err := p.f.Write(b)
	if errors.Is(err, syscall.EPIPE) {
		p.stop()
	}
	return n, err
}

// run executes the command line and returns the exit code. The first shutdown signal cancels the command, and a second
// signal kills the process. A second SIGHUP does not, because a terminal that closes causes two of them.
func run() int {
	ctx, stop := signal.NotifyContext(context.Background(), shutdownSignals()...)
	defer stop()
	context.AfterFunc(ctx, stop)
	// Catch and discard SIGPIPE, so that a write to a closed pipe returns EPIPE instead of killing the process.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	if !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	root := newRootCommand()
	root.SetOut(&pipeWriter{os.Stdout, stop})
	root.SetErr(&pipeWriter{os.Stderr, stop})
	cmd, err := root.ExecuteContextC(ctx)
	if err := sudo.HandBack(labOutputs(cmd)...); err != nil { // the verdict still decides the exit code
		fmt.Fprintln(os.Stderr, "dyno:", oneLine(err))
	}
	if err == nil {
		return 0
	}
	if _, logged := errors.AsType[loggedError](err); !logged {
		fmt.Fprintln(os.Stderr, "dyno:", oneLine(err))
	}
	return exitCode(err, os.Args[1:])
}
