package metadata

import (
	"context"
	"fmt"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// Result describes the effect of a metadata record that has been applied.
type Result struct {
	Index         ids.LogIndex   // the effect is visible in any State that has applied this index
	FirstProducer ids.ProducerID // for AllocateProducerIDs: the first id of the block
}

// Pending tracks a metadata record until it is applied or fails. It implements replica.Waiter for the Raft proposal
// that it embeds.
type Pending struct {
	replica.Proposal          // the caller submits this proposal to the Raft group exactly once
	OnlyTerm         ids.Term // if not 0, only the leader of this term accepts the record

	id     RequestID
	state  *State
	done   chan struct{} // Pending.Proposed closes it after setting result and err
	result Result
	err    error

	admitted bool // room in the budget is reserved for the record
}

// Prepare validates and encodes a record for proposing. atMS is the wall clock time in milliseconds. Any goroutine may
// call it. To retry after an unknown outcome, use the same id and record.
//
// It fails with ErrInvalidTopic, ErrInvalidCount, ErrInvalidReplicas, ErrInvalidConfig, ErrInvalidRecord or
// ErrTooLarge.
func (s *State) Prepare(id RequestID, atMS int64, r Record) (*Pending, error) {
	if err := validate(r); err != nil {
		return nil, err
	}
	b, err := Encode(id, atMS, r)
	if err != nil {
		return nil, err
	}
	return s.pending(id, b), nil
}

// PrepareEncoded is like Prepare for a record that another node has encoded. It retains b. It fails with
// ErrInvalidRecord if b cannot be decoded.
func (s *State) PrepareEncoded(b []byte) (*Pending, error) {
	id, _, _, err := Decode(b)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidRecord, err)
	}
	return s.pending(id, b), nil
}

func (s *State) pending(id RequestID, b []byte) *Pending {
	p := &Pending{id: id, state: s, done: make(chan struct{})}
	p.Proposal = replica.Proposal{Data: b, Wait: replica.WaitCommit, Waiter: p}
	return p
}

// Proposed implements replica.Waiter. It is called once, on the group's worker goroutine.
func (p *Pending) Proposed(q *replica.Proposal, err error) {
	if p.admitted {
		p.state.budget.release(p.id)
	}
	p.result, p.err = p.outcome(err)
	p.result.Index = q.Index
	close(p.done)
}

func (p *Pending) outcome(err error) (Result, error) {
	if err != nil {
		return Result{}, err
	}
	m, ok := p.state.recall(p.id)
	if !ok {
		return Result{}, fmt.Errorf("%w: request %s", ErrForgotten, p.id)
	}
	if err := m.Code.Err(); err != nil && m.detail != "" {
		return Result{}, fmt.Errorf("%w: %s", err, m.detail)
	} else if err != nil {
		return Result{}, err
	}
	return Result{FirstProducer: m.First}, nil
}

// Done returns a channel that is closed once the outcome is known.
func (p *Pending) Done() <-chan struct{} { return p.done }

// Wait blocks until the record is applied and returns its result. If ctx is done first, the outcome is unknown. Other
// errors come from Apply (see errors.go) or from the Raft group.
func (p *Pending) Wait(ctx context.Context) (Result, error) {
	select {
	case <-p.done:
		return p.result, p.err
	case <-ctx.Done():
		return Result{}, fmt.Errorf("stopped waiting for metadata request %s: %w", p.id, context.Cause(ctx))
	}
}
