package coordinator

import (
	"time"
)

// replace replaces a static member with its restarted instance (KIP-345). A stable group does not rebalance if the
// subscription is unchanged.
func (s *Shard) replace(g *group, old, m *member, answer chan joinResult, now time.Time, skips bool) *joinResult {
	old.answerJoin(joinResult{code: codeFencedInstance})
	old.answerSync(syncResult{code: codeFencedInstance})
	delete(g.members, old.id)
	g.members[m.id], g.instances[*m.instance] = m, m.id
	led := g.leader == old.id
	if led {
		g.leader = m.id
	}
	before := &member{protocols: old.protocols}
	m.assignment, m.hasSynced = old.assignment, true
	if g.phase != stable || g.selectProtocol() != g.protocol ||
		!sameSubscription(g.kind, before.metadata(g.protocol), m.metadata(g.protocol)) {
		m.joining, m.hasSynced = answer, false
		s.rebalance(g, now)
		return nil
	}
	a := g.joinResult(m)
	switch {
	case led && skips:
		a.skip = true
	case led: // Do not tell an older client that it is the leader, or it would reassign the partitions (KIP-814).
		a.leader, a.members = old.id, nil
	}
	if err := s.store(g, func(err error) { a.code = CodeOf(err); answer <- a }); err != nil {
		a.code = CodeOf(err)
		return &a
	}
	return nil
}

// staticConsumer returns the static member with the given instance id, or nil if there is none.
func (g *group) staticConsumer(instance *string) *consumer {
	if instance == nil {
		return nil
	}
	if id, ok := g.instances[*instance]; ok {
		return g.consumers[id]
	}
	return nil
}

func (g *group) setInstance(m *consumer, instance *string) {
	if m.instance != nil && g.instances[*m.instance] == m.id {
		delete(g.instances, *m.instance)
	}
	m.instance = instance
	if instance != nil {
		put(&g.instances, *instance, m.id)
	}
}
