package anybroker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/bench/build"
	"dyno/bench/internal/process"
)

// Checkout is a commit of a project, in a directory of its own.
type Checkout struct {
	dir string
	env []string
}

// BuildCommit checks out a commit in the absolute path dir, and runs the build commands there. Errors: build.ErrBuild,
// and the errors of build.Repo.Export.
func (p *Project) BuildCommit(ctx context.Context, repo *build.Repo, c build.Commit, dir string) (*Checkout, error) {
	if err := repo.Export(ctx, c, dir); err != nil {
		return nil, err
	}
	out := &Checkout{dir, append(build.Environ(), "DYNO_COMMIT="+c.Hash)}
	err := process.Shell{Script: p.Build, Dir: dir, Env: out.env, Log: dir + ".log"}.Run(ctx)
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("%s %w: %w", c.Short(), build.ErrBuild, err)
	}
	return out, err
}

// Nodes is a running cluster of a project. It is not safe for concurrent use.
type Nodes struct {
	Cluster *Cluster        // connected once the nodes are ready
	Alive   context.Context // ends if a node exits, or if the context of StartNodes ends

	running []*process.Family
	cancel  context.CancelCauseFunc
}

// exitedNode is the cause of the end of Nodes.Alive if a node exits by itself. Its value is the node's index.
type exitedNode int

func (e exitedNode) Error() string { return fmt.Sprintf("node %d exited", e+1) }

// portsPerNode is the number of ports that each node gets: one for clients, and spare ports for its own use.
const portsPerNode = 4

// StartNodes starts the nodes of a checkout with their data below the absolute path dir, and waits until they are
// ready. The caller must call Stop even after an error.
func (p *Project) StartNodes(ctx context.Context, c *Checkout, dir string) (*Nodes, error) {
	n := &Nodes{}
	n.Alive, n.cancel = context.WithCancelCause(ctx)
	ports, err := freePorts(portsPerNode * p.Nodes) // the nodes' Kafka ports come first
	if err != nil {
		return n, err
	}
	var shells []process.Shell
	for i := range p.Nodes {
		data := filepath.Join(dir, fmt.Sprint("node-", i+1))
		env := append(slices.Clip(c.env), fmt.Sprint("DYNO_NODE=", i+1), fmt.Sprint("DYNO_NODES=", p.Nodes),
			"DYNO_DIR="+data)
		for kind, suffix := range [portsPerNode]string{"", "2", "3", "4"} {
			all := ports[kind*p.Nodes:][:p.Nodes]
			env = append(env, "DYNO_PORT"+suffix+"="+all[i], "DYNO_PORTS"+suffix+"="+strings.Join(all, " "))
		}
		shells = append(shells, process.Shell{Script: p.Ready, Dir: c.dir, Env: env, Log: data + "-ready.log"})
		if err := os.MkdirAll(data, 0o755); err != nil { // The lab may have mounted a disk there.
			return n, err
		}
		node, err := process.Shell{Script: p.Start, Dir: c.dir, Env: env, Log: data + ".log"}.Start(
			func() { n.cancel(exitedNode(i)) })
		if err != nil {
			return n, err
		}
		n.running = append(n.running, node)
	}
	deadline := time.Now().Add(p.ReadyTimeout)
	for i, ready := range shells {
		if err := retry(n.Alive, time.Until(deadline), func(ctx context.Context) error {
			return n.connect(ctx, p, ready, "127.0.0.1:"+ports[i])
		}); err != nil {
			return n, fmt.Errorf("node %d is not ready after %v (ready-timeout): %w; %s", i+1, p.ReadyTimeout, err,
				n.running[i].LastWords())
		}
	}
	return n, nil
}

// freePorts returns distinct loopback ports that the kernel has just handed out.
func freePorts(count int) (ports []string, err error) {
	for range count {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, fmt.Errorf("find a free port: %w", err)
		}
		defer l.Close()
		ports = append(ports, strconv.Itoa(l.Addr().(*net.TCPAddr).Port))
	}
	return ports, nil
}

// connect checks once whether a node is ready, and points n.Cluster to it.
func (n *Nodes) connect(ctx context.Context, p *Project, ready process.Shell, address string) error {
	brokers := p.Nodes
	if p.Ready != "" {
		if err := ready.Run(ctx); err != nil {
			return fmt.Errorf("the ready command failed (%w)", err)
		}
		brokers = p.RF // the nodes need not be brokers
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	c, err := Connect(ctx, Endpoint{Brokers: []string{address}})
	if err != nil {
		return err
	}
	if n.Cluster != nil {
		n.Cluster.Close()
	}
	n.Cluster = c
	if len(c.brokers) < brokers {
		return fmt.Errorf("it lists %d brokers, want %d", len(c.brokers), brokers)
	}
	return nil
}

// CPU returns the CPU seconds that the nodes and their descendants have used.
func (n *Nodes) CPU() (seconds float64) {
	for _, node := range n.running {
		seconds += node.CPU()
	}
	return seconds
}

// Stop stops all processes. If a node had exited by itself, the first result has its status and the end of its output.
func (n *Nodes) Stop() (exit, err error) {
	n.cancel(nil)
	if n.Cluster != nil {
		n.Cluster.Close()
	}
	err = process.Parallel(len(n.running), func(i int) error { return n.running[i].Stop() })
	if i := exitedNode(0); errors.As(context.Cause(n.Alive), &i) {
		exit = fmt.Errorf("%w, but must keep running in the foreground: %s", i, n.running[i].Failure())
	}
	return exit, err
}
