package enginetest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing/synctest"
	"time"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/reclaim"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/transport"
	"dyno/wal"
	"dyno/wal/vfs"
)

// Node is one node of a Cluster. The time from Start until Stop, Crash or PowerCut is called an incarnation of the
// node. Each incarnation begins with the contents of the node's disks.
type Node struct {
	c           *Cluster
	id          ids.NodeID
	mem         *vfs.Mem // the log's disk; replaced after each power cut
	disk        *vfs.Mem // the disk of the partitions' files; replaced after each power cut
	incarnation int
	up          bool
	slow        bool // each log append waits for Node.Pass; set by Hold and cleared by Start

	recycling recycling

	rate float64 // speed of the node's clock relative to true time

	wiped int                   // number of times that the disks were erased
	has   map[int]ids.ReplicaID // for each partition, the id of the replica whose log is on the disk

	// Start replaces the following fields. The store field stays readable after the node has stopped.
	power    *power
	store    *heldLog
	wire     *wire
	handler  transport.Handler // receives incoming messages for the node's multiraft.Manager
	mgr      *multiraft.Manager
	storage  *hosting.Storage
	replicas *hosting.Manager
	parts    map[int]*machine // the replicas' state machines, by partition
	image    *metadata.Image  // latest metadata that the node has seen
	leaving  map[int]*machine // replicas that are being removed, by partition

	// The following fields, which files.go uses, also belong to the current incarnation.
	gate       *gate
	offloader  *reclaim.Offloader
	retention  *reclaim.Retention
	background sync.WaitGroup // goroutines that offload entries or remove replicas
	offloading bool           // an offloader task is running; modified under Cluster.mu or while the cluster is idle
}

// forever is a duration longer than any simulation. It can be multiplied by a small number without overflow.
const forever = 10 * 365 * 24 * time.Hour

// headsBytesMax limits the log's cache of batch headers to about 130 entries. A restart may therefore replay entries
// from that cache, from the log, or partly from each.
const headsBytesMax = 8 << 10

func newNode(c *Cluster, id ids.NodeID) *Node {
	n := &Node{c: c, id: id, rate: drift(c.cfg.Seed, id), has: map[int]ids.ReplicaID{}}
	n.recycling.turn = make(chan struct{})
	n.newDisks(c.cfg.Seed<<8 | uint64(id))
	return n
}

// drift returns the speed of a node's clock relative to true time. The speed is the fastest allowed, the slowest
// allowed, or exactly 1. Nodes with consecutive ids get different speeds.
func drift(seed uint64, id ids.NodeID) float64 {
	return 1 + replica.LeaseDriftMax*float64(int((seed>>2+uint64(id))%3)-1)
}

// clock reads the node's monotonic clock, which keeps running while the node is down.
func (n *Node) clock() time.Duration {
	return time.Duration(n.rate * float64(time.Since(n.c.createdAt)))
}

// filesDir is the parent of the partitions' directories.
const filesDir = "partitions"

// newDisks gives the node empty, formatted disks.
func (n *Node) newDisks(seed uint64) {
	n.mem, n.disk = vfs.NewMem(seed), vfs.NewMem(^seed)
	if err := errors.Join(n.disk.MkdirAll(filesDir), n.disk.SyncDir(".")); err != nil {
		panic(fmt.Sprintf("BUG: cannot format an in-memory disk: %v", err))
	}
}

// ID returns the node's id. Ids start at 1.
func (n *Node) ID() ids.NodeID { return n.id }

// Up reports whether the node is running.
func (n *Node) Up() bool { return n.up }

// Start starts the node from the contents of its disks. A failure to start is recorded as an invariant violation, and
// the node then stays down.
func (n *Node) Start() {
	n.incarnation++
	n.slow = false
	n.mem.SetRoom(plenty)
	n.c.sleep(time.Microsecond) // each start needs a distinct timestamp
	n.c.note("start %d", n.id)
	if err := n.start(); err != nil {
		n.c.Violation("node %d failed to start: %v", n.id, err)
	}
	n.c.settle()
}

func (n *Node) start() error {
	n.power, n.gate = &power{noHoles: n.c.cfg.NoHoles}, &gate{}
	log, err := wal.Open(wal.Options{
		FS: vfs.NewFaulty(n.mem, n.recycling.plan(n.power.plan)), Dir: "wal", SegmentBytes: n.c.cfg.SegmentBytes,
		SpareSegments: 1, WriteBytesMax: 64 << 10,
		HeadBytes: partition.ReplayBytes, HeadsBytesMax: headsBytesMax,
	})
	if err != nil {
		return err
	}
	defer log.DropHeads()
	synctest.Wait() // wait until the WAL has preallocated its segments
	n.store = &heldLog{HeldLog: HeldLog{Log: log}, c: n.c}
	n.wire = &wire{Transport: n.c.net.Node(n.id), n: n}
	n.mgr, err = multiraft.New(multiraft.Config{
		Node: n.id, Log: n.store, Transport: n.wire, Listener: listener{n}, Workers: 1, Tick: forever,
		Replica: n.c.cfg.Replica, TailBytes: n.c.cfg.TailBytes, NowMS: n.c.nowMS.Load, Clock: n.clock,
		SendBytesMax: n.c.cfg.SendBytesMax,
	})
	if err != nil {
		return errors.Join(err, log.Close())
	}
	if err := n.startHosting(); err != nil {
		return errors.Join(err, n.mgr.Close(), log.Close())
	}
	n.startReclaim()
	n.recycling.on.Store(true)
	n.up = true
	n.parts = map[int]*machine{}
	n.leaving = map[int]*machine{}
	n.image = n.c.meta.Image()
	for p := range n.c.cfg.Partitions {
		if id := n.has[p]; id != 0 && id != placedIn(n.image, p).On(n.id) {
			n.c.savePastLog(n, p)
		}
	}
	if err := n.storage.RemoveLeftovers(n.image, n.id); err != nil {
		return err
	}
	for p := range n.c.cfg.Partitions {
		if placedIn(n.image, p).On(n.id) == 0 {
			continue
		}
		if err := n.open(p); err != nil {
			return err
		}
		synctest.Wait()
	}
	return nil
}

// Crash stops the node like kill -9. Data that was already written survives.
func (n *Node) Crash() {
	n.c.note("crash %d", n.id)
	n.power.cut()
	n.end()
}

// PowerCut stops the node and discards unsynced data from the disks. The seed determines which part of that data
// is lost.
func (n *Node) PowerCut(seed uint64) {
	n.c.note("power cut %d", n.id)
	n.mem, n.disk = n.mem.PowerCut(seed), n.disk.PowerCut(seed+1)
	n.power.cut()
	n.end()
}

// Tear simulates a torn write. It writes the oldest append that is being held back, and cuts the power before the sync.
// It reports whether there was such an append.
func (n *Node) Tear(seed uint64) bool {
	a := n.store.next()
	if a == nil {
		return false
	}
	n.power.hold()
	n.store.pass(a)
	synctest.Wait()
	n.c.note("tear %d: %s", n.id, n.c.recordsText(a.Records))
	n.PowerCut(seed)
	return true
}

// end shuts down a node whose disks have failed. Appends must complete in submission order, so an append that
// is blocked in a sync is released first.
func (n *Node) end() {
	n.recycling.on.Store(false)
	n.up = false
	_ = n.wire.Close() // an in-memory transport cannot fail to close
	n.store.refuse(errDown)
	n.power.release()
	n.c.settle()
	n.store.drop()
	n.c.settle()
	n.gate.close(errDown)
	n.c.settle()
	_ = n.mgr.Close() // the error is expected, because the log has failed
	n.c.leaseReads += n.mgr.Stats().LeaseReads
	n.background.Wait()
	_ = n.store.Log.Close() // the error is expected, because the log has failed
	_ = n.replicas.Close()
	n.c.settle()
}

// Stop stops the node cleanly. All submitted appends become durable, and the log is closed normally.
func (n *Node) Stop() error {
	n.c.note("stop %d", n.id)
	for n.Release(); n.Grant(); n.Release() {
	}
	n.recycling.on.Store(false)
	_ = n.wire.Close() // an in-memory transport cannot fail to close
	ended := make(chan error, 1)
	go func() { ended <- n.mgr.Close() }()
	for synctest.Wait(); n.store.waiting() > 0; synctest.Wait() {
		n.pass()
	}
	n.up = false
	n.gate.close(errDown)
	err := <-ended
	n.c.leaseReads += n.mgr.Stats().LeaseReads
	n.background.Wait()
	err = errors.Join(err, n.store.Log.Close(), n.replicas.Close())
	n.c.settle()
	return err
}

// Tick advances all replicas of the node by one tick.
func (n *Node) Tick() {
	n.atOnce(n.mgr.Tick)
	n.c.settle()
}

// FillDisk leaves no space for another segment on the log's disk, until FreeDisk or Start is called.
func (n *Node) FillDisk() {
	n.c.note("full %d", n.id)
	n.mem.SetRoom(0)
}

// FreeDisk undoes FillDisk. The log checks for free space once a second and whenever a segment is released.
func (n *Node) FreeDisk() {
	n.c.note("room %d", n.id)
	n.mem.SetRoom(plenty)
}

const plenty = 1 << 40

// Hold simulates a slow disk by delaying the node's log appends until Pass or Release is called.
func (n *Node) Hold() { n.slow = true }

// Release writes all log appends that are being held back, and undoes Hold.
func (n *Node) Release() {
	n.slow = false
	for n.Pass() {
	}
}

// Waiting returns the number of log appends that are being held back.
func (n *Node) Waiting() int { return n.store.waiting() }

// Pass makes the oldest held-back log append durable, and reports whether there was such an append.
func (n *Node) Pass() bool {
	if n.store.waiting() == 0 {
		return false
	}
	n.pass()
	n.c.settle()
	return true
}

func (n *Node) pass() {
	a := n.store.next()
	n.c.note("disk %d: %s", n.id, n.c.recordsText(a.Records))
	n.store.pass(a)
}

// Campaign starts an election for partition p. It reports whether the node is up and has a replica of p.
func (n *Node) Campaign(p int) bool {
	if !n.up || n.parts[p] == nil {
		return false
	}
	n.parts[p].Group.Campaign()
	n.c.settle()
	return true
}

// Transfer starts a transfer of the leadership of partition p to another node.
func (n *Node) Transfer(p int, to ids.NodeID) error {
	if !n.up || n.parts[p] == nil {
		return ErrNoNode
	}
	err := n.parts[p].Group.Transfer(n.c.Placed(p).On(to))
	n.c.settle()
	return err
}

// Suspect tells the node that another node appears to be down, as a transport does when a connection closes. The hint
// may be wrong.
func (n *Node) Suspect(other ids.NodeID) {
	o, ok := n.handler.(transport.Observer)
	if !ok || !n.up {
		return
	}
	n.c.note("down %d: node %d seems to be gone", n.id, other)
	o.Down(other)
	n.c.settle()
}

// Status returns the status of the node's replica of partition p. It returns false if the node is down or has no such
// replica.
func (n *Node) Status(p int) (multiraft.Status, bool) {
	if !n.up || n.parts[p] == nil {
		return multiraft.Status{}, false
	}
	return n.parts[p].Group.Status(), true
}

// atOnce runs f while the node's Raft worker is paused, so that the worker then processes all work that f queued in one
// pass.
func (n *Node) atOnce(f func()) {
	var any *multiraft.Group
	for p := range n.c.cfg.Partitions {
		any = n.mgr.Group(group(p))
		if any != nil {
			break // pausing one Raft group suffices, because all groups share one worker
		}
	}
	if any == nil {
		f()
		return
	}
	held, free := make(chan struct{}), make(chan struct{})
	go func() { _ = any.Call(context.Background(), func() { close(held); <-free }) }() // cannot fail: the node is up
	<-held
	f()
	close(free)
}

// wire wraps a node's transport so that each incoming batch of messages is handled completely before the next batch.
type wire struct {
	transport.Transport
	n *Node
}

// Send implements transport.Transport.
func (w *wire) Send(to ids.NodeID, lane transport.Lane, batch []transport.Envelope) {
	for i := range batch {
		if isQuietHeartbeat(&batch[i]) {
			w.n.c.checkQuiet(w.n, partitionOf(batch[i].Group))
		}
	}
	w.Transport.Send(to, lane, batch)
}

// Start implements transport.Transport.
func (w *wire) Start(h transport.Handler) {
	w.n.handler = h
	w.Transport.Start(&inbound{w.n, h})
}

// inbound is the handler for incoming messages. Cluster.Advance calls it on the test's goroutine.
type inbound struct {
	n *Node
	h transport.Handler
}

// Receive implements transport.Handler.
func (in *inbound) Receive(from ids.NodeID, batch []transport.Envelope) {
	for i := range batch {
		in.n.c.traceMessage(from, in.n.id, &batch[i])
	}
	in.n.atOnce(func() { in.h.Receive(from, batch) })
	in.n.c.settle()
}

// Unreachable implements transport.Handler.
func (in *inbound) Unreachable(to ids.NodeID, g ids.GroupID, r ids.ReplicaID) {
	in.h.Unreachable(to, g, r)
	in.n.c.settle()
}

// listener receives the events of one node.
type listener struct{ n *Node }

// Event implements events.Listener.
func (l listener) Event(e events.Event) {
	c, id := l.n.c, l.n.id
	switch e := e.(type) {
	case events.BecameLeader:
		c.note("lead %d: leads p%d in term %d", id, partitionOf(e.Group), e.Term)
		c.checkLeader(id, partitionOf(e.Group), e.Term)
	case events.BecameFollower:
		c.note("lead %d: no longer leads p%d, term %d", id, partitionOf(e.Group), e.Term)
	case events.ReplicaRolledBack:
		c.Violation("node %d: replica of p%d has lost entries that it had acknowledged", id, partitionOf(e.Group))
	case events.ReplicaDamaged:
		if !l.n.up {
			return // expected, because the node's log was shut down
		}
		c.Violation("node %d: replica of p%d is damaged: %v", id, partitionOf(e.Group), e.Err)
	}
}

// recordsText formats the records of an append for the trace. It covers entries (as index/term), hard states and
// truncations.
func (c *Cluster) recordsText(list []wal.Record) (text string) {
	for i := range list {
		r := &list[i]
		switch r.Kind {
		case wal.KindEntry:
			text += fmt.Sprintf(" p%d entry %d/%d", partitionOf(ids.GroupID(r.Stream)), r.Index, r.Term)
		case wal.KindState:
			text += fmt.Sprintf(" p%d state term=%d vote=%d commit=%d", partitionOf(ids.GroupID(r.Stream)), r.Term,
				c.replicaNode[ids.ReplicaID(r.Vote)], r.Index)
		case wal.KindTruncateBefore:
			text += fmt.Sprintf(" p%d cut before %d", partitionOf(ids.GroupID(r.Stream)), r.Index)
		case wal.KindTruncateAfter:
			text += fmt.Sprintf(" p%d cut after %d", partitionOf(ids.GroupID(r.Stream)), r.Index)
		case wal.KindRemove:
			text += fmt.Sprintf(" p%d removed", partitionOf(ids.GroupID(r.Stream)))
		default:
			text += fmt.Sprintf(" p%d kind %d at %d", partitionOf(ids.GroupID(r.Stream)), r.Kind, r.Index)
		}
	}
	if text == "" {
		return "nothing"
	}
	return text[1:]
}
