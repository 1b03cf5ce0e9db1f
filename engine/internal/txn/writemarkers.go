package txn

import (
	"time"

	"dyno/engine/partition"
	"dyno/internal/mutant"
	"dyno/internal/sleep"
)

// The pauses between the attempts to write markers double from markPauseMin to markPauseMax.
const (
	markPauseMin = 10 * time.Millisecond
	markPauseMax = 500 * time.Millisecond
)

// retry repeats an attempt until it succeeds. It returns false if the shard stops first.
func (s *Shard) retry(attempt func() bool) bool {
	for pause := markPauseMin; !attempt(); pause = min(2*pause, markPauseMax) {
		if !sleep.For(s.ctx, pause) {
			return false
		}
	}
	return true
}

// writeMarkers writes the markers of a committed decision. It returns false if the shard stops first.
func (s *Shard) writeMarkers(marker partition.Marker, topics []Partitions) bool {
	left := topics
	mark := func() bool {
		left = s.cfg.Mark(s.ctx, marker, left)
		return len(left) == 0
	}
	return s.retry(func() bool { return s.cfg.Sites.AwaitState(s.ctx, topics) }) && s.retry(mark) &&
		s.retry(func() bool { return s.cfg.Sites.AwaitOffsets(s.ctx, topics) })
}

// startEnding starts the goroutine that writes the markers of a decision. The caller holds s.mu.
func (s *Shard) startEnding(id string, e *entry) {
	e.ended, e.deadline = make(chan struct{}), time.Now()
	saved := e.saved
	marker := *e.Marker
	topics := e.Topics
	s.work.Go(func() {
		if !mutant.EarlyMarkers.On() && s.await(s.ctx, saved) != OK {
			return
		}
		if len(topics) > 0 && !s.writeMarkers(marker, topics) {
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		next := e.State
		next.Topics = nil
		next.Phase = CompleteAbort
		if marker.Commit {
			next.Phase = CompleteCommit
		}
		if !s.Stopped() {
			s.save(id, next)
			close(e.ended)
			e.ended = nil
		}
	})
}
