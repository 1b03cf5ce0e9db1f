package process

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"dyno/bench/cell"
)

// Cluster is a set of brokers started by `dyno up` as one child of the lab.
type Cluster struct {
	Bootstrap string `json:"bootstrap"`
	Nodes     []Node `json:"nodes"`

	dyno []string // program and leading arguments
	Up   *Process `json:"-"`
	// Again are the nodes that the lab has started anew, nil for the children of
	// up; ofUp is how many of those the lab has not ended. up itself ends with its
	// last child.
	Again []*Process `json:"-"`
	ofUp  atomic.Int32
}

// Node is one broker process, as `dyno up --json` tells it, and a peer as far as it has that.
type Node struct {
	ID     int    `json:"id"`
	PID    int    `json:"pid"`
	Kafka  string `json:"kafka,omitempty"`
	Raft   string `json:"raft,omitempty"`
	Admin  string `json:"admin,omitempty"`
	Config string `json:"config,omitempty"`

	ticks uint64 // of its start: a pid alone may be given out again
}

// runs says whether a node still is the process that was started.
func (n *Node) runs() bool {
	u, err := ReadUsage(n.PID)
	return err == nil && !u.Ended && u.StartTicks == n.ticks
}

const (
	upWait     = 60 * time.Second // from start to the line that says all nodes serve
	downWait   = 30 * time.Second // a drain with its final sync
	portFirst  = 21000
	PortStep   = 10 // nodes per cluster
	portTries  = 200
	RaftOffset = 100 // design: Raft on +100, admin on +200
)

// Start runs `dyno up` with that many nodes on dir, and more arguments
// where given, and waits until all of them serve. Error: ErrStart with the
// child's last words.
func StartCluster(ctx context.Context, dyno []string, nodes int, dir string, more ...string) (*Cluster, error) {
	port, err := FreePorts(nodes)
	if err != nil {
		return nil, err
	}
	args := append(dyno[1:len(dyno):len(dyno)], "up", "--nodes", strconv.Itoa(nodes),
		"--data", dir, "--kafka-port", strconv.Itoa(port), "--json")
	args = append(args, more...)
	cmd, told := exec.Command(dyno[0], args...), make(chan []byte, 1)
	cmd.Stdout = &firstLine{told: told}
	up, err := Launch("the broker", cmd)
	if err != nil {
		return nil, err
	}
	c := &Cluster{dyno: dyno, Up: up}
	if err := c.await(ctx, told); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

// firstLine tells the first line that is written to it, and takes the rest.
type firstLine struct {
	told chan<- []byte // capacity 1; nil once it is told
	text []byte
}

func (l *firstLine) Write(b []byte) (int, error) {
	if l.told != nil {
		l.text = append(l.text, b...)
		if line, _, whole := bytes.Cut(l.text, []byte("\n")); whole {
			l.told <- line
			l.told = nil
		}
	}
	return len(b), nil
}

// SettingsArgs are the arguments of `dyno up` for settings of all nodes, which are
// written into dir.
func SettingsArgs(dir, settings string) ([]string, error) {
	dir, err := filepath.Abs(dir) // a node may have another working directory
	if err != nil {
		return nil, err
	}
	name := filepath.Join(dir, "settings.yaml")
	if err := os.WriteFile(name, []byte(settings), 0o600); err != nil {
		return nil, fmt.Errorf("write settings of the nodes: %w", err)
	}
	return []string{"--config", name}, nil
}

// await blocks until the child has said where the nodes listen: all serve then.
func (c *Cluster) await(ctx context.Context, told <-chan []byte) error {
	timer := time.NewTimer(upWait)
	defer timer.Stop()
	select {
	case line := <-told:
		if err := json.Unmarshal(line, c); err != nil || c.Bootstrap == "" || len(c.Nodes) == 0 {
			return fmt.Errorf("%w the broker: it said %.80q instead of where it listens", ErrStart, line)
		}
	case <-c.Up.Exited:
		exit := cmp.Or(c.Up.Err, errors.New("exit status 0"))
		return fmt.Errorf("%w the broker (%w); %s", ErrStart, exit, c.Up.LastWords())
	case <-timer.C:
		return fmt.Errorf("%w the broker: not ready after %v; %s", ErrStart, upWait, c.Up.LastWords())
	case <-ctx.Done():
		return ctx.Err()
	}
	for i, n := range c.Nodes {
		u, err := ReadUsage(n.PID)
		if err != nil {
			return fmt.Errorf("%w the broker: node %d is gone: %v", ErrStart, n.ID, err)
		}
		c.Nodes[i].ticks = u.StartTicks
	}
	c.Again = make([]*Process, len(c.Nodes))
	c.ofUp.Store(int32(len(c.Nodes)))
	return nil
}

// Brokers returns the Kafka addresses of the nodes.
func (c *Cluster) Brokers() []string { return strings.Split(c.Bootstrap, ",") }

// Stop ends the cluster, all nodes at once, and any node that outlived it. Idempotent.
func (c *Cluster) Stop() error {
	endings := make([]error, len(c.Again)+1)
	var wg sync.WaitGroup
	for i, p := range c.Again {
		if p != nil {
			wg.Go(func() { endings[i] = p.Stop(downWait) })
		}
	}
	if err := c.Up.Stop(downWait); c.Again == nil || c.ofUp.Load() > 0 {
		endings[len(c.Again)] = err // without a child left it has ended, and complained
	}
	wg.Wait()
	err := errors.Join(endings...)
	for _, n := range c.Nodes {
		if n.runs() && n.PID != c.Up.Cmd.Process.Pid {
			err = errors.Join(err, fmt.Errorf("node %d (pid %d) outlived the cluster and was killed", n.ID, n.PID),
				syscall.Kill(n.PID, syscall.SIGKILL))
		}
	}
	if err != nil {
		return fmt.Errorf("stop the broker: %w; %s", err, c.Up.LastWords())
	}
	return nil
}

// Lost names a node that has ended; "" while all run. The others go on without it. The lab
// must not have ended one itself.
func (c *Cluster) Lost() string {
	for _, n := range c.Nodes {
		if !n.runs() {
			return fmt.Sprintf("node %d ended during the run", n.ID)
		}
	}
	return ""
}

// Whole returns an error if a node has ended. See Lost.
func (c *Cluster) Whole() error {
	if lost := c.Lost(); lost != "" {
		return fmt.Errorf("%s; %s", lost, c.Up.LastWords())
	}
	return nil
}

// Died reports a broker that ended by itself.
func (c *Cluster) Died() error {
	for _, p := range c.Again {
		if p != nil && p.Ended() && !p.Asked {
			return fmt.Errorf("%s ended during the run (%v); %s", p.Name, p.Err, p.LastWords())
		}
	}
	if c.ofUp.Load() > 0 && c.Up.Ended() {
		return fmt.Errorf("the broker ended during the run (%v); %s", c.Up.Err, c.Up.LastWords())
	}
	return nil
}

// WhileUp runs work with a context that ends as soon as the cluster's process
// does, so that nobody waits for answers of the dead. It joins its goroutine.
func (c *Cluster) WhileUp(ctx context.Context, work func(context.Context) error) error {
	up, cancel := context.WithCancel(ctx)
	joined := make(chan struct{})
	go func() {
		defer close(joined)
		select {
		case <-c.Up.Exited:
			if c.ofUp.Load() > 0 {
				cancel()
			}
		case <-up.Done():
		}
	}()
	err := work(up)
	cancel()
	<-joined
	if err == nil {
		return nil
	}
	if death := c.Died(); death != nil && ctx.Err() == nil {
		return fmt.Errorf("%w (%v)", death, err) // what the death cancelled is no interruption
	}
	return err
}

// Total is what all brokers have used and counted so far.
type Total struct {
	At   time.Time
	Use  Usage    // of all
	Each []Usage  // of each, by node
	Seen Counters // of Sample alone
}

// Used is what the nodes have used. It asks the kernel alone.
func (c *Cluster) Used() (Total, error) {
	t := Total{At: time.Now()}
	for _, n := range c.Nodes {
		u, err := ReadUsage(n.PID)
		if err != nil {
			return t, errors.Join(fmt.Errorf("read usage of node %d: %w", n.ID, err), c.Died())
		}
		t.Each = append(t.Each, u)
		t.Use.Cpu += u.Cpu
		t.Use.RssBytes += u.RssBytes
	}
	return t, nil
}

// Cpu is the CPU time, in s, that each node has used.
func (c *Cluster) Cpu() (each []float64, err error) {
	t, err := c.Used()
	for _, u := range t.Each {
		each = append(each, u.Cpu)
	}
	return each, err
}

// Sample reads usage and counters of every node.
func (c *Cluster) Sample(ctx context.Context, client *http.Client) (Total, error) {
	t, err := c.Used()
	if err != nil {
		return t, err
	}
	t.Seen = Counters{}
	for _, n := range c.Nodes {
		if n.Admin == "" {
			continue // a peer's broker, of which only the system tells
		}
		page, err := FetchPage(ctx, client, n.Admin, "/metrics")
		if err == nil {
			err = t.Seen.add(page)
		}
		if err != nil {
			return t, errors.Join(fmt.Errorf("node %d: %w", n.ID, err), c.Died())
		}
	}
	return t, nil
}

// FreePorts finds a Kafka port whose block (Raft on +100, admin on +200) is
// free for that many nodes.
func FreePorts(nodes int) (int, error) {
	if nodes < 1 || nodes > PortStep {
		return 0, fmt.Errorf("%w: %d nodes: want 1 to %d", ErrUsage, nodes, PortStep)
	}
	for try := range portTries {
		base := portFirst + try/PortStep*3*RaftOffset + try%PortStep*PortStep
		if blockFree(base, nodes) {
			return base, nil
		}
	}
	return 0, fmt.Errorf("%w the broker: no free block of ports from %d on", ErrStart, portFirst)
}

func blockFree(base, nodes int) bool {
	for i := range nodes {
		for offset := 0; offset <= 2*RaftOffset; offset += RaftOffset {
			l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(base+i+offset)))
			if err != nil {
				return false
			}
			l.Close()
		}
	}
	return true
}

const (
	DefaultRepetitions = 6 // of cells that carry a target: six cover the median with 96.9 %
	DefaultNodes       = 3
	DefaultClients     = 64 // of a closed loop
	DefaultPartitions  = 8  // partitions, or streams, where their number is not the question
)

// Topic is what a load writes to, in a cluster that has nothing else.
const LoadTopic = cell.LoadTopic

// CheckDyno says whether there is a dyno to start. Error: ErrUsage.
func CheckDyno(dyno []string) error {
	if len(dyno) == 0 {
		return fmt.Errorf("%w: no dyno program to measure", ErrUsage)
	}
	if info, err := os.Stat(dyno[0]); err != nil || info.Mode()&0o111 == 0 {
		return fmt.Errorf("%w: %s is missing or not a program: name another with --dyno, or run `make build` in a checkout of dyno", ErrUsage, dyno[0])
	}
	return nil
}
