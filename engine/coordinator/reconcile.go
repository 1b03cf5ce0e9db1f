package coordinator

import (
	"maps"
	"slices"
)

// This file moves the members of a consumer group towards their targets, so that no partition ever has two owners.

// aim gives each member a target where the group, or the topics that it reads, are others than
// before.
func (s *Shard) aim(g *group) {
	if v := s.cfg.Version(); g.topics == nil || v != g.version || g.epoch != g.savedEpoch || g.epoch != g.assignedEpoch {
		g.version = v
		topics := s.reads(g)
		if !maps.Equal(topics, g.topics) {
			g.bump()
		}
		g.topics = topics
	}
	if g.assignedEpoch == g.epoch {
		return
	}
	g.assignor = g.wanted()
	assignors[g.assignor](g)
	if forced().has(mutLeftOut) {
		g.leaveOut()
	}
	g.assignedEpoch = g.epoch
}

// reads finds the topics that members read, of those that there are.
func (s *Shard) reads(g *group) map[string]TopicInfo {
	out := map[string]TopicInfo{}
	add := func(name string) {
		if info, ok := s.cfg.Topics(name); ok {
			out[name] = info
		}
	}
	matched := map[string]bool{}
	for _, m := range g.consumers {
		for _, name := range m.names {
			if _, ok := out[name]; !ok {
				add(name)
			}
		}
		if m.match != nil && !matched[m.regex] {
			matched[m.regex] = true
			for _, name := range s.cfg.Names() {
				if m.match.MatchString(name) {
					add(name)
				}
			}
		}
	}
	return out
}

// subscribes says whether a member reads a topic.
func (m *consumer) subscribes(name string) bool {
	_, ok := slices.BinarySearch(m.names, name)
	return ok || m.match != nil && m.match.MatchString(name)
}

// reconcile takes the member one step towards its target. owned is what its client has; nil where
// that does not say.
func (m *consumer) reconcile(owned shares, g *group) {
	if len(m.revoking) > 0 && (owned == nil || owned.meets(m.revoking)) {
		return // it has not given back yet
	}
	keep, drop := shares{}, shares{}
	for p := range m.held {
		if m.target[p] {
			keep[p] = true
		} else {
			drop[p] = true
		}
	}
	if len(drop) > 0 && (owned == nil || owned.meets(drop)) {
		m.held, m.revoking = keep, drop
		return
	}
	if len(keep) < len(m.target) {
		taken := g.taken(m)
		for p := range m.target {
			if !taken[p] {
				keep[p] = true
			}
		}
	}
	m.held, m.revoking = keep, nil
	if m.epoch != g.assignedEpoch {
		m.previous, m.epoch = m.epoch, g.assignedEpoch
	}
}

// taken is what of m's target others have, or have not given back yet.
func (g *group) taken(m *consumer) shares {
	out := shares{}
	for _, o := range g.consumers {
		if o == m || forced().has(mutEarlyGrant) {
			continue
		}
		for _, has := range []shares{o.held, o.revoking} {
			for p := range has {
				if m.target[p] {
					out[p] = true
				}
			}
		}
	}
	return out
}
