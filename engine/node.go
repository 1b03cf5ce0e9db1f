package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/engine/variants"
	"dyno/internal/hosting"
	"dyno/internal/reclaim"
	"dyno/wal"
)

// Node is one running broker: everything below a data directory and behind
// three listeners. Open makes it, Close ends it.
type Node struct {
	cfg      Config
	identity Meta
	home     string            // directory of log, partitions and metadata
	lost     error             // why the log cannot be used; owner: Open
	static   map[string]string // broker configs that cannot change at run time

	log         *wal.Log
	notices     *events.Queue
	raft        *multiraft.Manager
	variant     *variants.Produce // of an experiment; nil as shipped
	meta        *metadata.State
	metaGroup   *multiraft.Group
	metaConf    *replica.Members          // of the metadata's snapshot; owner: Open
	place       atomic.Pointer[metaPlace] // in the metadata group, where it took another node's place; see identity.Place
	saved       savedImage
	metaRead    atomic.Bool      // meta shows what the directory holds
	metaOpen    atomic.Bool      // metaGroup is set; both are for the RPC server, which starts before
	peers       *peers           // nil without other nodes
	files       *store.Cache     // open files of all partitions
	storage     *hosting.Storage // set together with log
	replicas    *hosting.Manager
	reconciler  *reconciler
	offloader   *reclaim.Offloader
	offloadLoop *reclaim.Loop
	diskFull    chan struct{} // capacity 1; sender: logEvents; wakes offloadLoop
	retention   *reclaim.Retention
	clock       *clockWatch
	isr         *isr
	groups      *groups
	front       *kafka.Server
	listener    net.Listener // for Kafka clients
	admin       *adminServer
	producers   producerIDs

	closers      []func() error         // in the order of start; run in reverse
	progressText atomic.Pointer[string] // see progress
	ready        atomic.Bool
	synced       atomic.Bool                       // see caughtUp
	losing       sync.Mutex                        // see Lose
	metaFile     sync.Mutex                        // meta.json changes once the metadata group is open
	planning     atomic.Bool                       // see rebalance
	leaving      atomic.Bool                       // it drains, and stays fenced
	drained      atomic.Pointer[events.DrainPhase] // how far that is
	misplaced    sync.Once                         // an address that leads to another node is told once
	serving      context.Context                   // ends with fail
	end          context.CancelFunc
	watched      chan struct{} // closed when watchFailure ended
	closing      chan struct{} // closed by Close
	once         sync.Once
	mu           sync.Mutex // guards err
	err          error
	closed       error
}

// startTimeout bounds how long Open waits for the log to be replayed and the
// node to be registered.
const startTimeout = 5 * time.Minute

// Open starts the node that c.DataDir was formatted for and returns when it serves. It replays
// the log, so it may take seconds. After an error no goroutine is left. Errors: ErrConfig,
// ErrUnformatted, ErrForeign, ErrNewer, ErrWiped, wal.ErrCorrupt, vfs.ErrLocked, and those of
// the listeners.
func Open(c Config) (*Node, error) {
	c.setDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	identity, err := checkMeta(&c)
	if err != nil {
		return nil, err
	}
	n := &Node{
		cfg: c, identity: identity, static: staticConfigs(&c, identity.NodeID),
		watched: make(chan struct{}), closing: make(chan struct{}),
		diskFull:  make(chan struct{}, 1),
		replicas:  hosting.NewManager(),
		files:     store.NewCache(0),
		producers: producerIDs{turn: make(chan struct{}, 1)},
	}
	n.place.Store(identity.Place)
	n.serving, n.end = context.WithCancel(context.Background())
	n.reconciler, n.isr, n.groups = newReconciler(n), newISR(n), newGroups(n)
	n.meta = metadata.New(metadata.Config{OnChange: n.metaChanged})
	n.home = identity.home(c.DataDir)
	n.progress("opening the data directory")
	defer n.reportStart()()
	steps := []func() error{
		n.lock, n.listenAdmin, n.openLog, n.openPeers, n.rejoin, n.openRaft,
		n.openMetadata, n.bind, n.register, n.rejoined, n.openReplicas, n.serve,
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return nil, errors.Join(cmp.Or(n.Err(), err), n.unwind()) // a node that failed says why
		}
	}
	n.ready.Store(true)
	c.Log.Info("serving", "node", identity.NodeID, "cluster", identity.ClusterID, "kafka", n.KafkaAddr(), "admin", n.AdminAddr())
	return n, nil
}

// metaChanged is called for every change of the metadata; it must not block.
func (n *Node) metaChanged(_ *metadata.Image, changes []metadata.Change) {
	n.reconciler.changed()
	for i := range changes {
		if k := changes[i].Kind; k == metadata.ReplicasSet || k == metadata.MetaReplicasSet {
			n.isr.wakeUp() // the leader has a step to take
			return
		}
	}
}

// staticConfigs are the broker configs of the configuration file, and the node's id and rack.
func staticConfigs(c *Config, id ids.NodeID) map[string]string {
	out := map[string]string{"broker.id": strconv.Itoa(int(id)), "broker.rack": c.Rack}
	for k, v := range c.Broker {
		out[k] = v
	}
	return out
}

// logger returns a logger that names this node in each record.
func (n *Node) logger() *slog.Logger { return n.cfg.Log.With("node", n.identity.NodeID) }

// onClose adds a step to the end of what Close undoes first.
func (n *Node) onClose(f func() error) { n.closers = append(n.closers, f) }

// unwind ends everything that was started, the last first.
func (n *Node) unwind() error {
	var first error
	for i := len(n.closers) - 1; i >= 0; i-- {
		if err := n.closers[i](); err != nil && first == nil {
			first = err
		}
	}
	n.closers = nil
	return first
}

func (n *Node) lock() error {
	lock, err := n.cfg.FS.Lock(path.Join(n.cfg.DataDir, "LOCK"))
	if err != nil {
		return fmt.Errorf("data directory %s: %w: another dyno has it open", n.cfg.DataDir, err)
	}
	n.onClose(lock.Close)
	n.notices = events.NewQueue(logEvents{n})
	n.onClose(func() error { n.notices.Close(); return nil })
	return nil
}

// openLog opens the log below home. A damaged one is no error where there are
// peers, see rejoin.
func (n *Node) openLog() error {
	log, err := wal.Open(wal.Options{
		FS: n.logDisk(), Dir: path.Join(n.home, walDir),
		SegmentBytes: n.cfg.WAL.SegmentBytes, SpareSegments: n.cfg.WAL.SpareSegments, Space: n.cfg.WAL.Space,
		Notice: n.walNotice, Progress: n.logProgress,
		HeadBytes: partition.HeadBytes, HeadsBytesMax: n.cfg.WAL.TailBytes, // the tail cache is empty meanwhile
	})
	switch {
	case err == nil:
		n.progress("waiting for a majority of the nodes")
		n.log = log
		n.storage = &hosting.Storage{
			WAL: log, FS: n.cfg.FS, Dir: path.Join(n.home, storeDir), Cache: n.files, Logger: n.logger(),
		}
		n.onClose(n.log.Close)
		n.storage.Shared, err = store.NewShared(log, n.storage.FS, n.storage.Dir)
	case errors.Is(err, wal.ErrCorrupt):
		n.lost = repairHint(err, n.home)
		if len(n.cfg.Peers) > 0 {
			return nil
		}
		err = fmt.Errorf("%w; with one replica of each partition there is nothing to repair it from: restore the directory from a copy", n.lost)
	}
	return err
}

// repairHint says how to inspect a log that cannot be opened.
func repairHint(err error, home string) error {
	return fmt.Errorf("%w; look at it with: dyno wal dump %s", err, path.Join(home, walDir))
}

// quietTicks is how long a group is idle before it goes quiet: half a second.
const quietTicks = 25

// inflightBytes is what a replica may be sent without an answer, on a LAN.
const inflightBytes = 8 << 20

// entryBytesMax bounds one record batch, whatever max.message.bytes says: two of them
// fit into what a peer takes at once.
const entryBytesMax = 32 << 20

// requestHeadBytes is what a Produce request may have beside its one batch.
const requestHeadBytes = 1 << 10

// batchBytesMax is the largest record batch that this node can take: one that a
// request brings, and a segment of the log holds.
func (n *Node) batchBytesMax() int64 {
	return max(1, min(entryBytesMax, n.log.RecordBytesMax(), int64(n.cfg.Limits.RequestBytesMax)-requestHeadBytes))
}

func (n *Node) openRaft() error {
	experiment := n.cfg.Experiment
	m, err := multiraft.New(multiraft.Config{
		Tick: n.cfg.Timeouts.tick(),
		Node: n.identity.NodeID, Log: n.raftLog(), Listener: n.notices, TailBytes: n.cfg.WAL.TailBytes,
		Transport: n.transport(), Replica: replica.Config{
			QuietTicks: quietTicks, ProposeSeparately: experiment.Batch == variants.BatchSingle,
			InflightBytesMax: int64(n.cfg.Timeouts.scale()) * inflightBytes, // more is under way on a longer way
		}, Poll: experiment.PollInterval(),
		// An entry that no segment can hold would fail the log.
		EntryBytesMax: int(min(entryBytesMax, n.log.RecordBytesMax())),
		// With half of a segment in the log's queue this fits into the log's reserve.
		DrainBytesMax: n.cfg.WAL.SegmentBytes / 8,
		NowMS:         func() int64 { return n.cfg.Now().UnixMilli() },

		Clock:                 n.cfg.BootTime,
		CatchUpBytesPerSecond: max(0, n.cfg.Limits.CatchUpBytesPerSecond),
	})
	if err != nil {
		return fmt.Errorf("start consensus: %w", err)
	}
	n.raft = m
	n.onClose(m.Close)
	if err := (metadata.View{BatchBytesMax: n.batchBytesMax()}).CheckSizes(metadata.BrokerKeys(), n.static); err != nil {
		n.cfg.Log.Warn("the configuration file asks for more than there is", "node", n.identity.NodeID, "err", err)
	}
	n.variant = variants.New(experiment, n.nested)
	n.onClose(n.variant.Close)
	go n.watchFailure()
	n.onClose(func() error { close(n.closing); <-n.watched; return nil })
	return nil
}

// watchFailure fails the node when its log has failed: no later answer could be kept.
func (n *Node) watchFailure() {
	defer close(n.watched)
	select {
	case <-n.log.Failed():
		n.fail(n.log.Err())
	case <-n.raft.Failed(): // the log refused an append: all groups have stopped
		n.fail(n.raft.Failure())
	case <-n.closing:
	}
}

// fail ends the node's service; the first error counts.
func (n *Node) fail(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.err == nil {
		n.err = err
		n.end()
		n.cfg.Log.Error("node failed", "node", n.identity.NodeID, "err", err)
	}
}

// bind takes the Kafka listener's address, so that it can be registered; serve
// begins to accept.
func (n *Node) bind() error {
	l, err := n.cfg.Network.Listen(n.cfg.KafkaAddr)
	if err != nil {
		return fmt.Errorf("listen for Kafka clients: %w", err)
	}
	n.listener = l
	if n.cfg.AdvertisedKafka == "" {
		n.cfg.AdvertisedKafka = l.Addr().String()
	}
	if err := n.announce(); err != nil {
		_ = l.Close()
		return err
	}
	n.onClose(func() error {
		if err := l.Close(); !errors.Is(err, net.ErrClosed) {
			return err
		}
		return nil // the front owns it and closed it
	})
	return nil
}

// register enters this node in the metadata. It returns after the log is replayed, because a
// leader applies new entries after the old ones.
func (n *Node) register() error {
	ctx, cancel := context.WithTimeout(n.serving, startTimeout)
	defer cancel()
	first := &metadata.ClusterCreated{ClusterID: n.identity.ClusterID, Format: levelsFormat, Replicas: n.metaBegan()}
	if _, err := n.changeNoWait(ctx, first); err != nil { // not applied here yet: another directory may have this node's place
		return fmt.Errorf("enter cluster %q: %w", n.identity.ClusterID, err)
	}
	if err := n.registerSelf(ctx); err != nil {
		return fmt.Errorf("register node %d: %w", n.identity.NodeID, err)
	}
	return n.saveFirstImage(ctx)
}

// registerSelf publishes in the metadata that this node is up, with its addresses.
func (n *Node) registerSelf(ctx context.Context) error {
	_, err := n.change(ctx, &metadata.RegisterBroker{
		Node: n.identity.NodeID, Kafka: n.cfg.AdvertisedKafka, Raft: n.raftAddr(), Admin: n.cfg.AdminAddr,
		Rack: n.cfg.Rack, Incarnation: uint64(n.cfg.Now().UnixNano()), Directory: n.identity.Directory,
	})
	switch {
	case errors.Is(err, metadata.ErrOtherDirectory):
		return fmt.Errorf("%w: %w", ErrWiped, err)
	case errors.Is(err, metadata.ErrUnknownBroker):
		return n.strange()
	}
	return err
}

// raftAddr is the address at which the others reach this node: the configured one, else where
// it listens.
func (n *Node) raftAddr() string {
	for _, p := range n.cfg.Peers {
		if p.Node == n.identity.NodeID {
			return p.Raft
		}
	}
	return n.cfg.RaftAddr
}

func (n *Node) openReplicas() error {
	if err := n.reconciler.start(); err != nil {
		return err
	}
	n.onClose(n.reconciler.Close)
	if n.transport() != nil {
		n.isr.start()
		n.onClose(n.isr.Close)
	}
	n.clock = startClockWatch(n)
	n.onClose(n.clock.Close)
	n.startRetention()
	if n.transport() != nil {
		n.onClose(startBalancer(n).Close)
	}
	n.startOffloader()
	n.groups.start()
	n.onClose(n.groups.Close)
	return nil
}

// connectionsMax is the configured limit, or half of the files that the process may have
// open: the log, the partitions and the peers need the rest.
func (n *Node) connectionsMax() int {
	most := n.cfg.Limits.ConnectionsMax
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil || files.Cur/2 >= uint64(most) {
		return most
	}
	n.cfg.Log.Warn("takes fewer connections than it is set to: raise the limit of open files", "node", n.identity.NodeID, "connections", files.Cur/2, "set to", most)
	return max(1, int(files.Cur/2))
}

func (n *Node) serve() (err error) {
	n.onClose(n.admin.Close) // before the parts that it shows
	n.front, err = kafka.Serve(kafka.Config{
		Listener: n.listener, Backend: backend{n}, Groups: n.groups, Log: n.logger(),
		FrameBytesMax: n.cfg.Limits.RequestBytesMax, ConnectionsMax: n.connectionsMax(),
		NowMS: func() int64 { return n.raft.Clock().Now },
	})
	if err != nil {
		return fmt.Errorf("start the Kafka front: %w", err)
	}
	n.onClose(n.front.Close)
	n.admin.whole.Store(true)
	return nil
}

// Close stops serving and ends the node: listeners first, then what they use,
// the log last, with a clean end. It waits for all goroutines. Idempotent; the
// first error is returned.
func (n *Node) Close() error {
	n.once.Do(func() {
		n.progress("stopping")
		n.ready.Store(false)
		n.closed = n.unwind()
	})
	return n.closed
}

// Failed is closed when the node cannot go on (its log failed); Err says
// why. The node still has to be closed.
func (n *Node) Failed() <-chan struct{} { return n.serving.Done() }

// Err is the reason of Failed, nil while the node works.
func (n *Node) Err() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.err
}

// Ready is nil while the node serves.
func (n *Node) Ready() error {
	if err := n.Err(); err != nil {
		return err
	}
	if !n.ready.Load() {
		return fmt.Errorf("%w: %s", ErrNotReady, *n.progressText.Load())
	}
	return nil
}

// ID is the node's id, ClusterID that of its cluster.
func (n *Node) ID() ids.NodeID    { return n.identity.NodeID }
func (n *Node) ClusterID() string { return n.identity.ClusterID }

// KafkaAddr and AdminAddr are the addresses that were bound.
func (n *Node) KafkaAddr() string { return n.listener.Addr().String() }

// AdminAddr is where the admin HTTP server listens.
func (n *Node) AdminAddr() string { return n.admin.addr.String() }
