package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"testing"
)

// A write to a closed pipe stops the command gracefully.
func TestClosedPipeEndsTheCommand(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	p := &pipeWriter{w, stop}
	if _, err := p.Write([]byte("read")); err != nil || ctx.Err() != nil {
		t.Fatalf("an open pipe: %v, %v", err, ctx.Err())
	}
	r.Close()
	if _, err := p.Write([]byte("unread")); !errors.Is(err, syscall.EPIPE) || ctx.Err() == nil {
		t.Errorf("a closed pipe: %v, %v", err, ctx.Err())
	}
}

func TestHangUpEndsUnlessSetAside(t *testing.T) {
	if !signal.Ignored(syscall.SIGHUP) && !slices.Contains(shutdownSignals(), os.Signal(syscall.SIGHUP)) {
		t.Error("SIGHUP does not stop the command")
	}
	signal.Ignore(syscall.SIGHUP)
	defer signal.Reset(syscall.SIGHUP)
	if slices.Contains(shutdownSignals(), os.Signal(syscall.SIGHUP)) {
		t.Error("an ignored SIGHUP stops the command")
	}
}
