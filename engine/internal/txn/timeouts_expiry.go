package txn

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"dyno/internal/mutant"
	"dyno/internal/problem"
)

const (
	// timeoutInterval is how often the shard looks for transactions that have timed out, and retries a failed load.
	timeoutInterval = time.Second
	// expiryInterval is how often the shard looks for unused transactional ids. appendsMax limits the pending
	// appends of the timeouts and of the expiry.
	expiryInterval = time.Minute
	appendsMax     = 128
)

// run loads the log, and then enforces the timeouts.
func (s *Shard) run() {
	if !s.loadUntilDone() {
		return
	}
	s.work.Go(func() { s.every(expiryInterval, s.expire) })
	s.every(timeoutInterval, s.abortOverdue)
	problem.Clear(s.cfg.Logger, problem.TaskFailing, s.task(endTask))
}

// every calls a function periodically until the shard stops.
func (s *Shard) every(interval time.Duration, do func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			do()
		case <-s.ctx.Done():
			return
		}
	}
}

const endTask = "end the transactions"

// abortOverdue aborts the transactions that have timed out, and fences their producers. It reports a transaction
// that does not end as a problem.
func (s *Shard) abortOverdue() {
	overdue := func(e *entry) bool { return e != nil && e.Phase == Ongoing && time.Now().After(e.deadline) }
	var due []string
	var stuck error
	s.mu.Lock()
	for id, e := range s.open {
		if overdue(e) && !mutant.NoTimeout.On() {
			due = append(due, id)
		}
		if time.Since(e.deadline) > problem.Lasting {
			stuck = fmt.Errorf("the transaction %.100q stays in the state %s; check that its partitions accept writes",
				id, e.Phase)
		}
	}
	s.mu.Unlock()
	problem.Attempt(s.cfg.Logger, problem.TaskFailing, s.task(endTask), stuck)
	for step := range slices.Chunk(due, appendsMax) {
		ctx, cancel := context.WithTimeout(s.ctx, endingWait)
		var aborts sync.WaitGroup
		for _, id := range step {
			aborts.Go(func() {
				s.change(ctx, id, false, func(e *entry) Code { // after a failure, the next round tries again
					if !overdue(e) {
						return OK
					}
					return s.decide(id, e, decision{bump: true, forced: true, previous: new(e.Producer)})
				})
			})
		}
		aborts.Wait()
		cancel()
	}
}

// expire deletes the transactional ids that have been unused for Settings.Expiry.
func (s *Shard) expire() {
	before := s.cfg.PastMS() - s.cfg.Settings().Expiry.Milliseconds()
	s.mu.Lock()
	all := slices.Collect(maps.Keys(s.entries))
	s.mu.Unlock()
	for step := range slices.Chunk(all, appendsMax) {
		var saved chan struct{}
		s.mu.Lock()
		for _, id := range step {
			if e := s.entries[id]; !e.Open() && e.UpdateMS <= before && !s.Stopped() {
				delete(s.entries, id)
				s.cfg.IDMemory.Charge(-idBytes - len(id))
				saved = s.append(id, nil)
			}
		}
		s.mu.Unlock()
		if s.await(s.ctx, saved) != OK {
			return
		}
	}
}
