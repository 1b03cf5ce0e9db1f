package replica

import (
	"cmp"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/internal/mutant"
	"dyno/internal/shrink"
	"dyno/internal/stages"
)

// errFull is the error for a proposal that Raft dropped although it passed the size check in hasRoom.
var errFull = fmt.Errorf("%w: %w", ErrOverloaded, ErrDropped)

// Propose queues a batch of proposals. The next Process call takes as many proposals as UncommittedBytesMax allows,
// runs StateMachine.Stamp on each, and passes them to Raft as one message. The remaining proposals wait, in order,
// until there is space or until StateMachine.Lead has been called. Propose does not retain the slice, but it retains
// each proposal until its waiter is notified.
func (r *Replica) Propose(drain []*Proposal) {
	if r.err != nil {
		for _, p := range drain {
			p.Refuse(r.err)
		}
		return
	}
	r.Wake()
	r.observe()
	// After a proposal is rejected for overload, r.afterRefused stays set until the end of the next Propose call.
	// Rejections during that next call do not keep it set any longer.
	carried, refused := r.afterRefused, false
	for _, p := range drain {
		if r.enqueue(p) {
			r.afterRefused, refused = true, true
		}
	}
	r.afterRefused = refused && !carried
}

// enqueue queues or rejects p, and reports whether it rejected p with ErrOverloaded. If one proposal does not fit into
// the queue, the remaining proposals of that Propose call and all proposals of the next call are rejected too. These
// later proposals were sent before the proposer could learn of the rejection. If they were accepted, a new idempotent
// producer's small second batch could be stored ahead of its rejected first batch. Every retry of the first batch would
// then fail as out of order.
func (r *Replica) enqueue(p *Proposal) (refused bool) {
	size := int64(len(p.Data))
	switch {
	case !r.mayLead() && r.mayAwaitLeader():
		r.awaitingLeader.push(p)
	case !r.mayLead():
		p.Refuse(r.notLeader())
	case r.afterRefused, r.queue.len() > 0 && r.queueBytes+size > r.queueBytesMax():
		r.stats.Overload++
		p.Refuse(ErrOverloaded)
		return true
	default:
		r.queue.push(p)
		r.queueBytes += size
	}
	return false
}

// proposeQueued passes as many queued proposals to Raft as the size limits allow. nowMS is the wall-clock time in
// milliseconds. If out.Full is set, only proposals that may use the log's reserved space are accepted. Once
// out.ProposeMax is reached, the remaining proposals stay queued.
func (r *Replica) proposeQueued(nowMS int64, out *Output) {
	switch {
	case r.queue.len() == 0 || !r.leading() || r.transferring:
	default:
		if out.Full {
			r.failUnreserved()
		}
		for r.stamp(nowMS, out); len(r.stamped) > 0; r.stamp(nowMS, out) {
			r.propose(out)
			if !r.cfg.ProposeSeparately || !r.leading() || r.err != nil {
				break
			}
		}
		out.Later = out.Later || out.limited() && r.queue.len() > 0
	}
}

// stamp passes queued proposals to StateMachine.Stamp and moves them to r.stamped, in order. It stops at the first
// proposal that does not fit, because a small batch that overtook a large batch would leave a gap in a producer's
// sequence numbers. With ProposeSeparately it stops after one proposal.
func (r *Replica) stamp(nowMS int64, out *Output) {
	bytes := int64(0)
	for r.queue.len() > 0 && !out.limited() && r.hasRoom(bytes, int64(len(r.queue.front().Data))) {
		p := r.queue.pop()
		r.queueBytes -= int64(len(p.Data))
		if err := r.sm.Stamp(r.leadTerm, nowMS, p); err != nil {
			switch {
			case err == ErrAgain && p.Waiter != nil && p.Wait != WaitNone:
				p.Index, p.Term = r.applied, r.leadTerm
				r.answerOrAwaitCopies(p)
			case err != ErrParked && err != ErrAgain:
				if v, ok := err.(unconfirmedError); ok {
					r.rejectOnceConfirmed(p, v.error)
				} else {
					p.Refuse(err)
				}
			}
			continue
		}
		bytes += int64(len(p.Data))
		out.Proposed += int64(len(p.Data))
		if p.Trace != nil {
			out.Traces = stages.Append(out.Traces, p.Trace)
		}
		r.stamped = append(r.stamped, p)
		r.props = append(r.props, raftpb.Entry{Data: p.Data})
		if r.cfg.ProposeSeparately || mutant.OneByOne.On() {
			return
		}
	}
}

// hasRoom reports whether a proposal of the given size fits within Config.UncommittedBytesMax. Any entry fits if
// nothing is uncommitted. Raft's own limit is turned off, because Raft would not refund the bytes that a HeadCache
// omits.
func (r *Replica) hasRoom(taken, size int64) bool {
	used := r.uncommitted + taken
	return used == 0 || size == 0 || used+size <= cmp.Or(r.uncommittedMax, r.cfg.UncommittedBytesMax)
}

// LimitUncommitted lowers Config.UncommittedBytesMax until the next call; 0 restores it. The queue gets the room that
// the log does not use, so the lower limit causes no ErrOverloaded.
func (r *Replica) LimitUncommitted(bytes int64) {
	r.uncommittedMax = min(bytes, r.cfg.UncommittedBytesMax)
}

func (r *Replica) queueBytesMax() int64 {
	if r.uncommittedMax == 0 {
		return r.cfg.QueueBytesMax
	}
	return r.cfg.QueueBytesMax + max(0, r.cfg.UncommittedBytesMax-r.uncommitted)
}

// Uncommitted returns the bytes that a running leader has proposed but not applied.
func (r *Replica) Uncommitted() int64 {
	if r.err != nil || r.role.State != Leader {
		return 0
	}
	return r.uncommitted
}

// MessageBytesMax returns the effective value of Config.MessageBytesMax.
func (r *Replica) MessageBytesMax() int64 { return r.cfg.MessageBytesMax }

// propose appends the proposals that StateMachine.Stamp has accepted to the log.
func (r *Replica) propose(out *Output) {
	if r.singleVoter.on {
		r.proposeSingleVoter(out)
	} else {
		r.proposeRaft()
	}
	r.props, r.stamped = shrink.Empty(r.props), shrink.Empty(r.stamped)
}

// proposeRaft passes the proposals that StateMachine.Stamp has accepted to Raft, in one MsgProp. Raft writes each index
// and term into r.props and then copies the entries, so r.props can be reused.
func (r *Replica) proposeRaft() {
	m := raftpb.Message{Type: raftpb.MsgProp, From: uint64(r.cfg.ID), Entries: r.props}
	var dropped error
	r.fail(r.guard(func() error { dropped = r.node.Step(m); return nil }))
	switch {
	case r.err != nil:
		r.refuse(r.err)
	case dropped != nil:
		r.stats.Dropped += uint64(len(r.stamped))
		r.sm.Unstamp(len(r.stamped))
		r.observe()
		if r.role.State == Leader {
			r.refuse(errFull)
		} else {
			r.refuse(r.notLeader())
		}
	default:
		r.bind()
	}
}

func (r *Replica) bind() {
	r.stats.Proposals++
	r.stats.Proposed += uint64(len(r.stamped))
	for i, p := range r.stamped {
		e := &r.props[i]
		r.uncommitted += int64(len(e.Data))
		p.Index, p.Term = idxOf(e), termOf(e)
		switch {
		case p.Waiter == nil:
		case p.Wait == WaitCommit:
			r.committed.push(p)
		case p.Wait == WaitDurable:
			r.durable.push(p)
		}
	}
}

func (r *Replica) refuse(err error) {
	for _, p := range r.stamped {
		p.Refuse(err)
	}
}

func (r *Replica) failQueue(err error) {
	r.queueBytes = 0
	r.queue.failAll(err)
}
