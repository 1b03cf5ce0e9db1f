package hosting

import (
	"sync"
	"time"
)

const (
	// producerPauseMax keeps five pipelined requests within the default request timeout of a client, which is 30 s.
	producerPauseMax = 4 * time.Second
	// throttleCredit is the unused time that a Throttle saves up, so that producers below its rate do not pause.
	throttleCredit = 500 * time.Millisecond
	// throttleLife is how long a rate applies unless it is set again, because its setter may be blocked.
	throttleLife = 30 * time.Second
)

// Throttle limits the bytes that some partitions accept together. It is safe for concurrent use.
type Throttle struct {
	mu             sync.Mutex
	bytesPerSecond float64
	until          time.Time     // when the rate ends
	paid           time.Time     // when the batches so far are paid for
	paused         time.Duration // see Paused
}

// SetRate sets a positive rate for a limited time.
func (t *Throttle) SetRate(bytesPerSecond float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bytesPerSecond, t.until = bytesPerSecond, time.Now().Add(throttleLife)
}

// Paused returns for how long the throttle has paused any producer.
func (t *Throttle) Paused() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.paused
}

// charge counts a batch, and returns how long its producer must pause.
func (t *Throttle) charge(bytes int) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if now.After(t.until) {
		return 0
	}
	before := max(t.paid.Sub(now), -throttleCredit)
	owed := before.Seconds() + float64(bytes)/t.bytesPerSecond
	debt := time.Duration(min(owed, producerPauseMax.Seconds()) * float64(time.Second))
	t.paid = now.Add(debt)
	pause := max(debt, 0)
	t.paused += pause - max(before, 0)
	return pause
}

// SetThrottle subjects the partition's producers to a throttle, or to none if t is nil.
func (r *Replica) SetThrottle(t *Throttle) { r.throttle.Store(t) }

// ProducerPause counts a batch against the partition's throttle, and returns how long its producer must pause. It is
// safe for concurrent use.
func (r *Replica) ProducerPause(bytes int) time.Duration {
	if t := r.throttle.Load(); t != nil {
		return t.charge(bytes)
	}
	return 0
}
