// Package launch runs the servers of a peer as `dyno up` runs nodes of dyno: processes that
// live and end together, and one line of JSON that says where they listen.
package launch

import (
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
)

// ErrEnded means that a server ended by itself.
var ErrEnded = errors.New("a server ended during the run")

// endWait is how long a server gets to end in order.
const endWait = 12 * time.Second

// Work is what is done while servers run.
type Work func(ctx context.Context, up []process.Node) error

// While starts a server with each command and has work done while all of them run: its
// context ends with the first that does. All have ended when While returns, by that signal,
// or killed if they take long. Errors: process.ErrStart, ErrEnded, ctx's cause, work's own.
func While(ctx context.Context, cmds []*exec.Cmd, end syscall.Signal, work Work) (err error) {
	ctx, fail := context.WithCancelCause(ctx)
	var up []*process.Process
	var watched sync.WaitGroup
	defer func() {
		fail(nil)
		ended := process.Parallel(len(up), func(i int) error { _, err := up[i].End(end, endWait); return err })
		watched.Wait()
		if err == nil {
			err = ended
		}
	}()
	nodes := make([]process.Node, len(cmds))
	for i, cmd := range cmds {
		p, err := process.Launch(fmt.Sprintf("node %d", i+1), cmd)
		if err != nil {
			return err
		}
		up, nodes[i] = append(up, p), process.Node{ID: i + 1, PID: cmd.Process.Pid}
		watched.Go(func() {
			<-p.Exited
			// It does not matter once it was asked to.
			fail(fmt.Errorf("%w: %s (%v); %s", ErrEnded, p.Name, p.Err, p.LastWords()))
		})
	}
	err = work(ctx, nodes)
	if ctx.Err() != nil { // whatever else went wrong follows from it
		return context.Cause(ctx)
	}
	return err
}

// Tell writes one line of JSON that says where the servers listen, and blocks until ctx ends.
// Error: its cause.
func Tell(ctx context.Context, out io.Writer, bootstrap []string, nodes []process.Node) error {
	err := json.NewEncoder(out).Encode(&process.Cluster{Bootstrap: strings.Join(bootstrap, ","), Nodes: nodes})
	if err != nil {
		return err
	}
	<-ctx.Done()
	return context.Cause(ctx)
}
