package partition

import (
	"fmt"
	"maps"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/mutant"
)

// Lead implements replica.StateMachine.
func (p *Partition) Lead(term ids.Term) {
	p.rollback()
	p.leading, p.term = true, term
	p.mu.Lock()
	defer p.mu.Unlock()
	p.visibility.inherited = p.index.end
}

// Follow implements replica.StateMachine. It also wakes the waiting readers, which must switch to the new leader.
func (p *Partition) Follow() {
	p.leading = false
	p.rollback()
	p.mu.Lock()
	p.visibility.inherited = notLeading
	p.mu.Unlock()
	p.watch.wake()
}

// rollback drops all Raft proposals that have been assigned offsets but are not yet applied.
func (p *Partition) rollback() {
	if mutant.KeepProducers.On() {
		kept := maps.Clone(p.pending.last)
		defer func() { p.pending.last = kept }()
	}
	for p.pending.len() > 0 {
		s := p.pending.popFront()
		p.pending.completeParked(&s, replica.ErrNotLeader)
	}
	p.chargeBudget()
	p.setNext(p.index.end)
}

// Restore implements replica.StateMachine. It resets the partition to the end of the cold tier. The state argument is
// the result of State on another replica. The high watermark never decreases. Errors: ErrCheckpoint, ErrDamaged.
func (p *Partition) Restore(state []byte) error {
	if mutant.EmptyRestore.On() {
		state = nil
	}
	fresh, err := New(Config{Cold: p.cold, State: state, ProducersMax: p.producers.max,
		ProducerExpiryMS: p.firstExpiryMS})
	if err != nil {
		return err
	}
	p.applying.Lock()
	defer p.applying.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if fresh.applied < p.applied || fresh.index.end < p.index.end {
		return fmt.Errorf("%w: snapshot (index %d, offset %d) is older than the applied state (index %d, offset %d)",
			ErrDamaged, fresh.applied, fresh.index.end, p.applied, p.index.end)
	}
	p.producers = fresh.producers
	p.index = fresh.index
	p.epochs = fresh.epochs
	p.producers.onForget = p.refused.expire
	p.chargeBudget()
	p.applied = fresh.applied
	p.seen = fresh.seen
	p.start = fresh.start
	p.moved = fresh.moved
	p.extension, p.transactional = fresh.extension, fresh.transactional
	p.visibility.end = p.index.end
	p.visibility.held = nil
	p.visibility.size = 0
	p.setNext(p.index.end)
	p.watch.wake()
	return nil
}

// Applied implements replica.StateMachine. Only the worker may call it.
func (p *Partition) Applied() ids.LogIndex { return p.applied }

// setStart advances the log start offset. The caller holds p.mu.
func (p *Partition) setStart(start ids.Offset) {
	if start > p.start {
		p.start = start
		p.epochs.cut(start)
		p.index.cut(start)
		p.aborted.cut(start)
	}
}
