package replica

import (
	"bytes"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// An idle group goes quiet: it gets no ticks, sends no heartbeats and uses no CPU. The leader tells the members to go
// quiet with a specially marked heartbeat, once every member has all entries and knows that they are committed:
//
//	leader                                   follower
//	idle for QuietTicks, all members match
//	sends a quiet heartbeat, commit=last  -> goes quiet if its last, commit and applied indexes equal commit;
//	goes quiet                               otherwise handles it as an ordinary heartbeat, and the marked
//	                                         response wakes the leader
//
// A member resumes its ticks (wakes up) when it gets a proposal, a read, a message from a peer or a hint that a node is
// down. A quiet follower remembers its leader and its election timer is stopped, so it rejects vote requests as if it
// had just heard from the leader. This is correct as long as the leader's node is up. Package multiraft monitors the
// nodes for all groups at once and calls PeerDown when a node fails.
//
// A read on a quiet leader restarts the group's heartbeats only for the duration of the read. The leader confirms its
// leadership with a majority as usual, and then tells all members to stop their ticks (go quiet) again:
//
//	quiet leader                             quiet follower
//	ReadIndex: heartbeat with a context   -> wakes up and responds
//	a majority responded: read is served  <-
//	sends a quiet heartbeat               -> goes quiet
//	goes quiet
//
// After such a read, the group goes quiet even if a member has not responded. This is safe because the node monitor in
// package multiraft wakes quiet groups when a node fails. If an unresponsive member kept the group awake, reading the
// end offsets of thousands of partitions would make all their groups send heartbeats until they were idle again. That
// traffic would delay the heartbeats of other groups.
//
// Stopping the ticks does not affect Raft's safety. To Raft, it only looks as if the member's clock had stopped.

// quietContext is the context of a heartbeat that tells the members of an idle group to stop their ticks (go quiet). It
// cannot collide with a ReadIndex context, which has 24 bytes.
var quietContext = []byte("quiet")

// Quiet reports whether the replica has stopped its ticks and heartbeats because the group is idle.
func (r *Replica) Quiet() bool { return r.quiet }

// Wake makes an idle replica that has stopped its ticks and heartbeats resume them.
func (r *Replica) Wake() {
	r.quiet = false
	r.readWake = false
	r.idle = 0
}

// wakeToRead is like Wake, but a leader that was quiet resumes its heartbeats only until the read completes.
func (r *Replica) wakeToRead() {
	woke := (r.quiet || r.readWake) && r.role.State == Leader
	r.Wake()
	r.readWake = woke
}

// readDone reports whether a quiet leader resumed its heartbeats only to serve reads, and these reads have completed.
func (r *Replica) readDone() bool {
	return r.readWake && r.Pending() == 0 && len(r.reads.attempts) == 0
}

// tickQuiet counts a leader's idle ticks and decides whether the group can stop its heartbeats (go quiet). If so, the
// next Process call notifies the members.
func (r *Replica) tickQuiet() {
	if r.cfg.QuietTicks == 0 || r.onlyMember() || r.role.State != Leader {
		return
	}
	r.idle++
	if r.idle < r.cfg.QuietTicks || r.idle%r.cfg.HeartbeatTicks != 0 {
		return
	}
	r.goingQuiet = r.mayQuiet()
}

// mayQuiet reports whether the group can stop its heartbeats (go quiet). It can if neither the leader nor any other
// member has work left.
func (r *Replica) mayQuiet() bool {
	last := r.store.log.Last()
	if !r.leading() || r.transferring || len(r.conf.VotersOutgoing) > 0 {
		return false
	}
	if !r.isSettledAt(last) || r.visibleIndex < last {
		return false
	}
	if mutant.QuietLag.On() {
		return true
	}
	same := true
	r.node.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		// Every member must have responded since the leader resumed its heartbeats. Otherwise the heartbeats continue,
		// so that CheckQuorum works. No response is required if the heartbeats resumed only for a read.
		silent := !r.readWake && r.lastContact.ticksSince(id) >= min(r.idle, 2*r.cfg.HeartbeatTicks+1)
		if id != uint64(r.cfg.ID) && (ids.LogIndex(pr.Match) != last || silent) {
			same = false
		}
	})
	return same
}

// isSettledAt reports whether the replica has committed and applied exactly the entries up to index, and has completed
// all proposals and reads.
func (r *Replica) isSettledAt(index ids.LogIndex) bool {
	return r.commit == index && r.applied == index && r.Pending() == 0
}

// sendQuiet tells the members of an idle group to stop their ticks, and stops this leader's ticks too. It is called
// when Raft has no messages to send.
func (r *Replica) sendQuiet(out *Output) {
	if !r.goingQuiet && !r.readDone() {
		return
	}
	r.goingQuiet = false
	if !r.mayQuiet() {
		return
	}
	r.node.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id == uint64(r.cfg.ID) {
			return
		}
		commit := uint64(r.commit)
		if mutant.QuietLag.On() {
			commit = min(commit, pr.Match)
		}
		m := raftpb.Message{Type: raftpb.MsgHeartbeat, From: uint64(r.cfg.ID), To: id, Term: uint64(r.role.Term),
			Commit: commit, Context: quietContext}
		r.attachVisibleIndex(&m)
		out.Messages = append(out.Messages, m)
	})
	r.quiet, r.readWake = true, false
}

// onQuiet handles a heartbeat that tells this member to stop its ticks. It returns false if m must be handled as an
// ordinary heartbeat instead.
func (r *Replica) onQuiet(m *raftpb.Message) bool {
	r.observe()
	commit := ids.LogIndex(m.Commit)
	fromLeader := r.role.State == Follower && r.role.Term == ids.Term(m.Term) && r.role.Leader == ids.ReplicaID(m.From)
	r.quiet = fromLeader && r.store.log.Last() == commit && r.isSettledAt(commit)
	return r.quiet
}

// isLateAppend reports whether m is an append of the current leader with nothing new. Heartbeats overtake the appends
// that wait for a busy disk.
func (r *Replica) isLateAppend(m *raftpb.Message) bool {
	newest := ids.LogIndex(max(m.Commit, m.Index+uint64(len(m.Entries))))
	return m.Type == raftpb.MsgApp && ids.Term(m.Term) == r.role.Term && newest <= r.commit
}

// isQuiet reports whether m is a heartbeat that tells a member to stop its ticks (go quiet), or the response to such a
// heartbeat. Both carry quietContext, because Raft echoes a heartbeat's context. The leader's Raft ignores the echoed
// context, because it matches no pending read.
func isQuiet(m *raftpb.Message) bool { return bytes.Equal(m.Context, quietContext) }
