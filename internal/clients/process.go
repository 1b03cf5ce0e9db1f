package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// process is a child program that exits when its standard input is closed.
type process struct {
	cmd    *exec.Cmd
	in     io.WriteCloser
	stderr bytes.Buffer  // complete once the program has exited
	ended  chan struct{} // closed after the program has exited and its output was read
	err    error         // the exit error; valid once the ended channel is closed
}

// start runs a program, which is killed when ctx ends. It calls onLine for each line of standard output, and onExit
// with the exit error. Both callbacks run on a separate goroutine that ends with the program.
func start(ctx context.Context, command []string, onLine func(line string), onExit func(error)) (*process, error) {
	p := &process{cmd: exec.CommandContext(ctx, command[0], command[1:]...), ended: make(chan struct{})}
	p.cmd.Stderr = &p.stderr
	// A child process must not outlive this process. Pdeathsig fires when the thread that started the child exits,
	// which is safe here because Go keeps its threads alive.
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	in, err := p.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	p.in = in
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		defer close(p.ended)
		lines := bufio.NewScanner(out)
		for lines.Scan() {
			onLine(lines.Text())
		}
		if err := p.cmd.Wait(); err != nil {
			p.err = fmt.Errorf("%s: %w: %s", filepath.Base(command[0]), err, lastLines(p.stderr.String()))
		}
		onExit(p.err)
	}()
	return p, nil
}

// end closes the program's standard input and waits for it to exit.
func (p *process) end() error {
	_ = p.in.Close() // already closed if the program has exited
	<-p.ended
	return p.err
}

// term stops the program with SIGTERM and waits for it to exit.
func (p *process) term() error {
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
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
	var all []string
	p, err := start(ctx, command, func(line string) { all = append(all, line) }, func(error) {})
	if err != nil {
		return "", err
	}
	err = p.end()
	return strings.Join(all, "\n"), err
}

// defaultSettings is the configuration of all nodes. A short heartbeat interval makes rebalances fast.
const defaultSettings = "broker: {group.consumer.heartbeat.interval.ms: 1000}\n"

// auditACLs is the setting that enables the calls for ACLs, but still allows everything.
const auditACLs = "security: {authorization: audit}\n"

// cluster is a test cluster that runs `dyno up` in its own directory. The directory is kept afterwards for debugging.
type cluster struct {
	command []string
	up      *process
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
	firstLine := make(chan string, 1) // dyno up prints one line
	c.up, err = start(ctx, c.command, func(line string) { firstLine <- line }, func(error) {})
	if err != nil {
		return err
	}
	select {
	case line := <-firstLine:
		return json.Unmarshal([]byte(line), &struct {
			Bootstrap *string
			Nodes     *[]*node
		}{&c.brokers, &c.nodes})
	case <-c.up.ended:
		return fmt.Errorf("dyno up exited before the cluster was ready: %w", c.up.err)
	}
}

// separate replaces the `dyno up` process with one `dyno serve` process for each node, so that the nodes can be
// restarted one at a time. If extraConfig is not nil, it is called with each node's id, and its result is appended to
// that node's configuration file.
func (c *cluster) separate(ctx context.Context, dyno string, extraConfig func(id int) string) error {
	if err := c.up.term(); err != nil { // dyno up has written the nodes' configuration files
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

// freePort finds a range of free Kafka ports, one for each node, and returns the first port. It also checks the Raft
// and admin ports, which are 100 and 200 above each Kafka port.
func freePort(nodes int) (int, error) {
	for i := range 30 { // stay below the ephemeral ports; the pid makes concurrent runs try different ranges
		if port := 23000 + (os.Getpid()+i)%30*300; free(port, nodes) {
			return port, nil
		}
	}
	return 0, fmt.Errorf("found no free ports for %d nodes", nodes)
}

func free(port, nodes int) bool {
	for i := range 3 * nodes {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port+i%nodes+i/nodes*100))
		if err != nil {
			return false
		}
		_ = l.Close()
	}
	return true
}
