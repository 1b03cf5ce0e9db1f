package replica

import (
	"slices"

	"dyno/engine/ids"
)

// A leader may have been deposed without noticing it yet. Such a leader lacks its successor's entries, so it could
// wrongly reject a valid proposal, and the producer would not retry. A rejection that depends on the contents of the
// log is therefore delayed, like a linearizable read, until a majority has confirmed that this replica still leads. If
// the replica loses leadership first, the proposal fails with ErrNotLeader.

// Unconfirmed wraps an error for StateMachine.Stamp to return. The proposal's waiter receives err only after a majority
// has confirmed that this replica is still the leader.
func Unconfirmed(err error) error { return unconfirmedError{err} }

type unconfirmedError struct{ error }

func (v unconfirmedError) Unwrap() error { return v.error }

// unconfirmedRejection is a rejected proposal whose waiter is notified only after a majority has confirmed the leader.
type unconfirmedRejection struct {
	r   *Replica
	p   *Proposal
	err error
}

// rejectOnceConfirmed rejects p with err after a majority has confirmed, through ReadIndex, that this replica leads.
func (r *Replica) rejectOnceConfirmed(p *Proposal, err error) {
	if p.Waiter == nil || p.Wait == WaitNone {
		return
	}
	d := &unconfirmedRejection{r, p, err}
	r.unconfirmed = append(r.unconfirmed, d)
	r.ReadIndex(d)
}

// ReadReady implements ReadWaiter.
func (d *unconfirmedRejection) ReadReady(_ ids.LogIndex, err error) {
	d.r.unconfirmed = slices.DeleteFunc(d.r.unconfirmed, func(o *unconfirmedRejection) bool { return o == d })
	if err == nil {
		err = d.err
	}
	d.p.Refuse(err)
}

// dropUnconfirmed fails, with ErrNotLeader, the rejected proposals that still wait for a majority to confirm the
// leader.
func (r *Replica) dropUnconfirmed() {
	for _, d := range r.unconfirmed {
		r.CancelRead(d)
		r.awaitingLeader.push(d.p)
	}
	r.unconfirmed = nil
}
