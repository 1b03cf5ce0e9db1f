package coordinator

import (
	"maps"
	"slices"
)

// This file moves the members of a consumer group towards their target assignments. It does so in steps, so that no
// partition ever has two owners.

// updateTargets recomputes the members' target assignments if the group or its subscribed topics have changed.
func (s *Shard) updateTargets(g *group) {
	if v := s.cfg.Version(); g.topics == nil || v != g.version || g.epoch != g.savedEpoch ||
		g.epoch != g.assignedEpoch {
		g.version = v
		topics, hiddenChanged := s.resolveSubscriptions(g)
		if hiddenChanged || !maps.Equal(topics, g.topics) {
			g.bump()
		}
		g.topics = topics
	}
	if g.assignedEpoch == g.epoch {
		return
	}
	g.assignor = g.preferredAssignor()
	assignors[g.assignor](g)
	if forced().has(mutLeftOut) {
		g.leaveOut()
	}
	g.assignedEpoch = g.epoch
}

// subscribedTopics returns the existing topics that the members subscribe to.
func (s *Shard) subscribedTopics(g *group) map[string]TopicInfo {
	topics, _ := s.resolveSubscriptions(g)
	return topics
}

// resolveSubscriptions is like subscribedTopics. It updates the topics that are hidden from each member, and also
// reports whether such a list has changed.
func (s *Shard) resolveSubscriptions(g *group) (out map[string]TopicInfo, hiddenChanged bool) {
	out = map[string]TopicInfo{}
	add := func(name string) {
		if info, ok := s.cfg.Topics(name); ok {
			out[name] = info
		}
	}
	type search struct{ regex, user, alias, host string }
	hiddenFrom := map[search][]string{}
	for _, m := range g.consumers {
		for _, name := range m.names {
			if _, ok := out[name]; !ok {
				add(name)
			}
		}
		key := search{regex: m.regex}
		if m.client.User != "" {
			key.user, key.alias, key.host = m.client.User, m.client.Alias, m.client.Host
		}
		hidden, searched := hiddenFrom[key]
		if m.match != nil && !searched {
			for _, name := range s.cfg.Names() {
				switch {
				case !m.match.MatchString(name):
				case s.cfg.Visible == nil || s.cfg.Visible(m.client, name):
					add(name)
				default:
					hidden = append(hidden, name)
				}
			}
			slices.Sort(hidden)
			hiddenFrom[key] = hidden
		}
		hiddenChanged = hiddenChanged || !slices.Equal(m.hidden, hidden)
		m.hidden = hidden
	}
	return out, hiddenChanged
}

// subscribes reports whether the member subscribes to a topic.
func (m *consumer) subscribes(name string) bool {
	_, ok := slices.BinarySearch(m.names, name)
	_, hidden := slices.BinarySearch(m.hidden, name)
	return ok || !hidden && m.match != nil && m.match.MatchString(name)
}

// reconcile moves the member one step towards its target assignment. The first argument is the set of partitions that
// the client reports as its own, or nil if the request omits that set.
func (m *consumer) reconcile(owned partitionSet, g *group) {
	if len(m.revoking) > 0 && (owned == nil || owned.intersects(m.revoking)) {
		return // the client has not released the revoked partitions yet
	}
	keep, drop := partitionSet{}, partitionSet{}
	for p := range m.held {
		if m.target[p] {
			keep[p] = true
		} else {
			drop[p] = true
		}
	}
	if len(drop) > 0 && (owned == nil || owned.intersects(drop)) {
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

// taken returns the partitions of m's target assignment that other members have not released yet.
func (g *group) taken(m *consumer) partitionSet {
	out := partitionSet{}
	for _, o := range g.consumers {
		if o == m || forced().has(mutEarlyGrant) {
			continue
		}
		for _, has := range []partitionSet{o.held, o.revoking} {
			for p := range has {
				if m.target[p] {
					out[p] = true
				}
			}
		}
	}
	return out
}
