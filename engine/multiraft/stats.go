package multiraft

import (
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/replica"
)

// counters holds the statistics of one worker. Only that worker writes them, and any goroutine may read them.
type counters struct {
	drains, polls, appends, records, messages, full          atomic.Uint64
	proposals, proposed, dropped, overload, reads, readsFull atomic.Uint64
	leaseReads, diskReads, rejected, held, unpaid            atomic.Uint64
	snapshots, sentSnapshots, elected, abandoned             atomic.Uint64
}

// add increases the counters by the amount that a replica's stats have grown since the last call.
func (c *counters) add(last *replica.Stats, now replica.Stats) {
	if *last == now {
		return
	}
	c.proposals.Add(now.Proposals - last.Proposals)
	c.proposed.Add(now.Proposed - last.Proposed)
	c.dropped.Add(now.Dropped - last.Dropped)
	c.overload.Add(now.Overload - last.Overload)
	c.reads.Add(now.Reads - last.Reads)
	c.leaseReads.Add(now.LeaseReads - last.LeaseReads)
	c.readsFull.Add(now.ReadsFull - last.ReadsFull)
	c.snapshots.Add(now.Snapshots - last.Snapshots)
	c.diskReads.Add(now.DiskReads - last.DiskReads)
	c.rejected.Add(now.Rejected - last.Rejected)
	*last = now
}

// Stats holds the counters of all workers since the manager was created.
type Stats struct {
	Drains    uint64 // iterations of the worker loops, each of which empties a mailbox
	Polls     uint64 // times a worker polled; see Config.Poll
	Appends   uint64 // appends submitted to the log, each of which requests a sync
	Records   uint64 // records in the submitted appends
	Messages  uint64 // messages sent to peers
	Proposals uint64 // MsgProp messages; Proposed/Proposals is the mean batch size
	Proposed  uint64 // total number of entries in all MsgProp messages
	Reads     uint64 // ReadIndex attempts
	// LeaseReads counts the ReadIndex calls that were served from a lease, without contacting a majority.
	LeaseReads uint64
	Snapshots  uint64 // snapshots installed
	SentSnaps  uint64 // snapshots sent to peers
	Elected    uint64 // elections won by this node
	Abandoned  uint64 // times a leader stepped down because no majority responded
	DiskReads  uint64 // times a worker read entries from the disk, while all its groups waited
	Rejected   uint64 // appends from leaders that did not continue the follower's log
	Held       uint64 // times a group had to wait for room in a peer's send window

	Refused   uint64 // proposals rejected because a worker's mailbox was full
	Overload  uint64 // proposals rejected because a group's queue was full
	Dropped   uint64 // proposals dropped by Raft
	ReadsFull uint64 // ReadIndex calls rejected because too many were pending
	Lost      uint64 // peer messages dropped because a worker's mailbox was full
	NoRoom    uint64 // appends from peers dropped because the disk was full
	Unpaced   uint64 // appends of old entries that did not wait for the scheduler, because their queue was full
	Strays    uint64 // peer messages for groups that are not on this node
}

// Stats returns the sum of all workers' counters.
func (m *Manager) Stats() Stats {
	s := Stats{Strays: m.strays.Load()}
	for _, w := range m.workers {
		c := &w.counts
		s.Drains += c.drains.Load()
		s.Polls += c.polls.Load()
		s.Appends += c.appends.Load()
		s.Records += c.records.Load()
		s.Messages += c.messages.Load()
		s.Proposals += c.proposals.Load()
		s.Proposed += c.proposed.Load()
		s.Reads += c.reads.Load()
		s.LeaseReads += c.leaseReads.Load()
		s.DiskReads += c.diskReads.Load()
		s.Held += c.held.Load()
		s.Rejected += c.rejected.Load()
		s.Snapshots += c.snapshots.Load()
		s.SentSnaps += c.sentSnapshots.Load()
		s.Elected += c.elected.Load()
		s.Abandoned += c.abandoned.Load()
		s.ReadsFull += c.readsFull.Load()
		s.Overload += c.overload.Load()
		s.Dropped += c.dropped.Load()
		s.Unpaced += c.unpaid.Load()
		s.NoRoom += c.full.Load()
		refused, lost := w.box.counters()
		s.Refused += refused
		s.Lost += lost
	}
	return s
}

// reportSnapshotSent counts a snapshot that the group g sends to the given node, and emits a SnapshotSent event.
func (w *worker) reportSnapshotSent(g *Group, node ids.NodeID, m *raftpb.Message) {
	w.counts.sentSnapshots.Add(1)
	w.m.cfg.Listener.Event(events.SnapshotSent{
		Group: g.spec.Group, To: ids.ReplicaID(m.To), Peer: node,
		Index: ids.LogIndex(m.Snapshot.Metadata.Index), Bytes: int64(len(m.Snapshot.Data)),
	})
}
