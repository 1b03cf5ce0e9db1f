package scenario

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/limitednet"
	"dyno/bench/internal/process"
	"dyno/internal/proc"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	faultNodes = process.DefaultNodes
	clientHost = faultNodes // the host of all clients; the host of a node is its index
)

// faultCluster is three nodes of dyno or of Kafka with default settings. Unlike the nodes of `dyno up`, each node is a
// child of the lab, and has a host of its own.
type faultCluster struct {
	env     *lab.CellEnv
	kafka   bool
	network *limitednet.Network // nil if all nodes and clients use the loopback interface
	port    int                 // the Kafka port of the first node
	nodes   [faultNodes]*proc.Process
	admin   *kgo.Client
	cold    bool // a node has started since the last warm-up
	rounds  int  // the number of measurements so far

	lagMax   time.Duration        // the time by which a replica that has caught up may be behind
	wrappers [faultNodes][]string // words that precede the command of each node
	flags    []string             // further flags of each node
}

// withFaultCluster is like the method run, for a cluster on a limited network if this machine can create one.
func withFaultCluster(ctx context.Context, b *lab.CellEnv, kafka bool, work func(*faultCluster) error) (err error) {
	c := &faultCluster{env: b, kafka: kafka, lagMax: lagMax}
	if limitednet.Check() == nil { // Otherwise the experiment has left out the faults that need the network.
		if c.network, err = limitednet.Create(faultNodes+1, QuietLink); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, c.network.Close()) }()
	}
	return c.run(ctx, work)
}

// run starts the nodes in the repetition's directory and calls the work callback. It then kills the nodes, because
// their data is no longer needed.
func (c *faultCluster) run(ctx context.Context, work func(*faultCluster) error) error {
	b := c.env
	b.Lab.Progress.Say(b.Name, "start", "")
	port, release, err := process.ReservePorts(faultNodes)
	if err != nil {
		return err
	}
	defer release()
	c.port = port
	if err := b.Lab.Disks.MountNodes(b.Dir, faultNodes); err != nil {
		return err
	}
	for i := range c.nodes {
		if err := c.format(ctx, i); err != nil {
			return err
		}
		if err := c.start(i); err != nil {
			return err
		}
		defer c.kill(i)
	}
	if c.admin, err = c.client(c.brokers()); err != nil {
		return err
	}
	defer c.admin.Close()
	return work(c)
}

func (c *faultCluster) nodeDir(i int) string {
	return filepath.Join(c.env.Dir, fmt.Sprint("node-", i+1))
}

// address returns the address of a node whose port has the given offset from the node's Kafka port.
func (c *faultCluster) address(i, offset int) string {
	host := "127.0.0.1"
	if c.network != nil {
		host = limitednet.Address(i).String()
	}
	return net.JoinHostPort(host, strconv.Itoa(c.port+i+offset))
}

func (c *faultCluster) brokers() (addresses []string) {
	for i := range c.nodes {
		addresses = append(addresses, c.address(i, 0))
	}
	return addresses
}

// on returns the words that run a program on a host.
func (c *faultCluster) on(host int) []string {
	if c.network == nil {
		return nil
	}
	return c.network.Command(host)
}

// format formats the directory of a dyno node. A Kafka node formats its directory when it first starts.
func (c *faultCluster) format(ctx context.Context, i int) error {
	if c.kafka {
		return nil
	}
	argv := slices.Concat(c.env.Dyno, []string{"format", "--data", filepath.Join(c.nodeDir(i), "data"),
		"--cluster-id", "dyno-lab", "--node-id", strconv.Itoa(i + 1)})
	if out, err := exec.CommandContext(ctx, argv[0], argv[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%w node %d: format its directory: %w: %s", process.ErrStart, i+1, err, out)
	}
	return nil
}

// start starts a node, and does not wait until the node is ready.
func (c *faultCluster) start(i int) error {
	var peers, controllers []string
	for j := range c.nodes {
		controllers = append(controllers, c.address(j, process.RaftOffset))
		peers = append(peers, fmt.Sprint(j+1, "@", controllers[j]))
	}
	argv := slices.Concat(c.env.Dyno, []string{"serve", "--data", filepath.Join(c.nodeDir(i), "data"),
		"--raft", controllers[i], "--admin", c.address(i, 2*process.RaftOffset), "--peers", strings.Join(peers, ",")})
	if c.kafka {
		argv = []string{c.env.Peers, "kafka", "serve", "--data", c.nodeDir(i),
			"--controllers", strings.Join(controllers, ",")}
	}
	argv = slices.Concat(c.on(i), c.wrappers[i], argv, c.flags,
		[]string{"--node-id", strconv.Itoa(i + 1), "--kafka", c.address(i, 0)})
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL} // A frozen node ignores SIGTERM.
	p, err := proc.Launch(fmt.Sprint("node ", i+1), cmd)
	if err == nil {
		c.nodes[i], c.cold = p, true
	}
	return err
}

// kill kills a node if it still runs, and waits until the node has exited.
func (c *faultCluster) kill(i int) {
	_ = c.nodes[i].Cmd.Process.Kill() // fails only if the node has exited
	<-c.nodes[i].Exited
}

// died returns an error if a node has exited.
func (c *faultCluster) died() error {
	for _, p := range c.nodes {
		if p.Ended() {
			return fmt.Errorf("%s exited during the run (%v); %s", p.Name, p.Err, p.LastWords())
		}
	}
	return nil
}

// cpu returns the CPU seconds that the running nodes have used.
func (c *faultCluster) cpu() (seconds float64) {
	for _, p := range c.nodes {
		used, _ := process.ReadUsage(p.Cmd.Process.Pid) // The died method reports a node that has exited.
		seconds += used.Cpu
	}
	return seconds
}

// client returns a new client on the clients' host. It retries as quickly as the steady load does.
func (c *faultCluster) client(seeds []string, more ...kgo.Opt) (*kgo.Client, error) {
	opts := []kgo.Opt{kgo.SeedBrokers(seeds...), kgo.DisableClientMetrics(), kgo.AlwaysRetryEOF(),
		kgo.MetadataMinAge(lab.SteadyRetry), kgo.RetryBackoffFn(func(int) time.Duration { return lab.SteadyRetry })}
	if c.network != nil {
		opts = append(opts, kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			return c.network.Dial(ctx, clientHost, address)
		}))
	}
	return kgo.NewClient(append(opts, more...)...)
}
