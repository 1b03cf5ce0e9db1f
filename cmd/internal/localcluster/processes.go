package localcluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/engine"
)

// child is the process of one node.
type child struct {
	node     nodeDir
	cmd      *exec.Cmd
	logStart int64         // the size of the log file before the process started
	ended    chan struct{} // closed after the process has exited and err is set
	err      error
	progress startupProgress // the node's last reported progress; used only by awaitReady
}

// children holds the node processes of a cluster. One goroutine for each child waits for the process to exit.
type children struct {
	list   []*child
	deaths chan *child // receives each child when it exits; buffered for all children
}

func newChildren(nodes int) *children { return &children{deaths: make(chan *child, nodes)} }

// logName is the name of a node's log file, which is next to its node.yaml.
const logName = "dyno.log"

// start runs `dyno serve` for one node. The child gets its own process group, so Ctrl-C reaches only this process,
// which then stops the child gracefully. The kernel kills the child if this process dies first.
func (c *children) start(exe string, n nodeDir, flags ...string) error {
	log, err := os.OpenFile(filepath.Join(n.dir, logName), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return fmt.Errorf("failed to open the log file of node %d: %w", n.file.NodeID, err)
	}
	defer log.Close()
	info, err := log.Stat()
	if err != nil {
		return fmt.Errorf("failed to open the log file of node %d: %w", n.file.NodeID, err)
	}
	k := &child{node: n, logStart: info.Size(), ended: make(chan struct{})}
	k.cmd = exec.Command(exe, append([]string{"serve", "--config", n.config}, flags...)...)
	if limit := engine.MemoryLimit(); limit < math.MaxInt64 { // the nodes share the limit
		k.cmd.Env = append(os.Environ(), fmt.Sprint("GOMEMLIMIT=", limit/int64(cap(c.deaths))))
	}
	k.cmd.Stdout, k.cmd.Stderr = log, log
	k.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := k.cmd.Start(); err != nil {
		return fmt.Errorf("failed to start node %d: %w", n.file.NodeID, err)
	}
	go func() {
		k.err = k.cmd.Wait()
		close(k.ended)
		c.deaths <- k
	}()
	c.list = append(c.list, k)
	return nil
}

// exitError describes how the child exited, and includes the last line of its log.
func (k *child) exitError() error {
	state := "exit status 0"
	if k.err != nil {
		state = k.err.Error()
	}
	return exitcode.Errorf(exitcode.Unavailable, "node %d (pid %d) exited: %s: %s",
		k.node.file.NodeID, k.cmd.Process.Pid, state, lastLine(filepath.Join(k.node.dir, logName), k.logStart))
}

// lastLine returns the last line of a log file, and ignores the bytes before the given offset. If the remaining text
// contains a panic, lastLine returns the first line of the panic instead.
func lastLine(name string, from int64) string {
	const tail = 1 << 20 // a panic can print the stacks of all goroutines
	b, err := os.ReadFile(name)
	if err != nil {
		return err.Error()
	}
	b = bytes.TrimSpace(b[min(len(b), max(int(from), len(b)-tail)):])
	at := bytes.LastIndexByte(b, '\n') + 1
	for _, word := range []string{"\npanic: ", "\nfatal error: "} {
		if i := bytes.LastIndex(b, []byte(word)); i >= 0 {
			at = i + 1
		}
	}
	line, _, _ := bytes.Cut(b[at:], []byte("\n"))
	return string(line)
}

// watch prints a message to errs for each child that exits. When ctx is done, it stops the remaining children. It
// returns an error if all children exit before ctx is done.
func (c *children) watch(ctx context.Context, errs io.Writer) error {
	for range c.list {
		select {
		case <-ctx.Done():
			return c.stop()
		case k := <-c.deaths:
			fmt.Fprintf(errs, "dyno: %v; restart it with: dyno serve --config %s\n", k.exitError(), k.node.config)
		}
	}
	return exitcode.Errorf(exitcode.Unavailable, "all nodes have exited")
}

// stop sends SIGTERM to every running child and waits for the children to exit. It kills any child that is still
// running after StopTimeout. The returned error describes the first signalled child that did not exit cleanly. Calling
// stop again has no effect.
func (c *children) stop() error {
	var signalled []*child
	for _, k := range c.list {
		select {
		case <-k.ended: // the child has already exited, and its exit was reported
		default:
			signalled = append(signalled, k)
			_ = k.cmd.Process.Signal(syscall.SIGTERM) // fails if the process has just exited
		}
	}
	limit := time.NewTimer(StopTimeout)
	defer limit.Stop()
	var firstErr error
	for _, k := range signalled {
		select {
		case <-k.ended:
		case <-limit.C:
			limit.Reset(0) // do not wait for the remaining children, because StopTimeout has expired
			_ = k.cmd.Process.Kill()
			<-k.ended
		}
		if k.err != nil && firstErr == nil {
			firstErr = k.exitError()
		}
	}
	return firstErr
}
