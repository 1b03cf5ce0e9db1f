package replica

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/internal/mutant"
	"dyno/internal/stages"
	"dyno/wal"
)

// Output collects the messages, log records and snapshots that one or more replicas produce. The caller of Process
// clears the Output with Reset and reuses it.
type Output struct {
	// The caller sets Full when the log's disk is full. Queued proposals then fail with ErrDiskFull unless
	// Proposal.Reserve is set. Raft's own records are still produced.
	Full bool
	// ProposeMax limits the bytes that the replicas propose; 0 means no limit. The Proposed field counts these bytes.
	// At the limit, further proposals stay queued and the Later field is set. The caller resets Proposed and Later.
	ProposeMax, Proposed int64 // bytes
	Later                bool
	// Messages must be sent immediately. The To field of each message names another replica of the same group.
	Messages []raftpb.Message
	// Records must be written to the log in this order, in one synced append.
	Records []wal.Record
	// Traces holds the traces of the sampled proposals among Records.
	Traces []*stages.Trace
	// The elements of Stored must be passed back to Replica.Stored once Records and all earlier appends are durable.
	// Stored may have elements even if Records is empty.
	Stored []Stored
	// Snapshots must be made durable on another goroutine, and each result must be reported with Replica.Installed.
	// There is at most one snapshot per replica.
	Snapshots []Incoming
}

// limited reports whether the replicas have proposed as many bytes as o.ProposeMax allows.
func (o *Output) limited() bool { return o.ProposeMax > 0 && o.Proposed >= o.ProposeMax }

// ResetMessages clears Messages, Stored and Snapshots but keeps their capacity. Call it after processing each replica
// to tell which replica produced each item.
func (o *Output) ResetMessages() {
	clear(o.Messages)
	clear(o.Stored)
	clear(o.Snapshots)
	o.Messages = o.Messages[:0]
	o.Stored = o.Stored[:0]
	o.Snapshots = o.Snapshots[:0]
}

// Reset empties o and keeps the capacity of its slices.
func (o *Output) Reset() {
	o.ResetMessages()
	clear(o.Records)
	clear(o.Traces)
	o.Records, o.Traces = o.Records[:0], o.Traces[:0]
}

// Stored holds the votes and acknowledgements that must not be delivered until a log append is durable.
type Stored struct {
	last      ids.LogIndex // index of the append's last entry; 0 if it had no entries
	term      ids.Term
	responses []raftpb.Message
}

// Process runs Raft until it has no more work. It applies committed entries, notifies their waiters, passes queued
// proposals and reads to Raft, and adds the resulting messages and records to out. If the replica is already stopped,
// or becomes damaged during the call, Process returns the error that Replica.Err reports.
func (r *Replica) Process(nowMS int64, out *Output) error {
	r.refuseAwaiting()
	err := r.process(nowMS, out)
	r.awaitingLeader.published = r.role.Leader
	return err
}

func (r *Replica) process(nowMS int64, out *Output) error {
	for r.err == nil && !r.singleVoter.on && r.incoming == nil {
		r.observe()
		r.proposeQueued(nowMS, out)
		r.startReads()
		if r.err != nil {
			break
		}
		r.advanceVisibleIndex()
		r.answerCopied()
		if !r.node.HasReady() {
			r.enterSingleVoter()
			r.sendQuiet(out)
			r.sendRemovalNotices(out)
			return nil
		}
		r.fail(r.handleReady(out))
	}
	if r.err == nil && r.singleVoter.on {
		r.processSingleVoter(nowMS, out)
	}
	return r.err
}

// handleReady processes one Ready. Raft puts MsgStorageAppend and MsgStorageApply after the messages to peers.
//
// Unlike the Raft library, handleReady holds back MsgVote until the append with the candidate's own vote is durable.
// Otherwise the other voters could form a majority and elect the candidate. The candidate could then forget the term in
// a power cut and win the same votes for the same term again, with a different log.
func (r *Replica) handleReady(out *Output) error {
	return r.guard(func() error {
		r.store.applying = true
		rd := r.node.Ready()
		r.store.applying = false
		for i := range rd.ReadStates {
			a := r.reads.confirmed(rd.ReadStates[i].RequestCtx, ids.LogIndex(rd.ReadStates[i].Index))
			r.extendLease(&a)
		}
		var asked []raftpb.Message // vote requests, held back until the append is durable
		for i := range rd.Messages {
			m := &rd.Messages[i]
			switch m.Type {
			case raftpb.MsgVote:
				asked = append(asked, *m)
			case raftpb.MsgStorageAppend:
				if m.Snapshot != nil && !raft.IsEmptySnap(*m.Snapshot) {
					if err := r.receiveSnapshot(m, out); err != nil {
						return err
					}
					continue
				}
				m.Responses, asked = slices.Concat(m.Responses, asked), nil
				r.append(m, out)
			case raftpb.MsgStorageApply:
				before := r.store.confAt
				if err := r.apply(m); err != nil {
					return err
				}
				if r.store.confAt != before {
					// A restarted replica recovers membership changes only up to the stored commit index. Store the
					// commit index now, because the next append might be far in the future.
					r.Flush(out)
				}
			default:
				r.noteTransfer(m)
				r.attachVisibleIndex(m)
				if !superseded(m, rd.Messages[i+1:]) {
					out.Messages = append(out.Messages, *m)
				}
			}
		}
		r.reads.applied(r.applied)
		return nil
	})
}

// append converts a MsgStorageAppend into records. The hard state is written after the entries, because its commit
// index can refer to them. So if a crash preserves only a prefix of the append, the commit index is not beyond the
// preserved entries. If such a prefix contains a membership change, it also contains the commit index that the leader
// sent with the change; see flushBefore.
func (r *Replica) append(m *raftpb.Message, out *Output) {
	if m.Term != 0 {
		r.newest = raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	}
	s := Stored{responses: m.Responses}
	if n := len(m.Entries); n > 0 {
		s.last, s.term = idxOf(&m.Entries[n-1]), termOf(&m.Entries[n-1])
		r.record(m.Entries, out)
	}
	if len(m.Entries) > 0 || r.newest.Term != r.saved.Term || r.newest.Vote != r.saved.Vote {
		r.flush(out)
	}
	if s.last != 0 || len(s.responses) > 0 {
		out.Stored = append(out.Stored, s)
	}
}

// record adds the entries to out.Records and to the replica's Log, which retains the slice.
func (r *Replica) record(entries []raftpb.Entry, out *Output) {
	for i := range entries {
		e := &entries[i]
		if e.Type != raftpb.EntryNormal {
			r.flushBefore(e.Index, out)
		}
		if mutant.KeepSuffix.On() && e.Index <= uint64(r.store.log.Last()) {
			continue
		}
		out.Records = append(out.Records, wal.Record{
			Stream: uint64(r.cfg.Group), Kind: wal.KindEntry, Type: uint8(e.Type), Index: e.Index, Term: e.Term,
			Data: e.Data,
		})
		if mutant.MoreState.On() {
			r.mutantSaveAgain(len(e.Data), out)
		}
	}
	r.store.log.Append(entries)
}

// Flush adds the hard state to the output if the commit index has advanced since it was last stored. The owner calls
// Flush on a clean shutdown, so that the commit index is known immediately after the restart.
func (r *Replica) Flush(out *Output) {
	if r.newest.Term != 0 {
		r.flush(out)
	}
}

func (r *Replica) flush(out *Output) {
	state := r.newest
	if uint64(r.visibleIndex) < state.Commit { // see minsites.go
		// A snapshot may carry a membership whose index is beyond the end of the log.
		state.Commit = min(state.Commit, max(r.saved.Commit, uint64(r.visibleIndex), uint64(r.store.confAt)))
	}
	r.save(state, out)
}

func (r *Replica) save(state raftpb.HardState, out *Output) {
	if state == r.saved {
		return
	}
	r.saved = state
	vote := state.Vote
	if mutant.NoVote.On() {
		vote = 0
	}
	out.Records = append(out.Records, wal.Record{
		Stream: uint64(r.cfg.Group), Kind: wal.KindState,
		Term: state.Term, Vote: vote, Index: state.Commit,
	})
}

// Stored tells the replica that the append that produced s is durable, along with all earlier appends. The messages
// that waited for the append are added to the output.
func (r *Replica) Stored(s *Stored, out *Output) {
	if r.err != nil {
		return
	}
	if r.singleVoter.on {
		r.storedSingleVoter(s)
		return
	}
	r.observe()
	if s.last != 0 && r.role.State == Leader && s.term == r.role.Term {
		r.durable.answerTo(s.last)
		if mutant.EarlyAck.On() {
			r.committed.answerTo(s.last)
		}
	}
	for i := range s.responses {
		m := &s.responses[i]
		switch {
		case m.To == uint64(r.cfg.ID):
			r.step(m)
		case !superseded(m, s.responses[i+1:]) && !r.lastAck.repeats(m):
			if m.Type == raftpb.MsgAppResp && m.Reject {
				r.stats.Rejected++
			}
			r.requestOverlap(m)
			out.Messages = append(out.Messages, *m)
		}
	}
}

// apply handles a MsgStorageApply.
func (r *Replica) apply(m *raftpb.Message) error {
	if err := r.applyEntries(m.Entries); err != nil {
		return err
	}
	for i := range m.Responses {
		if err := r.node.Step(m.Responses[i]); err != nil {
			panic(fmt.Sprintf("BUG: raft rejected a %s message: %v", m.Responses[i].Type, err))
		}
	}
	return nil
}

// applyEntries passes committed entries to the state machine and notifies their waiters.
func (r *Replica) applyEntries(list []raftpb.Entry) error {
	own, bytes := false, int64(0)
	r.entries = r.entries[:0]
	for i := range list {
		e := &list[i]
		data := e.Data
		bytes += int64(len(data))
		own = own || r.role.State == Leader && termOf(e) == r.role.Term
		if e.Type != raftpb.EntryNormal {
			if err := r.applyConf(e); err != nil {
				return err
			}
			data = nil
		}
		r.entries = append(r.entries, Entry{Index: idxOf(e), Term: termOf(e), Data: data})
	}
	if err := r.sm.Apply(r.entries); err != nil {
		return fmt.Errorf("%w: group %d: cannot apply entries %d to %d: %w", ErrDamaged, r.cfg.Group,
			r.entries[0].Index, r.entries[len(r.entries)-1].Index, err)
	}
	r.applied = r.entries[len(r.entries)-1].Index
	clear(r.entries)
	r.uncommitted, r.store.omitted = max(0, r.uncommitted-bytes-r.store.omitted), 0
	r.answerCommitted(r.applied)
	if own && r.leadTerm == 0 {
		r.leadTerm = r.role.Term
		r.sm.Lead(r.leadTerm)
	}
	return nil
}

func idxOf(e *raftpb.Entry) ids.LogIndex { return ids.LogIndex(e.Index) }
func termOf(e *raftpb.Entry) ids.Term    { return ids.Term(e.Term) }
