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
	err    error         // valid once ended is closed
}

// start runs a program, which is killed when ctx ends. It calls onLine for each line of standard output and onExit with
// the exit error. Both run on a separate goroutine that ends with the program.
func start(ctx context.Context, command []string, onLine func(line string), onExit func(error)) (*process, error) {
	p := &process{cmd: exec.CommandContext(ctx, command[0], command[1:]...), ended: make(chan struct{})}
	p.cmd.Stderr = &p.stderr
	// No child may outlive this program. Pdeathsig is tied to the thread that starts the child, and Go keeps its
	// threads.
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

// end closes the program's input and waits for it to exit.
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

// defaultSettings apply to all nodes. A short heartbeat interval makes rebalances fast.
const defaultSettings = "broker: {group.consumer.heartbeat.interval.ms: 1000}\n"

// cluster runs `dyno up` in its own directory. The directory is kept afterwards for debugging.
type cluster struct {
	command []string
	up      *process
	brokers string
	nodes   []*node
}

func newCluster(ctx context.Context, dyno, dir string, nodes int) (*cluster, error) {
	port, err := freePort(nodes)
	if err != nil {
		return nil, err
	}
	return newClusterAt(ctx, dyno, dir, nodes, port, defaultSettings)
}

// newClusterAt starts a cluster whose first node listens at port. The settings are in the format of node.yaml.
func newClusterAt(ctx context.Context, dyno, dir string, nodes, port int, settings string) (*cluster, error) {
	// An earlier cluster may have been interrupted.
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		return nil, err
	}
	file := filepath.Join(dir, "settings.yaml")
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		return nil, err
	}
	c := &cluster{command: []string{dyno, "up", "--nodes", strconv.Itoa(nodes), "--data", filepath.Join(dir, "cluster"),
		"--kafka-port", strconv.Itoa(port), "--config", file, "--json"}}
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
		return fmt.Errorf("start cluster: dyno up exited before it was ready: %w", c.up.err)
	}
}

// separate replaces `dyno up` by one `dyno serve` for each node, so that the nodes can be restarted one at a time.
// If extraConfig is not nil, its result is appended to the configuration file of the node with that id.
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

// restartInTurn restarts the nodes of a separated cluster one after the other, rollRounds times. The nodes run until
// ctx ends, and the wait for their readiness ends with waitCtx.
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

// stopNodes stops the nodes of a separated cluster.
func (c *cluster) stopNodes() (err error) {
	for _, n := range c.nodes {
		err = errors.Join(err, n.run.term())
	}
	return err
}

// freePort returns the first of a range of free ports for the given number of nodes. dyno up also uses the ranges 100
// and 200 higher, so those must be free too.
func freePort(nodes int) (int, error) {
	for i := range 30 { // stay below the ephemeral ports; the pid spreads concurrent runs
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
