package simulation

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine"
	"dyno/engine/ids"
	"dyno/internal/memnet"
	"dyno/internal/simdisk"
	"dyno/internal/sleep"
	"dyno/wal/vfs"
)

// cluster is a set of simulated machines and the network that connects them.
type cluster struct {
	net     *memnet.Switch
	trace   *trace
	nodes   []*node
	created time.Time
	tasks   sync.WaitGroup // goroutines that start or stop nodes, or run delayed actions
	seed    uint64         // incremented to seed each power cut and each new disk
	// founders are the cluster's initial members. The nodes field holds one additional node, which joins and leaves
	// during the run.
	founders []*node
	timeouts engine.Timeouts
	clocks   *clocks
	limits   engine.Limits
	configs  map[string]string // the broker configs of every node
	// diskLimits, if set, gives each process a limited disk with an empty page cache.
	diskLimits *simdisk.Limits
	configure  func(*engine.Config) // if set, changes the config of each start
	meters     diskMeters           // if set, they count the disk operations
}

// node is a simulated machine. It runs at most one dyno process at a time.
type node struct {
	c          *cluster
	id         int
	rolledBack atomic.Bool // the disk was replaced by an older copy

	mu   sync.Mutex // guards the fields below
	disk *vfs.Mem
	proc *process // nil while the machine is off
	out  bool     // the node is not a member of the cluster
}

// process is one dyno process, from its start until it stops or loses power.
type process struct {
	host  *memnet.Host
	disk  *simdisk.Disk // nil unless the disk is limited
	ready chan struct{} // closed once the run and err fields are set
	run   *engine.Node
	err   error
}

const (
	clusterID    = "simulated"
	dataDir      = "data"
	segmentBytes = 256 << 10
)

func newCluster(seed uint64, nodes int, t *trace) (*cluster, error) {
	c := &cluster{net: memnet.NewSwitch(seed, t.sent), trace: t, created: time.Now(), seed: seed,
		clocks: new(clocks)}
	t.note(newClusterNote)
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

// format replaces the disk of a stopped node with a newly formatted disk.
func (n *node) format(seed uint64, options ...engine.FormatOption) error {
	n.disk = vfs.NewMem(seed)
	return engine.Format(n.disk, dataDir, clusterID, ids.NodeID(n.id), options...)
}

// join marks the node as a member and formats its disk. The caller must then start the node.
func (n *node) join() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.c.seed++
	n.out = false
	return n.format(n.c.seed)
}

// leave stops a node that was removed from the cluster, and prevents the node from starting again.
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

// hostOf returns the node of a result of addr.
func hostOf(address string) int { return int(netip.MustParseAddrPort(address).Addr().As4()[3]) }

// syncTime is the latency of a sync on the simulated disks.
const syncTime = 300 * time.Microsecond

// start starts a process in the background. It does nothing if the node is already running or is not a member.
func (n *node) start() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.proc != nil || n.out {
		return
	}
	l := &process{host: n.c.net.Host(n.id), ready: make(chan struct{})}
	n.proc = l
	disk := n.c.meters.of(n.id).wrap(n.disk)
	cfg := engine.Config{
		DataDir: dataDir, KafkaAddr: addr(n.id, 9092), RaftAddr: addr(n.id, 9192), AdminAddr: addr(n.id, 9292),
		Rack: fmt.Sprintf("%c/%d", 'a'+n.id%2, n.id), Timeouts: n.c.timeouts, // two sites
		FS: vfs.Slow(disk, syncTime), Network: l.host, Log: slog.New(n.c.trace.handler()).With("machine", n.id),
		Now:      func() time.Time { return n.c.clocks.of(n.id) },
		BootTime: func() time.Duration { return time.Since(n.c.created) },
		// Segments fill up within seconds, so that entries are offloaded to partition files.
		WAL: engine.WALConfig{SegmentBytes: segmentBytes, BudgetBytes: 512 << 10, SpareSegments: 1,
			TailBytes: 64 << 10, SortAfter: 2 * time.Second},
		Limits: n.c.limits, Broker: n.c.configs, Listener: n,
		Scrub: engine.ScrubConfig{Every: 12 * time.Second, BytesPerSecond: 256 << 20},
	}
	if n.id%3 == 0 { // one out of three nodes copies all batches to partition files
		cfg.WAL.SharedBatchBytes = segmentBytes
	}
	if limits := n.c.diskLimits; limits != nil {
		l.disk = simdisk.New(*limits)
		cfg.FS = vfs.Limited(disk, l.disk)
	}
	peers := slices.Clone(n.c.founders)
	if !slices.Contains(peers, n) {
		peers = append(peers, n)
	}
	for _, p := range peers {
		cfg.Peers = append(cfg.Peers, engine.Peer{Node: ids.NodeID(p.id), Raft: memnet.HostName(p.id) + ":9192"})
	}
	if n.c.configure != nil {
		n.c.configure(&cfg)
	}
	n.c.tasks.Go(func() {
		l.run, l.err = engine.Open(cfg)
		close(l.ready)
		if l.err != nil {
			n.c.trace.note("start node %d: %v", n.id, l.err)
		} else {
			n.checkRollbackNoticed(cfg.FS)
		}
	})
}

// cutPower kills the process immediately. The disk keeps all synced data and a random part of the unsynced data.
func (n *node) cutPower() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.proc == nil {
		return
	}
	n.proc.host.Kill()
	n.c.seed++
	n.disk = n.disk.PowerCut(n.c.seed)
	n.reap(n.proc)
	n.proc = nil
}

// reap closes a killed process in the background, so that its goroutines exit.
func (n *node) reap(l *process) {
	n.c.tasks.Go(func() {
		<-l.ready
		if l.run != nil {
			_ = l.run.Close() // errors are expected: the disk and the network are gone
		}
	})
}

// stop waits until the process has finished starting, and then shuts it down as SIGTERM does.
func (n *node) stop() error {
	n.mu.Lock()
	l := n.proc
	n.mu.Unlock()
	if l == nil {
		return nil
	}
	<-l.ready
	err := l.err
	if l.run != nil {
		err = l.run.Close()
	}
	l.host.Kill()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.proc == l {
		n.proc = nil
	}
	return err
}

// starting reports whether the node has a process that is still in engine.Open.
func (n *node) starting() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.proc == nil {
		return false
	}
	select {
	case <-n.proc.ready:
		return false
	default:
		return true
	}
}

// running returns the node's engine if the node has started, and otherwise nil.
func (n *node) running() *engine.Node {
	if n.checkReady() != nil {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.proc.run
}

// checkReady returns nil if the node is serving. Otherwise it returns an error that says why the node is not serving.
func (n *node) checkReady() error {
	n.mu.Lock()
	l := n.proc
	n.mu.Unlock()
	if l == nil {
		return fmt.Errorf("node %d is off", n.id)
	}
	select {
	case <-l.ready:
	default:
		return fmt.Errorf("node %d is still starting", n.id)
	}
	if l.err != nil {
		return fmt.Errorf("start node %d: %w", n.id, l.err)
	}
	return l.run.Ready()
}

// serve starts each of the given nodes that is off, and waits until they are all serving. It skips nodes that are not
// cluster members.
func (c *cluster) serve(ctx context.Context, nodes []*node) error {
	for _, n := range nodes {
		n.start()
	}
	return eventually(ctx, func() error {
		for _, n := range nodes {
			if err := n.checkReady(); err != nil && !n.isOut() {
				return err
			}
		}
		return nil
	})
}

// close stops all nodes and waits for all background goroutines, including those of killed processes.
func (c *cluster) close() {
	for _, n := range c.nodes {
		c.tasks.Go(func() {
			if err := n.stop(); err != nil {
				c.trace.violation("stop node %d: %v", n.id, err)
			}
		})
	}
	c.tasks.Wait()
}

// eventually retries f until it succeeds. If ctx is done first, it returns f's last error.
func eventually(ctx context.Context, f func() error) error {
	for {
		err := f()
		if err == nil {
			return nil
		}
		if !sleep.For(ctx, 100*time.Millisecond) {
			return err
		}
	}
}
