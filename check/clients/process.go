package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"dyno/internal/proc"
)

// process is a child program that exits when its standard input is closed.
type process struct {
	*proc.Process
	in     io.WriteCloser
	stderr bytes.Buffer // complete once the program has exited
}

// exitTimeout limits the wait for a cluster to stop, and for the remaining output of a program that has exited.
const exitTimeout = 5 * time.Minute

// start runs a program, which is killed when ctx ends. Its standard output goes to out, which may be nil.
func start(ctx context.Context, command []string, out io.Writer) (p *process, err error) {
	p, cmd := &process{}, exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdout = out
	cmd.Stderr = &p.stderr
	cmd.WaitDelay = exitTimeout
	// The program stays in this process group, so that Ctrl-C also reaches the children of a build tool.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	if p.in, err = cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if p.Process, err = proc.Launch(filepath.Base(command[0]), cmd); err != nil {
		return nil, err
	}
	return p, nil
}

// wait waits for the program to exit, and describes its failure.
func (p *process) wait() error {
	<-p.Exited
	if p.Err != nil {
		return fmt.Errorf("%s: %w: %s", p.Name, p.Err, lastLines(p.stderr.String()))
	}
	return nil
}

// end closes the program's standard input and waits for it to exit.
func (p *process) end() error {
	_ = p.in.Close() // already closed if the program has exited
	return p.wait()
}

// term stops the program with SIGTERM and waits for it to exit.
func (p *process) term() error {
	if err := p.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	return p.end()
}

// lastLines summarizes a failure by the last three lines of output that are not part of a stack trace.
func lastLines(text string) string {
	var lines []string
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "at ") {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines[max(0, len(lines)-3):], " | ")
}

// output runs a program to completion and returns its standard output.
func output(ctx context.Context, command ...string) (string, error) {
	var out strings.Builder
	p, err := start(ctx, command, &out)
	if err != nil {
		return "", err
	}
	err = p.end()
	return strings.TrimSuffix(out.String(), "\n"), err
}

// defaultSettings is the configuration of all nodes. A short heartbeat interval makes rebalances fast.
const defaultSettings = "broker: {group.consumer.heartbeat.interval.ms: 1000}\n"

// auditACLs is the setting that enables the calls for ACLs, but still allows everything.
const auditACLs = "security: {authorization: audit}\n"

// cluster is a test cluster that runs `dyno up` in its own directory. The directory is kept afterwards for debugging.
type cluster struct {
	command []string
	up      *proc.Process
	brokers string
	nodes   []*node
}

func newCluster(ctx context.Context, dyno, dir string, nodes int, moreSettings ...string) (*cluster, error) {
	port, err := freePort(nodes)
	if err != nil {
		return nil, err
	}
	return newClusterAt(ctx, dyno, dir, nodes, port, defaultSettings+strings.Join(moreSettings, ""))
}

// newClusterAt starts a cluster whose first node listens at port. The settings are in the format of node.yaml, and
// the flags are passed to `dyno up`.
func newClusterAt(ctx context.Context, dyno, dir string, nodes, port int, settings string, flags ...string) (
	*cluster, error) {
	// Remove any files that an interrupted earlier run has left behind.
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		return nil, err
	}
	file := filepath.Join(dir, "settings.yaml")
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		return nil, err
	}
	c := &cluster{command: []string{dyno, "up", "--nodes", strconv.Itoa(nodes), "--data", filepath.Join(dir, "cluster"),
		"--kafka-port", strconv.Itoa(port), "--config", file, "--json"}}
	c.command = append(c.command, flags...)
	return c, c.start(ctx)
}

// start starts the cluster and waits until all nodes serve requests.
func (c *cluster) start(ctx context.Context) (err error) {
	c.up, err = proc.Up(ctx, exec.CommandContext(ctx, c.command[0], c.command[1:]...), &struct {
		Bootstrap *string
		Nodes     *[]*node
	}{&c.brokers, &c.nodes})
	return err
}

// stop stops `dyno up`. It fails if the process has already exited, or does not exit cleanly.
func (c *cluster) stop() error {
	_, err := c.up.End(syscall.SIGTERM, exitTimeout)
	return err
}

// separate replaces the `dyno up` process with one `dyno serve` process for each node, so that the nodes can be
// restarted one at a time. If extraConfig is not nil, it is called with each node's id, and its result is appended to
// that node's configuration file.
func (c *cluster) separate(ctx context.Context, dyno string, extraConfig func(id int) string) error {
	if err := c.stop(); err != nil { // dyno up has written the nodes' configuration files
		return err
	}
	for _, n := range c.nodes {
		config, err := os.ReadFile(n.Config)
		if err != nil {
			return err
		}
		if extraConfig != nil {
			config = append(config, extraConfig(n.ID)...)
		}
		if err := errors.Join(os.WriteFile(n.Config, config, 0o600), n.start(ctx, dyno)); err != nil {
			return err
		}
	}
	for _, n := range c.nodes {
		if err := n.ready(ctx); err != nil {
			return err
		}
	}
	return nil
}

// restartInTurn restarts the nodes one after the other, rollRounds times. Each node must have its own process (see
// cluster.separate). The nodes run until ctx ends. waitCtx limits the wait for a restarted node to become ready.
func (c *cluster) restartInTurn(ctx, waitCtx context.Context, dyno string) error {
	for range rollRounds {
		for _, n := range c.nodes {
			if err := errors.Join(n.run.term(), n.start(ctx, dyno), n.ready(waitCtx)); err != nil {
				return err
			}
		}
	}
	return nil
}

// stopNodes stops all nodes. Each node must have its own process (see cluster.separate).
func (c *cluster) stopNodes() (err error) {
	for _, n := range c.nodes {
		err = errors.Join(err, n.run.term())
	}
	return err
}

// freePort returns the first of the free Kafka ports for the given number of nodes. The process ID makes concurrent
// runs try different ranges, which all lie below the ephemeral ports.
func freePort(nodes int) (int, error) { return proc.FreePorts(23000+os.Getpid()%12*300, nodes) }
