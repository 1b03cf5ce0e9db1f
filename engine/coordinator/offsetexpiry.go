package coordinator

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// expiryStep is how many groups the shard checks before it releases its mutex and waits for their deletions.
const expiryStep = 64

// expire deletes the offsets that have outlived the retention time, and the offsets of deleted topics. A group with
// members keeps the offsets of its subscribed topics. In an empty group, retention starts when the last member left. An
// offset that was committed with its own retention time expires after that time instead. Source: Kafka's
// OffsetExpirationCondition.
func (s *Shard) expire() (failed error) {
	nowMS, sure := s.cfg.PastMS()
	if !sure {
		return nil
	}
	s.mu.Lock()
	all := slices.Collect(maps.Values(s.groups))
	s.mu.Unlock()
	current := s.knowsTopics(s.ctx, func() bool {
		return slices.ContainsFunc(all, func(g *group) bool { return s.missesTopic(g, nil, true) })
	})
	keepMS := s.cfg.Settings().Retention.Milliseconds()
	done := make(chan int16, expiryStep)
	for step := range slices.Chunk(all, expiryStep) {
		s.mu.Lock()
		for _, g := range step {
			if s.groups[g.name] == g {
				s.drop(g, s.expired(g, nowMS, keepMS, current), true, done)
			} else {
				done <- codeNone
			}
		}
		s.mu.Unlock()
		for range step {
			code := s.await(s.ctx, done)
			if s.ctx.Err() != nil {
				return ErrLost
			}
			if code != codeNone {
				failed = fmt.Errorf("append the tombstones of expired offsets: Kafka error %d", code)
			}
		}
	}
	return failed
}

// expired returns the partitions whose offsets have expired. The last argument is the result of knowsTopics.
func (s *Shard) expired(g *group, nowMS, keepMS int64, current bool) (old map[topicPartition]bool) {
	reads, all := g.subscribed()
	for p, o := range g.offsets.all {
		if g.unwritten[p] != nil || len(g.staged[p])+g.staging > 0 {
			continue
		}
		since := o.committedMS
		if g.vacant() && g.kind != "" {
			since = max(since, g.sinceMS)
		}
		deleted := current && s.offsetAt(g, p, true) == nil
		outlived := !all && !reads[p.topic] && nowMS >= cmp.Or(o.expireMS, since+keepMS)
		if deleted || outlived {
			put(&old, p, true)
		}
	}
	return old
}

// drop deletes the listed offsets. If orGroup is true, it also deletes the group if no offsets and no members are left.
// An offset of an open transaction is deleted too, so it does not appear when that transaction commits. Unless the
// shard stops, drop sends one result to the given channel, which must have room for it.
//
// The tombstones take several batches if necessary, because a group can have more offsets than one batch can hold.
func (s *Shard) drop(g *group, list map[topicPartition]bool, orGroup bool, done chan<- int16) {
	last := orGroup && g.vacant() && len(list) >= len(g.offsets)
	for p := range g.unwritten {
		last = last && list[p]
	}
	pending, code := 1, int16(codeNone)
	finish := func(err error) {
		pending, code = pending-1, cmp.Or(code, CodeOf(err))
		if pending == 0 {
			done <- code
		}
	}
	defer finish(nil)
	tombstone := new(offset)
	for left := slices.Collect(maps.Keys(list)); len(left) > 0; {
		w, part := newBatch(s.cfg.NowMS()), map[topicPartition]*offset{}
		for ; len(left) > 0 && len(w.b) < compactBatch; left = left[1:] {
			w.add(offsetKey(g.name, left[0]), nil)
			part[left[0]] = tombstone
		}
		pending++
		if err := s.appendOffsets(g, w, part, finish); err != nil {
			finish(err)
			return
		}
	}
	if last {
		pending++
		s.dropRecords(g, finish)
	}
}

// dropRecords deletes the records of a group without members, apart from its offsets. It passes the result to the
// callback, with mu held.
func (s *Shard) dropRecords(g *group, done func(error)) {
	g.retained = false
	if g.stored == nil && g.savedEpoch == 0 {
		s.prune(g)
		done(nil)
		return
	}
	w := newBatch(s.cfg.NowMS())
	w.add(groupKey(g.name), nil)
	w.add(epochKey(g.name), nil)
	err := s.appendWithDropped(g, w, func(err error) {
		if err == nil && g.vacant() && len(g.offsets)+len(g.unwritten) == 0 {
			g.stored = nil
			g.savedEpoch = 0
			g.assignedEpoch = 0
			g.epoch = 0
		}
		s.schedule(g)
		done(err)
	})
	if err != nil {
		done(err)
	}
}
