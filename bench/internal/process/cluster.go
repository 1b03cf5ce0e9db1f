package process

import (
	"context"
	"errors"
	"fmt"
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
	"dyno/internal/proc"
)

// Cluster is a set of brokers that were started by one `dyno up` process, which is a child of the benchmark process.
type Cluster struct {
	Bootstrap string `json:"bootstrap"`
	Nodes     []Node `json:"nodes"`
	// ClientProperties is the superuser's client.properties file. It is set only by `dyno up --secure`.
	ClientProperties string `json:"client_properties,omitempty"`

	dyno []string      // executable and leading arguments
	Up   *proc.Process `json:"-"`
	// Restarted holds, by node index, the broker processes that the lab started itself rather than through `dyno up`.
	// The entry is nil for a node that is a child of `dyno up`.
	Restarted []*proc.Process `json:"-"`
	// upChildren counts the children of `dyno up` that the lab has not stopped. `dyno up` exits when its last child
	// exits.
	upChildren atomic.Int32
	// releasePorts is nil if the ports are not reserved. The reservation lasts until Stop, because clients still dial
	// a node that has died, and must not reach another cluster.
	releasePorts func()
}

// Node describes one broker process, as printed by `dyno up --json`. Third-party systems fill in only the fields that
// apply to them.
type Node struct {
	ID     int    `json:"id"`
	PID    int    `json:"pid"`
	Kafka  string `json:"kafka,omitempty"`
	Raft   string `json:"raft,omitempty"`
	Admin  string `json:"admin,omitempty"`
	Config string `json:"config,omitempty"`

	startTicks uint64 // process start time, which detects pid reuse
}

// running reports whether the node's process is alive and its pid has not been reused.
func (n *Node) running() bool {
	u, err := ReadUsage(n.PID)
	return err == nil && !u.Ended && u.StartTicks == n.startTicks
}

const (
	stopTimeout = 30 * time.Second // time for a node to shut down cleanly before it is killed
	portFirst   = 21000
	PortStep    = proc.PortStep
	RaftOffset  = proc.RaftOffset
)

// StartCluster runs `dyno up` with the given number of nodes, data directory and extra arguments, and waits until all
// nodes are ready. If the cluster does not start, the error wraps ErrStart and includes the child's stderr.
func StartCluster(ctx context.Context, dyno []string, nodes int, dir string, more ...string) (*Cluster, error) {
	if nodes < 1 || nodes > PortStep {
		return nil, fmt.Errorf("%w: %d nodes: want 1 to %d", ErrUsage, nodes, PortStep)
	}
	port, release, err := ReservePorts(nodes)
	if err != nil {
		return nil, err
	}
	args := append(dyno[1:len(dyno):len(dyno)], "up", "--nodes", strconv.Itoa(nodes),
		"--data", dir, "--kafka-port", strconv.Itoa(port), "--json")
	c := &Cluster{dyno: dyno, releasePorts: release}
	if c.Up, err = proc.Up(ctx, exec.Command(dyno[0], append(args, more...)...), c); err != nil {
		release()
		return nil, err
	}
	if err := c.adoptNodes(); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

// StartServer is StartCluster for a command that chooses its own ports. The nodes cannot be restarted.
func StartServer(ctx context.Context, cmd *exec.Cmd) (c *Cluster, err error) {
	c = &Cluster{}
	if c.Up, err = proc.Up(ctx, cmd, c); err != nil {
		return nil, err
	}
	if err := c.adoptNodes(); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

// SettingsArgs writes the node settings to a file in dir and returns the `dyno up` arguments that refer to the file.
func SettingsArgs(dir, settings string) ([]string, error) {
	dir, err := filepath.Abs(dir) // a node may have another working directory
	if err != nil {
		return nil, err
	}
	name := filepath.Join(dir, "settings.yaml")
	if err := os.WriteFile(name, []byte(settings), 0o600); err != nil {
		return nil, fmt.Errorf("write node settings: %w", err)
	}
	return []string{"--config", name}, nil
}

// adoptNodes identifies the processes of the nodes that `dyno up` has started.
func (c *Cluster) adoptNodes() error {
	for i, n := range c.Nodes {
		u, err := ReadUsage(n.PID)
		if err != nil {
			return fmt.Errorf("%w the broker: node %d has exited: %v", ErrStart, n.ID, err)
		}
		c.Nodes[i].startTicks = u.StartTicks
	}
	c.Restarted = make([]*proc.Process, len(c.Nodes))
	c.upChildren.Store(int32(len(c.Nodes)))
	return nil
}

// Brokers returns the Kafka addresses of the nodes.
func (c *Cluster) Brokers() []string { return strings.Split(c.Bootstrap, ",") }

// Stop stops all nodes in parallel and kills any node that outlives `dyno up`. It is idempotent.
func (c *Cluster) Stop() error {
	if c.releasePorts != nil {
		defer c.releasePorts()
	}
	endings := make([]error, len(c.Restarted)+1)
	var wg sync.WaitGroup
	for i, p := range c.Restarted {
		if p != nil {
			wg.Go(func() { endings[i] = p.Stop(stopTimeout) })
		}
	}
	upErr := c.Up.Stop(stopTimeout)
	if c.Restarted == nil || c.upChildren.Load() > 0 {
		// If the lab has stopped every child of `dyno up`, then `dyno up` has already exited with an error. That error
		// is ignored.
		endings[len(c.Restarted)] = upErr
	}
	wg.Wait()
	err := errors.Join(endings...)
	for _, n := range c.Nodes {
		if n.running() && n.PID != c.Up.Cmd.Process.Pid {
			err = errors.Join(err,
				fmt.Errorf("node %d (pid %d) was killed because it outlived the cluster", n.ID, n.PID),
				syscall.Kill(n.PID, syscall.SIGKILL))
		}
	}
	if err != nil {
		return fmt.Errorf("stop the broker: %w; %s", err, c.Up.LastWords())
	}
	return nil
}

// Lost describes a node that has exited, or returns "" if all nodes are running. The cluster keeps running when a node
// exits. Do not call Lost after stopping a node deliberately.
func (c *Cluster) Lost() string {
	for _, n := range c.Nodes {
		if !n.running() {
			return fmt.Sprintf("node %d exited during the run", n.ID)
		}
	}
	return ""
}

// Whole returns an error if any node of the cluster has exited. See the Lost method.
func (c *Cluster) Whole() error {
	if lost := c.Lost(); lost != "" {
		return fmt.Errorf("%s; %s", lost, c.Up.LastWords())
	}
	return nil
}

// Died returns an error if `dyno up` or a restarted node has exited unexpectedly.
func (c *Cluster) Died() error {
	for _, p := range c.Restarted {
		if p != nil && p.Ended() && !p.Asked {
			return fmt.Errorf("%s exited during the run (%v); %s", p.Name, p.Err, p.LastWords())
		}
	}
	if c.upChildren.Load() > 0 && c.Up.Ended() {
		return fmt.Errorf("the broker exited during the run (%v); %s", c.Up.Err, c.Up.LastWords())
	}
	return nil
}

// WhileUp calls the work callback with a context that is cancelled if `dyno up` exits unexpectedly. The callback
// therefore does not wait for responses from dead brokers. WhileUp leaves no goroutine running.
func (c *Cluster) WhileUp(ctx context.Context, work func(context.Context) error) error {
	up, cancel := context.WithCancel(ctx)
	joined := make(chan struct{})
	go func() {
		defer close(joined)
		select {
		case <-c.Up.Exited:
			if c.upChildren.Load() > 0 {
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
		// Do not wrap err. Otherwise a cancellation caused by the brokers' exit would be mistaken for a user interrupt.
		return fmt.Errorf("%w (%v)", death, err)
	}
	return err
}

// Total is a snapshot of the cumulative resource usage and counters of all brokers.
type Total struct {
	At   time.Time
	Use  Usage    // sum over all nodes
	Each []Usage  // by node index
	Seen Counters // broker metrics; set only by the Sample method
	// Switches counts the context switches of all nodes. It is set only by the Sample method.
	Switches uint64
}

// Used returns the resource usage of the nodes. It queries only the kernel, not the nodes.
func (c *Cluster) Used() (Total, error) {
	t := Total{At: time.Now()}
	for _, n := range c.Nodes {
		u, err := ReadUsage(n.PID)
		if err != nil {
			return t, errors.Join(fmt.Errorf("read resource usage of node %d: %w", n.ID, err), c.Died())
		}
		t.Each = append(t.Each, u)
		t.Use.Cpu += u.Cpu
		t.Use.RssBytes += u.RssBytes
	}
	return t, nil
}

// Sample reads usage and counters of every node.
func (c *Cluster) Sample(ctx context.Context, client *http.Client) (Total, error) {
	t, err := c.Used()
	if err != nil {
		return t, err
	}
	t.Seen = Counters{}
	for _, n := range c.Nodes {
		t.Switches += contextSwitches(n.PID)
		if n.Admin == "" {
			continue // a broker other than dyno, which has no metrics endpoint
		}
		page, err := FetchPage(ctx, c.AdminClient(client), n.Admin, "/metrics")
		if err == nil {
			err = t.Seen.add(page)
		}
		if err != nil {
			return t, errors.Join(fmt.Errorf("node %d: %w", n.ID, err), c.Died())
		}
	}
	return t, nil
}

// FreePorts finds free ports for the given number of nodes, and returns the first Kafka port. Each node's Raft port is
// its Kafka port + 100, and its admin port is its Kafka port + 200.
func FreePorts(nodes int) (int, error) { return proc.FreePorts(portFirst, nodes) }

// ReservePorts is like FreePorts, but keeps the ports until release is called, also while the nodes are down.
func ReservePorts(nodes int) (port int, release func(), err error) {
	return proc.ReservePorts(portFirst, nodes)
}

const (
	// DefaultRepetitions is how many times a configuration with a performance target is measured. The range of six
	// samples contains the true median with 96.9 % confidence.
	DefaultRepetitions = 6
	DefaultNodes       = 3
	DefaultClients     = 64 // clients of a closed-loop load
	DefaultPartitions  = 8  // partitions or streams, unless the experiment varies their number
)

// LoadTopic is the topic that the load generator writes to in a cluster started for the benchmark.
const LoadTopic = cell.LoadTopic

// CheckDyno returns an ErrUsage error unless dyno[0] is an executable file.
func CheckDyno(dyno []string) error {
	if len(dyno) == 0 {
		return fmt.Errorf("%w: no dyno executable was specified", ErrUsage)
	}
	if info, err := os.Stat(dyno[0]); err != nil || info.Mode()&0o111 == 0 {
		return fmt.Errorf("%w: %s is missing or not executable: pass another path with --dyno, or run `make build` "+
			"in a checkout of dyno", ErrUsage, dyno[0])
	}
	return nil
}
