package partition

import (
	"dyno/engine/ids"
	"dyno/engine/replica"
)

// Append is a request to add one record batch to a partition. The Kafka layer fills in the first group of fields. The
// second group holds the result when Reply is called. Append embeds replica.Proposal, so that producing a batch needs
// only one request object.
//
// Waiter must point to the Append itself, even with WaitNone, because Partition.Stamp uses Waiter to find the Append
// that contains a Raft proposal. Bind sets Waiter.
type Append struct {
	replica.Proposal           // Data is exactly one v2 record batch, checked by ParseBatch
	Batch            BatchInfo // the header that ParseBatch returned for Data
	Reply            Reply     // receives the outcome; nil for acks=0
	OnlyTerm         ids.Term  // if not 0, only the leader of this term may accept the batch
	// VerifiedMS is the start time of the batch's transaction, if the coordinator has confirmed that the partition is
	// part of that transaction. It is 0 otherwise.
	VerifiedMS int64

	Base         ids.Offset // offset of the batch's first record
	LogStart     ids.Offset
	AppendTimeMS int64 // -1 unless the topic uses LogAppendTime
	Err          error // nil if the batch was stored as the Wait field requested

	next *Append // next duplicate waiting for the same original batch; only the partition's worker uses it
}

// Reply receives the outcome of an Append. Appended is called once, by the worker of the Raft group, and must not
// block.
type Reply interface{ Appended(a *Append) }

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
