package txn

import (
	"context"
	"time"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
)

// aheadMax is how far the times of a transactional id may be ahead of the clock. Markers with times in the future keep
// retention from deleting their partitions' records.
const aheadMax = 10 * time.Minute

// Init gives a producer a new epoch, which fences all earlier producers of the transactional id. It first aborts an
// open transaction. A producer that has had an epoch passes it as current (KIP-360). Such a producer is refused if
// another producer has taken over the id.
func (s *Shard) Init(ctx context.Context, id string, timeoutMS int32, current *Producer) (p Producer, code Code) {
	if timeoutMS <= 0 || time.Duration(timeoutMS)*time.Millisecond > s.cfg.Settings().TimeoutMax {
		return p, InvalidTimeout
	}
	code = s.change(ctx, id, true, func(e *entry) Code {
		next := State{TimeoutMS: timeoutMS, Phase: Empty, StartMS: -1, Previous: current}
		switch {
		case e == nil:
			if !s.cfg.IDMemory.Admits(idBytes+len(id), coordinator.Create) {
				return NoMemory
			}
		case current != nil && *current != e.Producer && !e.wasPrevious(*current):
			return Fenced
		case e.ending():
			return Concurrent
		case e.Phase == Ongoing:
			if code := s.decide(id, e, decision{bump: true, forced: true, previous: current}); code != OK {
				return code
			}
			return Concurrent
		case current != nil && *current != e.Producer && e.Phase == Empty: // a retry, because the response was lost
			p = e.Producer
			return OK
		case e.UpdateMS-s.cfg.NowMS() > aheadMax.Milliseconds():
			// A wrong clock has put the id's times into the future. Only a new producer id can have earlier times.
			e = nil
		default:
			next.Producer, next.UpdateMS = Producer{e.Producer.ID, e.Producer.Epoch + 1}, e.UpdateMS
		}
		if (e == nil || e.Producer.exhausted()) && !s.takeProducer(&next.Producer) {
			return needsProducerID
		}
		p = next.Producer
		s.save(id, next)
		return OK
	})
	return p, code
}

// takeProducer assigns the spare producer id to p. It returns false if there is none. The caller holds s.mu.
func (s *Shard) takeProducer(p *Producer) bool {
	if s.spare == ids.NoProducer {
		return false
	}
	*p, s.spare = Producer{s.spare, firstEpoch}, ids.NoProducer
	return true
}
