package coordinator

import (
	"maps"
	"time"
)

// handleDeadlines handles a group's expired session, sync and join deadlines. mu must be held.
func (s *Shard) handleDeadlines(g *group, now time.Time) {
	syncing := g.phase == completing || g.phase == stable && g.waitsForSync()
	absent := syncing && !now.Before(g.syncDeadline)
	if absent {
		g.syncDeadline = now.Add(max(g.rebalanceTimeout(), time.Second))
	}
	var gone []*member
	for _, m := range g.members {
		sessionExpired := !m.waits() && now.Sub(m.lastSeen) >= m.session
		if sessionExpired || absent && !m.hasSynced {
			gone = append(gone, m)
		}
	}
	if len(gone) > 0 {
		s.counts.Expired += uint64(len(gone))
		s.remove(g, now, gone...)
	}
	s.expireConsumers(g, now)
	pending := len(g.pending)
	maps.DeleteFunc(g.pending, func(_ string, until time.Time) bool { return !now.Before(until) })
	if g.phase != joining {
		return
	}
	switch {
	case now.Before(g.joinDeadline):
		if len(g.pending) < pending {
			s.rebalance(g, now) // the rebalance may have been waiting only for the expired member ids
		}
	case g.initial && g.grown && g.delayLeft > 0: // a member joined during the initial delay, so extend the delay
		wait := min(s.cfg.Settings().InitialDelay, g.delayLeft)
		g.joinDeadline = now.Add(wait)
		g.delayLeft -= wait
		g.grown = false
	default:
		s.startGeneration(g, now)
	}
}

// expireConsumers evicts each member that has let its session expire or has not released its partitions in time.
func (s *Shard) expireConsumers(g *group, now time.Time) {
	session := s.cfg.settings(g.name).ConsumerSession
	var gone []*consumer
	for _, m := range g.consumers {
		if now.Sub(m.lastSeen) >= m.sessionOr(session) || !m.deadline.IsZero() && !now.Before(m.deadline) {
			gone = append(gone, m)
		}
	}
	if len(gone) == 0 {
		return
	}
	s.counts.Expired += uint64(len(gone))
	s.evict(g, gone...)
}

// evict removes members that have timed out or that a LeaveGroup request names. It returns a channel that reports when
// the removal is committed.
func (s *Shard) evict(g *group, members ...*consumer) <-chan int16 {
	w := newBatch(s.cfg.NowMS())
	g.removeConsumers(w, members...)
	s.downgrade(g, w)
	return s.persist(g, w)
}

// nextDeadline returns the group's earliest deadline, if it has one.
func (g *group) nextDeadline(session time.Duration) (at time.Time, ok bool) {
	earlier := func(t time.Time) {
		if !ok || t.Before(at) {
			at, ok = t, true
		}
	}
	for _, m := range g.members {
		if !m.waits() {
			earlier(m.lastSeen.Add(m.session))
		}
	}
	for _, m := range g.consumers {
		earlier(m.lastSeen.Add(m.sessionOr(session)))
		if !m.deadline.IsZero() {
			earlier(m.deadline)
		}
	}
	for _, until := range g.pending {
		earlier(until)
	}
	switch g.phase {
	case joining:
		earlier(g.joinDeadline)
	case completing:
		earlier(g.syncDeadline)
	case stable:
		if g.waitsForSync() {
			earlier(g.syncDeadline)
		}
	}
	return at, ok
}
