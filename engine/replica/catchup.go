package replica

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
)

// Limiter limits the rate at which a leader sends entries and snapshots to lagging replicas. Its methods must not
// block.
type Limiter interface {
	// Allow reports whether the rate limit permits sending now.
	Allow() bool
	// Clip shortens the range of entries [lo, hi) to the maximum length of one log read, and returns the new upper
	// bound.
	Clip(lo, hi ids.LogIndex) ids.LogIndex
	// Sent counts the given number of sent bytes towards the rate limit.
	Sent(bytes int64)
}

// Prefetcher is a Limiter that also reads log entries in the background, so that the goroutine that runs the replica
// does not wait for the disk. A Prefetcher applies the rate limit to these reads itself, so the replica calls Allow and
// Sent only for snapshots.
type Prefetcher interface {
	Limiter
	// Prefetched is like Log.Entries, but returns no entries if they have not been read yet. Once they have been read,
	// the Prefetcher calls Replica.Heartbeat. Prefetched must not block.
	Prefetched(lo, hi ids.LogIndex, bytesMax int64) ([]raftpb.Entry, error)
}

// Heartbeat makes a leader send its next heartbeat now. Raft then retries sending entries to each peer that responds.
func (r *Replica) Heartbeat() {
	if r.err == nil && r.raftLeads() && !r.quiet {
		// Raft accepts MsgBeat only from a local sender.
		r.step(&raftpb.Message{Type: raftpb.MsgBeat, From: raft.LocalAppendThread})
	}
}

// If a peer needs entries that are no longer in memory, it catches up at the rate that Config.CatchUp allows. The limit
// is enforced when Raft reads these entries from storage in order to send them. When the limit is reached,
// storage.Entries returns no entries, which violates the contract of raft.Storage. Raft v3.6.0 then sends an empty
// append or nothing, does not advance the peer's progress, and retries on the peer's next heartbeat response.
// TestCatchUpPaused in multiraft checks this behaviour.
//
// All other storage reads must succeed, so they are never throttled. A leader reads entries either to send them or to
// apply them. The two cases can be told apart because the reads for applying happen only inside RawNode.Ready.

// catchUpPaused reports whether the rate limit for lagging peers delays sending the entries that start at index lo.
func (s *storage) catchUpPaused(lo ids.LogIndex) bool {
	return s.isCatchUp(lo) && !s.limiter.Allow()
}

// isCatchUp reports whether the entries starting at lo are being read for a peer that is catching up.
func (s *storage) isCatchUp(lo ids.LogIndex) bool {
	if s.limiter == nil || s.applying {
		return false
	}
	return s.leads() && !s.log.InMemory(lo)
}

// countCatchUp counts the entries' size towards the rate limit, if they were read for a peer that is catching up.
func (s *storage) countCatchUp(lo ids.LogIndex, entries []raftpb.Entry) {
	if !s.isCatchUp(lo) {
		return
	}
	bytes := int64(0)
	for i := range entries {
		bytes += int64(len(entries[i].Data))
	}
	s.limiter.Sent(bytes)
}

// raftLeads reports whether the RawNode is the leader right now. In contrast, the cached Replica.role is updated only
// when the observe method runs.
func (r *Replica) raftLeads() bool {
	return r.node != nil && r.node.BasicStatus().RaftState == raft.StateLeader
}
