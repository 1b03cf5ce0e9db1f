package multiraft

import (
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/transport"
	"dyno/wal"
)

// isBorrower reports whether the calling goroutine has borrowed a worker.
func isBorrower() bool {
	var stack [48]uintptr
	return slices.ContainsFunc(stack[:runtime.Callers(2, stack[:])], func(pc uintptr) bool {
		return strings.HasSuffix(runtime.FuncForPC(pc-1).Name(), ".drainBorrowed")
	})
}

// unborrowedLog fails the test if a borrower makes a call that can wait for the disk. All clusters of the tests use it.
type unborrowedLog struct {
	*MemoryLog
	t *testing.T
}

func (l unborrowedLog) Submit(a *wal.Append) error {
	if isBorrower() {
		l.t.Error("a borrower has submitted an append")
	}
	return l.MemoryLog.Submit(a)
}

func (l unborrowedLog) Read(stream, lo, hi uint64, maxBytes int64) ([]wal.Record, error) {
	if isBorrower() {
		l.t.Error("a borrower has read the log")
	}
	return l.MemoryLog.Read(stream, lo, hi, maxBytes)
}

// borrowerWaiter notes whether a borrower has answered the proposal.
type borrowerWaiter struct{ answered, borrowed atomic.Bool }

func (w *borrowerWaiter) Proposed(_ *replica.Proposal, err error) {
	w.borrowed.Store(isBorrower())
	w.answered.Store(err == nil)
}

// The last event that a commit needs is the leader's own sync, or a follower's acknowledgement.
func TestIdleWorkerIsNotWoken(t *testing.T) {
	for name, held := range map[string][]int{"sync": {0}, "acknowledgement": {1, 2}} {
		onFlowCluster(t, flowMailbox/2, 64<<20, func(t *testing.T, c *cluster) {
			for _, n := range held {
				c.nodes[n].log.Hold()
			}
			var w borrowerWaiter
			p := &replica.Proposal{Data: []byte("x"), Wait: replica.WaitCommit, Waiter: &w}
			if err := c.nodes[0].m.Group(2).Propose(p); err != nil {
				t.Fatal(err)
			}
			pause(5*time.Millisecond + time.Microsecond) // no tick or heartbeat is due at the following instants
			c.nodes[held[0]].log.Release(-1)
			if pause(2 * time.Millisecond); !w.answered.Load() || !w.borrowed.Load() {
				t.Errorf("%s: answered %v, by a borrower %v", name, w.answered.Load(), w.borrowed.Load())
			}
		})
	}
}

// A restarted leader must read its committed entries from the log before it can apply them.
func TestBorrowerReadsNoDisk(t *testing.T) {
	onFlowCluster(t, flowMailbox/2, 64<<20, func(t *testing.T, c *cluster) {
		c.nodes[1].log.Hold()
		c.nodes[2].log.Hold()
		propose(t, c.nodes[0].m.Group(2), "pending", replica.WaitCommit)
		pause(5 * time.Millisecond)
		for _, n := range slices.Backward(c.nodes[:]) {
			c.crash(n)
		}
		leader := c.nodes[0].m
		pause(time.Millisecond)
		before := leader.Stats().DiskReads
		leader.Group(2).Campaign()
		pause(time.Second)
		if got := c.nodes[0].sms[2].Data(); !slices.Contains(got, "pending") || leader.Stats().DiskReads == before {
			t.Errorf("the leader has applied %q without reading its log", got)
		}
	})
}

// Each acknowledgement lets the leader propose more of a long queue.
func TestBorrowerLeavesItsRecordsToTheWorker(t *testing.T) {
	onFlowCluster(t, flowMailbox/2, 64<<20, func(t *testing.T, c *cluster) {
		const entries = 4
		list := make([]*replica.Proposal, entries)
		for i := range list {
			list[i] = &replica.Proposal{Data: make([]byte, uncommittedBytesMin)}
		}
		c.nodes[0].m.Group(2).ProposeAll(list)
		if pause(TickDefault - time.Millisecond); c.nodes[0].m.Group(2).Status().Applied != 1+entries {
			t.Errorf("before the next tick, the group has the status %+v", c.nodes[0].m.Group(2).Status())
		}
	}, func(cfg *Config) { cfg.Replica.InflightBytesMax = uncommittedBytesMin })
}

func TestCommitNoticeWaitsUnlessANodeAwaitsIt(t *testing.T) {
	const awaiting, group = 2, 2
	change := func(cfg *Config) { cfg.AwaitsCommits = func(n ids.NodeID) bool { return n == awaiting } }
	onFlowCluster(t, flowMailbox/2, 64<<20, func(t *testing.T, c *cluster) {
		c.net.SetLinks(transport.Link{})
		applied := func(when string, want [3]ids.LogIndex) {
			t.Helper()
			for i, n := range c.nodes {
				if got := n.m.Group(group).Status().Applied - 1; got != want[i] {
					t.Errorf("%s: node %d has applied %d records, want %d", when, n.id, got, want[i])
				}
			}
		}
		pause(TickDefault + time.Millisecond) // the next tick sends no heartbeat
		want(t, propose(t, c.nodes[0].m.Group(group), "first", replica.WaitCommit), nil)
		pause(time.Millisecond)
		applied("after a commit", [3]ids.LogIndex{1, 1, 0})
		want(t, propose(t, c.nodes[0].m.Group(group+1), "other", replica.WaitCommit), nil)
		want(t, propose(t, c.nodes[0].m.Group(group), "second", replica.WaitCommit), nil)
		pause(time.Millisecond)
		applied("after further appends", [3]ids.LogIndex{2, 2, 1})
		pause(TickDefault)
		applied("after a tick", [3]ids.LogIndex{2, 2, 2})
	}, change)
}
