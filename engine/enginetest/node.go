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
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/transport"
	"dyno/internal/hosting"
	"dyno/internal/reclaim"
	"dyno/wal"
	"dyno/wal/vfs"
)

// Node is one node of a Cluster. It has incarnations: Start begins one on what the disk holds,
// Stop, Crash and PowerCut end it.
type Node struct {
	c           *Cluster
	id          ids.NodeID
	mem         *vfs.Mem // the log's disk; another one after each power cut
	disk        *vfs.Mem // that of the partitions' files, likewise
	incarnation int
	up          bool
	slow        bool // appends wait for Pass although the cluster is not ByHand; until the next Start

	recycling recycling

	rate float64 // of its clock, in true seconds; see drift

	wiped int                   // how often its disks were taken away
	has   map[int]ids.ReplicaID // whose log is on the disk, by partition

	// Of this incarnation; store stays readable after its end.
	power    *power
	store    *heldLog
	wire     *wire
	handler  transport.Handler // the manager's
	mgr      *multiraft.Manager
	storage  *hosting.Storage
	replicas *hosting.Manager
	parts    map[int]*machine // by partition
	image    *metadata.Image  // as it has seen it
	leaving  map[int]*machine // replicas that are being removed, likewise

	// Of this incarnation; see files.go.
	gate       *gate
	offloader  *reclaim.Offloader
	retention  *reclaim.Retention
	background sync.WaitGroup // the goroutines that offload and that remove replicas
	offloading bool           // changes when all is quiet, or under Cluster.mu
}

// forEver is longer than any simulation lasts, and a small multiple of it still
// is a Duration.
const forEver = 10 * 365 * 24 * time.Hour

// headsBytesMax is for some 130 entries: what a start replays comes from the heads of
// batches, or from the log, or from one after the other.
const headsBytesMax = 8 << 10

func newNode(c *Cluster, id ids.NodeID) *Node {
	n := &Node{c: c, id: id, rate: drift(c.cfg.Seed, id), has: map[int]ids.ReplicaID{}}
	n.recycling.turn = make(chan struct{})
	n.newDisks(c.cfg.Seed<<8 | uint64(id))
	return n
}

// drift is the rate of a node's clock: as fast or as slow as it may be, or right, and
// different for the nodes of a cluster.
func drift(seed uint64, id ids.NodeID) float64 {
	return 1 + replica.LeaseDriftMax*float64(int((seed>>2+uint64(id))%3)-1)
}

// clock is the node's monotonic clock. It goes on while the node is down.
func (n *Node) clock() time.Duration {
	return time.Duration(n.rate * float64(time.Since(n.c.born)))
}

// filesDir is the parent of the partitions' directories.
const filesDir = "partitions"

// newDisks gives the node empty, formatted disks.
func (n *Node) newDisks(seed uint64) {
	n.mem, n.disk = vfs.NewMem(seed), vfs.NewMem(^seed)
	if err := errors.Join(n.disk.MkdirAll(filesDir), n.disk.SyncDir(".")); err != nil {
		panic(fmt.Sprintf("BUG: format a disk in memory: %v", err))
	}
}

// ID is the node's id, from 1.
func (n *Node) ID() ids.NodeID { return n.id }

// Up says whether the node runs.
func (n *Node) Up() bool { return n.up }

// Start begins an incarnation on what the disk holds. What cannot start is a violation,
// and the node stays down.
func (n *Node) Start() {
	n.incarnation++
	n.slow = false
	n.mem.SetRoom(plenty)
	n.c.wait(time.Microsecond) // starts are distinguished by their time
	n.c.note("start %d", n.id)
	if err := n.start(); err != nil {
		n.c.Violation("node %d does not start: %v", n.id, err)
	}
	n.c.settle()
}

func (n *Node) start() error {
	n.power, n.gate = &power{noHoles: n.c.cfg.NoHoles}, &gate{}
	log, err := wal.Open(wal.Options{
		FS: vfs.NewFaulty(n.mem, n.recycling.plan(n.power.plan)), Dir: "wal", SegmentBytes: n.c.cfg.SegmentBytes,
		SpareSegments: 1, WriteBytesMax: 64 << 10,
		HeadBytes: partition.HeadBytes, HeadsBytesMax: headsBytesMax,
	})
	if err != nil {
		return err
	}
	defer log.DropHeads()
	synctest.Wait() // the pool has made its segments
	n.store = &heldLog{HeldLog: HeldLog{Log: log}, c: n.c}
	n.wire = &wire{Transport: n.c.net.Node(n.id), n: n}
	n.mgr, err = multiraft.New(multiraft.Config{
		Node: n.id, Log: n.store, Transport: n.wire, Listener: listener{n}, Workers: 1, Tick: forEver,
		Replica: n.c.cfg.Replica, TailBytes: n.c.cfg.TailBytes, NowMS: n.c.nowMS.Load, Clock: n.clock,
	})
	if err != nil {
		return errors.Join(err, log.Close())
	}
	if err := n.startHosting(); err != nil {
		return errors.Join(err, n.mgr.Close(), log.Close())
	}
	n.startReclaim()
	n.recycling.on.Store(true)
	n.up, n.parts, n.leaving, n.image = true, map[int]*machine{}, map[int]*machine{}, n.c.meta.Image()
	for p := range n.c.cfg.Partitions {
		if id := n.has[p]; id != 0 && id != placedIn(n.image, p).On(n.id) {
			n.c.passes(n, p)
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

// Crash ends the process as kill -9 does: what was written stays.
func (n *Node) Crash() {
	n.c.note("crash %d", n.id)
	n.power.cut()
	n.end()
}

// PowerCut ends the incarnation and takes from the disk what was not synced, or the
// part of it that the seed chooses.
func (n *Node) PowerCut(seed uint64) {
	n.c.note("power cut %d", n.id)
	n.mem, n.disk = n.mem.PowerCut(seed), n.disk.PowerCut(seed+1)
	n.power.cut()
	n.end()
}

// Tear cuts the power while the oldest append that waits is written and not yet
// synced. It says whether there was one.
func (n *Node) Tear(seed uint64) bool {
	a := n.store.next()
	if a == nil {
		return false
	}
	n.power.hold()
	n.store.pass(a)
	synctest.Wait()
	n.c.note("tear %d: %s", n.id, n.c.records(a.Records))
	n.PowerCut(seed)
	return true
}

// end stops what is left of an incarnation whose disk is gone. Appends end in the
// order in which they were submitted: first the one that may hang in a sync.
func (n *Node) end() {
	n.recycling.on.Store(false)
	n.up = false
	_ = n.wire.Close() // in memory: it cannot fail
	n.store.refuse(errDown)
	n.power.release()
	n.c.settle()
	n.store.drop()
	n.c.settle()
	n.gate.close(errDown)
	n.c.settle()
	_ = n.mgr.Close() // its log has failed, and the error says so
	n.c.leaseReads += n.mgr.Stats().LeaseReads
	n.background.Wait()
	_ = n.store.Log.Close() // likewise
	_ = n.replicas.Close()
	n.c.settle()
}

// Stop ends the incarnation cleanly: all that was submitted becomes durable, and the log has a
// clean end.
func (n *Node) Stop() error {
	n.c.note("stop %d", n.id)
	for n.Release(); n.Grant(); n.Release() {
	}
	n.recycling.on.Store(false)
	_ = n.wire.Close() // in memory: it cannot fail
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

// Tick passes one tick of time to all replicas of the node.
func (n *Node) Tick() {
	n.atOnce(n.mgr.Tick)
	n.c.settle()
}

// FillDisk leaves no room on the log's disk for another segment, until there is
// room again.
func (n *Node) FillDisk() {
	n.c.note("full %d", n.id)
	n.mem.SetRoom(0)
}

// FreeDisk undoes FillDisk. The log looks for room once a second, and when
// something is released.
func (n *Node) FreeDisk() {
	n.c.note("room %d", n.id)
	n.mem.SetRoom(plenty)
}

const plenty = 1 << 40

// Hold keeps appends from the disk until Pass or Release.
func (n *Node) Hold() { n.slow = true }

// Release passes on everything that waits, and ends Hold.
func (n *Node) Release() {
	n.slow = false
	for n.Pass() {
	}
}

// Waiting counts the appends that wait to be passed on.
func (n *Node) Waiting() int { return n.store.waiting() }

// Pass lets the oldest append that waits become durable. It says whether there
// was one.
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
	n.c.note("disk %d: %s", n.id, n.c.records(a.Records))
	n.store.pass(a)
}

// Campaign starts an election of a partition now. It says whether the node holds it.
func (n *Node) Campaign(p int) bool {
	if !n.up || n.parts[p] == nil {
		return false
	}
	n.parts[p].Group.Campaign()
	n.c.settle()
	return true
}

// Transfer hands the leadership of a partition to another node.
func (n *Node) Transfer(p int, to ids.NodeID) error {
	if !n.up || n.parts[p] == nil {
		return ErrNoNode
	}
	err := n.parts[p].Group.Transfer(n.c.Placed(p).On(to))
	n.c.settle()
	return err
}

// Suspect tells the node that another one seems to be gone, as a transport does
// when a connection was closed. It may be wrong.
func (n *Node) Suspect(other ids.NodeID) {
	o, ok := n.handler.(transport.Observer)
	if !ok || !n.up {
		return
	}
	n.c.note("down %d: node %d seems to be gone", n.id, other)
	o.Down(other)
	n.c.settle()
}

// Status is what the node's replica of a partition is; false if there is none,
// or the node is down.
func (n *Node) Status(p int) (multiraft.Status, bool) {
	if !n.up || n.parts[p] == nil {
		return multiraft.Status{}, false
	}
	return n.parts[p].Group.Status(), true
}

// atOnce runs f while the worker is held, so that all f puts into its mailbox is
// one drain.
func (n *Node) atOnce(f func()) {
	var any *multiraft.Group
	for p := range n.c.cfg.Partitions {
		if any = n.mgr.Group(group(p)); any != nil {
			break // one worker for all of them
		}
	}
	if any == nil {
		f()
		return
	}
	held, free := make(chan struct{}), make(chan struct{})
	go func() { _ = any.Call(context.Background(), func() { close(held); <-free }) }() // it runs: the node is up
	<-held
	f()
	close(free)
}

// wire is a node's way to the network: what arrives is a stimulus.
type wire struct {
	transport.Transport
	n *Node
}

// Send implements transport.Transport.
func (w *wire) Send(to ids.NodeID, lane transport.Lane, batch []transport.Envelope) {
	for i := range batch {
		if saysQuiet(&batch[i]) {
			w.n.c.quiet(w.n, partitionOf(batch[i].Group))
		}
	}
	w.Transport.Send(to, lane, batch)
}

// Start implements transport.Transport.
func (w *wire) Start(h transport.Handler) {
	w.n.handler = h
	w.Transport.Start(&inbound{w.n, h})
}

// inbound is called by Cluster.Advance, so on the test's goroutine.
type inbound struct {
	n *Node
	h transport.Handler
}

// Receive implements transport.Handler.
func (in *inbound) Receive(from ids.NodeID, batch []transport.Envelope) {
	for i := range batch {
		in.n.c.message(from, in.n.id, &batch[i])
	}
	in.n.atOnce(func() { in.h.Receive(from, batch) })
	in.n.c.settle()
}

// Unreachable implements transport.Handler.
func (in *inbound) Unreachable(to ids.NodeID, g ids.GroupID, r ids.ReplicaID) {
	in.h.Unreachable(to, g, r)
	in.n.c.settle()
}

// listener gets the events of one node.
type listener struct{ n *Node }

// Event implements events.Listener.
func (l listener) Event(e events.Event) {
	c, id := l.n.c, l.n.id
	switch e := e.(type) {
	case events.BecameLeader:
		c.note("lead %d: leads p%d in term %d", id, partitionOf(e.Group), e.Term)
		c.leads(id, partitionOf(e.Group), e.Term)
	case events.BecameFollower:
		c.note("lead %d: no longer leads p%d, term %d", id, partitionOf(e.Group), e.Term)
	case events.ReplicaDamaged:
		if !l.n.up {
			return // its log is gone, that is all
		}
		c.Violation("node %d: replica of p%d is damaged: %v", id, partitionOf(e.Group), e.Err)
	}
}

// records is an append in words: entries index/term, and the hard state.
func (c *Cluster) records(list []wal.Record) (text string) {
	for i := range list {
		r := &list[i]
		switch r.Kind {
		case wal.KindEntry:
			text += fmt.Sprintf(" p%d entry %d/%d", partitionOf(ids.GroupID(r.Stream)), r.Index, r.Term)
		case wal.KindState:
			text += fmt.Sprintf(" p%d state term=%d vote=%d commit=%d", partitionOf(ids.GroupID(r.Stream)), r.Term, c.where[ids.ReplicaID(r.Vote)], r.Index)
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
