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

// process is a program that is told to end by the end of its standard input.
type process struct {
	cmd   *exec.Cmd
	in    io.WriteCloser
	words bytes.Buffer  // its standard error; whole when it has ended
	ended chan struct{} // closed by the goroutine that reads what it says
	err   error         // valid after ended
}

// start runs a program, which is killed when ctx ends. Each line that it says goes to said, and
// how it ended to gone; both run on a goroutine of its own that ends with the program.
func start(ctx context.Context, command []string, said func(line string), gone func(error)) (*process, error) {
	p := &process{cmd: exec.CommandContext(ctx, command[0], command[1:]...), ended: make(chan struct{})}
	p.cmd.Stderr = &p.words
	// Nothing outlives this program. The kernel goes by the thread that starts a child, and Go keeps its threads.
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
			said(lines.Text())
		}
		if err := p.cmd.Wait(); err != nil {
			p.err = fmt.Errorf("%s: %w: %s", filepath.Base(command[0]), err, lastWords(p.words.String()))
		}
		gone(p.err)
	}()
	return p, nil
}

// end closes the program's input and waits for its end.
func (p *process) end() error {
	_ = p.in.Close() // of a program that has ended it is closed already
	<-p.ended
	return p.err
}

// term ends the program by SIGTERM.
func (p *process) term() error {
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	return p.end()
}

// lastWords are the lines that say most about a failure: the last ones without a stack.
func lastWords(text string) string {
	var lines []string
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "at ") {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines[max(0, len(lines)-3):], " | ")
}

// output runs a program to its end and gives all that it said.
func output(ctx context.Context, command ...string) (string, error) {
	var all []string
	p, err := start(ctx, command, func(line string) { all = append(all, line) }, func(error) {})
	if err != nil {
		return "", err
	}
	err = p.end()
	return strings.Join(all, "\n"), err
}

// defaultSettings are those of all nodes: members need not wait long for each other.
const defaultSettings = "broker: {group.consumer.heartbeat.interval.ms: 1000}\n"

// cluster is `dyno up` on a directory of its own, which it leaves for who looks for a fault.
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

// start returns when all nodes serve.
func (c *cluster) start(ctx context.Context) (err error) {
	told := make(chan string, 1) // up says one line
	c.up, err = start(ctx, c.command, func(line string) { told <- line }, func(error) {})
	if err != nil {
		return err
	}
	select {
	case line := <-told:
		return json.Unmarshal([]byte(line), &struct {
			Bootstrap *string
			Nodes     *[]*node
		}{&c.brokers, &c.nodes})
	case <-c.up.ended:
		return fmt.Errorf("the cluster ended before it began: %w", c.up.err)
	}
}

// separate replaces `dyno up` by one `dyno serve` for each node, so that the nodes can be restarted one at a time.
// If extraConfig is not nil, its result is appended to the configuration file of the node with that id.
func (c *cluster) separate(ctx context.Context, dyno string, extraConfig func(id int) string) error {
	if err := c.up.term(); err != nil { // it has written the nodes' configurations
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

// freePort is the first of free ports for that many nodes: dyno up takes those 100 and 200 above, too.
func freePort(nodes int) (int, error) {
	for i := range 30 { // from 23000 on, below those that outgoing connections take; others begin elsewhere
		if port := 23000 + (os.Getpid()+i)%30*300; free(port, nodes) {
			return port, nil
		}
	}
	return 0, fmt.Errorf("no ports for %d nodes are free", nodes)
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
