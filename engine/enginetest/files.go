package enginetest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing/synctest"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/reclaim"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/wal"
)

// With Config.Files, a node runs the offloader and the retention code of package reclaim. ToFiles and Reclaim copy
// applied entries to partition files. DeleteRecords and Retain delete the oldest records, and a replica that still
// needs those records gets a snapshot. Each goroutine that writes files blocks before each task until the test calls
// Node.Grant, so the test decides when the task runs.

// gate blocks a node's file-writing goroutines until the test lets them continue, one at a time.
type gate struct {
	mu      sync.Mutex
	waiting []*gateWaiter
	shut    error
}

// gateWaiter is a file-writing goroutine that is blocked until the test calls Node.Grant.
type gateWaiter struct {
	p  int        // the partition whose files the goroutine writes, or offloaderTurn
	ok chan error // capacity 1; receives nil when the goroutine may continue
}

// await blocks until the test lets the caller continue. It returns an error if the node is down.
func (g *gate) await(p int) error {
	g.mu.Lock()
	if g.shut != nil {
		defer g.mu.Unlock()
		return g.shut
	}
	t := &gateWaiter{p, make(chan error, 1)}
	g.waiting = append(g.waiting, t)
	g.mu.Unlock()
	return <-t.ok
}

// next removes the waiter with the lowest partition number from the gate and returns it. It returns nil if no goroutine
// is waiting.
func (g *gate) next() *gateWaiter {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.waiting) == 0 {
		return nil
	}
	slices.SortStableFunc(g.waiting, func(a, b *gateWaiter) int { return a.p - b.p })
	t := g.waiting[0]
	g.waiting = g.waiting[1:]
	return t
}

// close unblocks all waiting goroutines, and makes current and future calls of gate.await return err.
func (g *gate) close(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.shut = err
	for _, t := range g.waiting {
		t.ok <- err
	}
	g.waiting = nil
}

// offloaderTurn is the placeholder partition number that the offloader uses when it waits for Node.Grant. Lower numbers
// are unblocked first, so snapshot installations and replica removals run before the offloader.
const offloaderTurn = math.MaxInt32

// Grant unblocks one goroutine that is waiting to write files, and reports whether there was such a goroutine.
func (n *Node) Grant() bool {
	if !n.up || !n.grant() {
		return false
	}
	n.c.settle()
	return true
}

// grant unblocks the next goroutine that is waiting to write files. It pauses the Raft worker while the offloader runs,
// so that the worker receives all of the offloader's truncation requests at once.
func (n *Node) grant() bool {
	t := n.gate.next()
	switch {
	case t == nil:
		return false
	case t.p == offloaderTurn:
		n.atOnce(func() { t.ok <- nil; synctest.Wait() })
	default:
		t.ok <- nil
	}
	return true
}

// gatedReplicas makes each of the offloader's replica lookups block until Node.Grant is called. Each pass of the
// offloader begins with such lookups, so the test controls when the pass starts.
type gatedReplicas struct {
	*hosting.Manager
	gate *gate
}

// Get implements reclaim.Replicas.
func (g gatedReplicas) Get(id ids.GroupID) *hosting.Replica {
	if g.gate.await(offloaderTurn) != nil {
		return nil // the node is down
	}
	return g.Manager.Get(id)
}

// ShareSegments lets all nodes keep batches in shared WAL segments from now on, as a real cluster does after the
// cluster level is raised. Before this call, the offloaders copy every entry to the partition files.
func (c *Cluster) ShareSegments() {
	c.note("share segments")
	c.sharing.Store(true)
}

// reclaimed accumulates the counters of all offloader rounds.
type reclaimed struct {
	released, sharedBytes int64
	discarded, trimmed    int64 // numbers of shared WAL segments that were deleted and that were shrunk
}

// addReclaimed adds the node's offloader counters since its last start to r, or subtracts them if sign is -1.
func (n *Node) addReclaimed(r *reclaimed, sign int64) {
	offloader, shared := n.offloader.Stats(), n.storage.Shared.Stats()
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	r.released += sign * offloader.Segments
	r.sharedBytes += sign * offloader.SharedBytes
	r.discarded += sign * shared.Discarded
	r.trimmed += sign * (shared.Punched + shared.Packed)
}

// startReclaim creates the offloader and the retention enforcer when the node starts. The WAL's size budget is zero, so
// an offloader round empties every sealed segment, and the WAL never slows appends down.
func (n *Node) startReclaim() {
	n.offloading = false
	n.offloader = reclaim.NewOffloader(reclaim.Config{
		WAL: n.store.Log, SegmentBytes: n.c.cfg.SegmentBytes, Replicas: gatedReplicas{n.replicas, n.gate},
		Shared: n.storage.Shared, MayShare: n.c.sharing.Load,
	})
	n.retention = reclaim.NewRetention(n.replicas, unknownTime{}, n.storage.Logger)
}

// unknownTime is a clock that never knows the time, so no record expires. Retention therefore proposes no command and
// never waits for a commit. Only DeleteRecords advances a log start offset.
type unknownTime struct{}

// Clock implements reclaim.Clock.
func (unknownTime) Clock() multiraft.Clock { return multiraft.Clock{} }

// offload starts a goroutine that waits for Node.Grant and then calls the given function. It reports whether it started
// the goroutine, because a node runs only one offloader task at a time. An error from the function is recorded as an
// invariant violation.
func (n *Node) offload(what string, work func() error) bool {
	if !n.up || !n.c.cfg.Files || n.offloading {
		return false
	}
	n.offloading = true
	n.background.Go(func() {
		err := n.gate.await(offloaderTurn)
		if err == nil {
			err = work()
		}
		n.c.mu.Lock()
		defer n.c.mu.Unlock()
		n.offloading = false
		if err != nil && n.up {
			n.c.violation("node %d: %s: %v", n.id, what, err)
		}
	})
	n.c.settle()
	return true
}

// ToFiles starts copying the applied entries of a partition to its files, and reports whether the copy was started. The
// copy waits for Grant. The log is then truncated by an append, which the test can hold back like any other.
func (n *Node) ToFiles(p int) bool {
	m := n.parts[p]
	return m != nil && n.offload(fmt.Sprintf("p%d to files", p), func() error {
		last := m.Group.Status().Applied
		if m.Files.Last() < last {
			n.c.note("file %d: p%d up to %d", n.id, p, last)
		}
		err := n.offloader.Offload(m.Replica, last)
		if m.Removed() {
			return nil
		}
		return err
	})
}

// Reclaim starts a round of the offloader, and reports whether the round was started. The round empties and releases
// the log's sealed segments, and frees the bytes of deleted records in shared segments. Each step waits until the test
// calls Grant or lets an append through.
func (n *Node) Reclaim() bool {
	return n.offload("reclaim", func() error {
		n.addReclaimed(&n.c.reclaimed, -1)
		defer n.addReclaimed(&n.c.reclaimed, 1)
		if err := n.offloader.Round(context.Background()); err != nil && !isRetried(err) {
			return err
		}
		return nil
	})
}

// isRetried reports whether an error of the offloader is the expected result of a simulated fault. The two such faults
// are a full disk and a slow disk that delays the removal of a replica. An error from freeing space in a shared segment
// does not wrap its cause, so isRetried matches that error by its text.
func isRetried(err error) bool {
	return errors.Is(err, wal.ErrLive) || errors.Is(err, wal.ErrDiskFull) ||
		strings.Contains(err.Error(), syscall.ENOSPC.Error())
}

// Retain enforces retention on a partition by deleting the files below the log start offset. It reports whether any
// file was deleted.
func (n *Node) Retain(p int) bool {
	if !n.up || n.parts[p] == nil {
		return false
	}
	before := n.retention.Stats().FreedBytes
	if err := n.retention.Enforce(context.Background(), n.parts[p].Replica); err != nil {
		n.c.Violation("node %d: retain p%d: %v", n.id, p, err)
	}
	freed := n.retention.Stats().FreedBytes - before
	n.c.note("drop %d: p%d %d bytes, first is %d", n.id, p, freed, n.parts[p].Files.First())
	synctest.Wait()
	return freed > 0
}

// DeleteRecords asks this node, which should be the leader, to advance the log start to the given offset. It does not
// wait for the outcome. The change takes effect when its Raft entry is applied.
func (n *Node) DeleteRecords(p int, offset ids.Offset) error {
	if !n.up || n.parts[p] == nil {
		return ErrNoNode
	}
	n.c.note("del  %d: p%d below %d", n.id, p, offset)
	err := n.parts[p].Group.Propose(&replica.Proposal{Data: partition.LogStartCommand(offset), Reserve: true})
	n.c.settle()
	return err
}

// gatedSnapshots makes the installation of a snapshot wait for Node.Grant.
type gatedSnapshots struct {
	multiraft.Snapshots
	m *machine
}

// Install implements multiraft.Snapshots.
func (s gatedSnapshots) Install(snap replica.Snapshot) error {
	n, p := s.m.n, s.m.p
	n.c.note("snap %d: p%d is given a snapshot at %d/%d", n.id, p, snap.Index, snap.Term)
	if err := n.gate.await(p); err != nil {
		return err
	}
	err := s.Snapshots.Install(snap)
	n.c.mu.Lock()
	n.c.checker.snapshots++
	n.c.mu.Unlock()
	return err
}
