package replica

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
)

// Limiter limits how fast lagging replicas are sent what they lack. It must not block.
type Limiter interface {
	// Allow says whether anything may be sent now.
	Allow() bool
	// Clip gives the end of the part of entries [lo, hi) that may be read at once.
	Clip(lo, hi ids.LogIndex) ids.LogIndex
	// Sent counts bytes that were sent.
	Sent(bytes int64)
}

// Prefetcher is a Limiter that also reads the entries, in the background, so that the replica's owner does not wait for
// the disk. It applies its limit to these reads itself: Allow and Sent are then called only for snapshots.
type Prefetcher interface {
	Limiter
	// Prefetched is like Log.Entries, but returns no entries if it has not read them yet. Once it has, it calls
	// Replica.Heartbeat. It must not block.
	Prefetched(lo, hi ids.LogIndex, bytesMax int64) ([]raftpb.Entry, error)
}

// Heartbeat makes a leader send its next heartbeat now. Raft then retries to send entries to each peer that answers.
func (r *Replica) Heartbeat() {
	if r.err == nil && r.raftLeads() && !r.quiet {
		r.step(&raftpb.Message{Type: raftpb.MsgBeat, From: raft.LocalAppendThread}) // only a local sender may ask
	}
}

// A peer that lacks more than what is in memory catches up at the rate of Config.CatchUp.
// Raft reads what it sends in the middle of a step, so the limit applies to reading: Entries
// gives none, against the contract of raft.Storage. Raft v3.6.0 then sends an empty append, or
// nothing, does not advance, and asks again at the peer's next answer to a heartbeat.
// TestCatchUpPaused in multiraft checks that.
//
// Every other read of the storage must succeed: a leader reads to send and to apply, and only
// Ready applies.

// catchUpPaused says whether a leader must wait before it sends entries from lo on.
func (s *storage) catchUpPaused(lo ids.LogIndex) bool {
	return s.isCatchUp(lo) && !s.limiter.Allow()
}

// isCatchUp says whether entries from lo on are read for a peer that catches up.
func (s *storage) isCatchUp(lo ids.LogIndex) bool {
	return s.limiter != nil && !s.applying && s.leads() && !s.log.InMemory(lo)
}

// countCatchUp passes the size of entries that are sent to the limiter.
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

// raftLeads says whether Raft leads at this moment; observe may not have seen it yet.
func (r *Replica) raftLeads() bool {
	return r.node != nil && r.node.BasicStatus().RaftState == raft.StateLeader
}
