package partition

import "dyno/engine/replica"

// Bind sets a.Waiter to the Append itself, as Partition.Stamp requires, and returns the Raft proposal to pass to the
// replica. It does not block or allocate.
func (a *Append) Bind() *replica.Proposal {
	a.Waiter = a
	return &a.Proposal
}

// Proposed implements replica.Waiter. It stores err and calls a.Reply, if there is one. Stamp has already set Base and
// LogStart.
func (a *Append) Proposed(_ *replica.Proposal, err error) {
	a.Err = err
	if a.Reply != nil {
		a.Reply.Appended(a)
	}
}
