//go:build linux

package main

import (
	"context"
	"time"

	"dyno/engine"
	"dyno/internal/sleep"
)

// drainTimeout bounds how long a stopping node tries to transfer its partition leaderships to other nodes.
const drainTimeout = 20 * time.Second

// openGrace is how long shutdown waits for engine.Open to return. The wait is needed because a node starts serving
// clients just before Open returns, and must be stopped gracefully from then on.
const openGrace = time.Second

// reopenPause is the delay before a node that has failed for lack of disk space is opened again.
const reopenPause = time.Second

// runServe is like runNode, but opens the node again if it has failed for lack of disk space.
func runServe(ctx context.Context, c engine.Config) error {
	for {
		err := runNode(ctx, c)
		if !engine.IsDiskFull(err) || ctx.Err() != nil {
			return err
		}
		c.Log.Warn("the disk is full; opening the node again", "err", err)
		if !sleep.For(ctx, reopenPause) {
			return nil
		}
	}
}

// runNode runs one node until ctx is done or the node fails. Startup can block while the node waits for other nodes.
// If ctx is done during startup, runNode returns and leaves the startup goroutine running until the process exits.
// Exiting during startup loses no data, because a node tolerates a crash at any time.
func runNode(ctx context.Context, c engine.Config) error {
	var n *engine.Node
	opened := make(chan error, 1)
	go func() {
		var err error
		n, err = engine.Open(c)
		opened <- err
	}()
	var err error
	select {
	case err = <-opened:
	case <-ctx.Done():
		select {
		case err = <-opened:
		case <-time.After(openGrace):
			c.Log.Info("stopped during startup")
			return nil
		}
	}
	if err != nil {
		return nodeError(err)
	}
	select {
	case <-ctx.Done():
		c.Log.Info("stopping", "node", n.ID())
		drain, cancel := context.WithTimeout(context.Background(), drainTimeout)
		defer cancel()
		if err := n.Drain(drain); err != nil {
			c.Log.Warn("drain incomplete; stopping anyway", "node", n.ID(), "err", err)
		}
		return nodeError(n.Close())
	case <-n.Failed():
		_ = n.Close() // report the node's failure rather than an error from Close
		return failureError(n.ID(), n.Err())
	}
}
