package simulation

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"dyno/engine"
	"dyno/engine/ids"
	"dyno/wal/vfs"
)

// cluster is some machines, each with a disk, and a network.
type cluster struct {
	net   *network
	trace *trace
	nodes []*node
	born  time.Time
	lives sync.WaitGroup // of nodes, those that were killed included
	seed  uint64         // of the next power cut
	// founders are the nodes that the cluster began with. The one behind them comes and goes.
	founders []*node
	timeouts engine.Timeouts
}

// node is a machine that runs a dyno, in one life after the other.
type node struct {
	c  *cluster
	id int

	mu    sync.Mutex // guards what follows
	disk  *vfs.Mem
	now   *life // nil while the machine is off
	clock time.Duration
	out   bool // it has no place in the cluster
}

// life is one process.
type life struct {
	host  *host
	ready chan struct{} // closed when run and err are set
	run   *engine.Node
	err   error
}

const dataDir = "data"

func newCluster(seed uint64, nodes int, t *trace) (*cluster, error) {
	c := &cluster{net: newNetwork(seed, t), trace: t, born: time.Now(), seed: seed}
	for i := range nodes + 1 {
		n := &node{c: c, id: i + 1, out: i == nodes}
		if err := n.format(seed + uint64(i)); err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, n)
	}
	c.founders = c.nodes[:nodes]
	return c, nil
}

// format gives a node that is off an empty disk.
func (n *node) format(seed uint64) error {
	n.disk = vfs.NewMem(seed)
	return engine.Format(n.disk, dataDir, "simulated", ids.NodeID(n.id))
}

// enter is for a node that has got a place in the cluster. It has to be started.
func (n *node) enter() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.c.seed++
	n.out = false
	return n.format(n.c.seed)
}

// leave is for a node that has lost its place.
func (n *node) leave() error {
	n.mu.Lock()
	n.out = true
	n.mu.Unlock()
	return n.stop()
}

func (n *node) isOut() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.out
}

func addr(node, port int) string { return fmt.Sprintf("127.0.0.%d:%d", node, port) }

// syncTime is how long a disk takes to make data durable.
const syncTime = 300 * time.Microsecond

// start switches a machine on that is off, and part of the cluster.
func (n *node) start() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.now != nil || n.out {
		return
	}
	l := &life{host: n.c.net.host(n.id), ready: make(chan struct{})}
	n.now = l
	cfg := engine.Config{
		DataDir: dataDir, KafkaAddr: addr(n.id, 9092), RaftAddr: addr(n.id, 9192), AdminAddr: addr(n.id, 9292),
		Rack: fmt.Sprintf("%c/%d", 'a'+n.id%2, n.id), Timeouts: n.c.timeouts, // two sites
		FS: vfs.Slow(n.disk, syncTime), Network: l.host, Log: slog.New(n.c.trace.handler()),
		Now:      func() time.Time { return time.Now().Add(n.offset()) },
		BootTime: func() time.Duration { return time.Since(n.c.born) },
		// Segments fill up in seconds, so that entries move to files.
		WAL: engine.WALConfig{SegmentBytes: 256 << 10, BudgetBytes: 512 << 10, SpareSegments: 1, TailBytes: 64 << 10},
	}
	if n.id%3 != 0 { // two nodes of three keep even small batches in shared segments
		cfg.WAL.SharedBatchBytes = 1
	}
	peers := slices.Clone(n.c.founders)
	if !slices.Contains(peers, n) {
		peers = append(peers, n)
	}
	for _, p := range peers {
		cfg.Peers = append(cfg.Peers, engine.Peer{Node: ids.NodeID(p.id), Raft: addr(p.id, 9192)})
	}
	n.c.lives.Go(func() {
		defer close(l.ready)
		l.run, l.err = engine.Open(cfg)
	})
}

func (n *node) offset() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.clock
}

// cutPower ends the process in the instant; the disk keeps what was synced, and some of the rest.
func (n *node) cutPower() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.now == nil {
		return
	}
	n.now.host.kill()
	n.c.seed++
	n.disk = n.disk.PowerCut(n.c.seed)
	n.bury(n.now)
	n.now = nil
}

// bury lets the goroutines of a process end that is gone.
func (n *node) bury(l *life) {
	n.c.lives.Go(func() {
		<-l.ready
		if l.run != nil {
			_ = l.run.Close() // its disk and its network are gone
		}
	})
}

// stop ends the process as SIGTERM does, once it has started.
func (n *node) stop() error {
	n.mu.Lock()
	l := n.now
	n.mu.Unlock()
	if l == nil {
		return nil
	}
	<-l.ready
	err := l.err
	if l.run != nil {
		err = l.run.Close()
	}
	l.host.kill()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.now == l {
		n.now = nil
	}
	return err
}

// starting says that a node is on, and does not serve yet.
func (n *node) starting() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.now == nil {
		return false
	}
	select {
	case <-n.now.ready:
		return false
	default:
		return true
	}
}

// state says what is wrong with a node that should serve.
func (n *node) state() error {
	n.mu.Lock()
	l := n.now
	n.mu.Unlock()
	if l == nil {
		return fmt.Errorf("node %d is off", n.id)
	}
	select {
	case <-l.ready:
	default:
		return fmt.Errorf("node %d still starts", n.id)
	}
	if l.err != nil {
		return fmt.Errorf("node %d did not start: %w", n.id, l.err)
	}
	return l.run.Ready()
}

// serve waits until some nodes serve, and switches on those that are off.
func (c *cluster) serve(ctx context.Context, nodes []*node) error {
	for _, n := range nodes {
		n.start()
	}
	return eventually(ctx, func() error {
		for _, n := range nodes {
			if err := n.state(); err != nil && !n.isOut() {
				return err
			}
		}
		return nil
	})
}

// close ends all nodes, and waits for every goroutine of every life.
func (c *cluster) close() {
	for _, n := range c.nodes {
		c.lives.Go(func() {
			if err := n.stop(); err != nil {
				c.trace.violation("node %d stops: %v", n.id, err)
			}
		})
	}
	c.lives.Wait()
}

// eventually waits until f has no error, at most as long as ctx.
func eventually(ctx context.Context, f func() error) error {
	for {
		err := f()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(100 * time.Millisecond):
		}
	}
}
