// Package launch runs the servers of a third-party system in the same way as `dyno up` runs dyno nodes. The processes
// start and stop together, and one line of JSON reports their listen addresses.
package launch

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"dyno/bench/internal/process"
	"dyno/internal/proc"
)

// ErrEnded means that a server exited unexpectedly.
var ErrEnded = errors.New("a server ended during the run")

// stopTimeout is the time that a server has to shut down cleanly.
const stopTimeout = 12 * time.Second

// Work is a function that runs while the servers are up.
type Work func(ctx context.Context, up []process.Node) error

// While starts a server for each command and calls the work callback. The callback's context is cancelled if any server
// exits. Before While returns, it sends the given signal to all servers, and kills any server that does not exit within
// stopTimeout. Errors: process.ErrStart, ErrEnded, context.Cause(ctx), or the callback's error.
func While(ctx context.Context, cmds []*exec.Cmd, end syscall.Signal, work Work) (err error) {
	ctx, fail := context.WithCancelCause(ctx)
	var up []*proc.Process
	var watched sync.WaitGroup
	defer func() {
		fail(nil)
		ended := process.Parallel(len(up), func(i int) error { _, err := up[i].End(end, stopTimeout); return err })
		watched.Wait()
		err = cmp.Or(err, ended)
	}()
	nodes := make([]process.Node, len(cmds))
	for i, cmd := range cmds {
		p, err := proc.Launch(fmt.Sprintf("node %d", i+1), cmd)
		if err != nil {
			return err
		}
		up, nodes[i] = append(up, p), process.Node{ID: i + 1, PID: cmd.Process.Pid}
		watched.Go(func() {
			<-p.Exited
			// After a requested shutdown the context is already cancelled, so this call has no effect.
			fail(fmt.Errorf("%w: %s (%v); %s", ErrEnded, p.Name, p.Err, p.LastWords()))
		})
	}
	err = work(ctx, nodes)
	if ctx.Err() != nil { // the callback's error, if any, was caused by the cancellation
		return context.Cause(ctx)
	}
	return err
}

// Tell writes the servers' listen addresses as one line of JSON. It then blocks until ctx ends, and returns
// context.Cause(ctx).
func Tell(ctx context.Context, out io.Writer, bootstrap []string, nodes []process.Node) error {
	err := json.NewEncoder(out).Encode(&process.Cluster{Bootstrap: strings.Join(bootstrap, ","), Nodes: nodes})
	if err != nil {
		return err
	}
	<-ctx.Done()
	return context.Cause(ctx)
}
