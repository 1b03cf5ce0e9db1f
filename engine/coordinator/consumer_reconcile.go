package coordinator

import (
	"maps"
	"slices"
	"time"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// This file moves the members of a consumer group towards their target assignments. It does so in steps, so that no
// partition ever has two owners.

// defersAssignment reports whether the group keeps its target assignments for now, so that one assignment covers the
// changes of many members. A member that joins meanwhile has no partitions until a later heartbeat.
func (g *group) defersAssignment() bool {
	return g.large() && g.topics != nil && time.Since(g.assignedAt) < reviewInterval
}

func (g *group) setTopics(topics map[string]TopicInfo) { g.topics, g.topicNames = topics, nil }

// topicName returns the name of a subscribed topic.
func (g *group) topicName(id ids.TopicID) (name string, ok bool) {
	if g.topicNames == nil {
		for name, info := range g.topics {
			put(&g.topicNames, info.ID, name)
		}
	}
	name, ok = g.topicNames[id]
	return name, ok
}

// updateTargets recomputes the members' target assignments if the group or its subscribed topics have changed.
func (s *Shard) updateTargets(g *group) {
	if g.defersAssignment() {
		return
	}
	version := s.cfg.Version()
	topicsStale := g.topics == nil || version != g.version
	groupChanged := g.epoch != g.savedEpoch || g.epoch != g.assignedEpoch
	if topicsStale || groupChanged {
		g.version = version
		topics, hiddenChanged := s.resolveSubscriptions(g)
		if hiddenChanged || !maps.Equal(topics, g.topics) {
			g.bump()
		}
		g.setTopics(topics)
	}
	if g.assignedEpoch == g.epoch {
		return
	}
	g.assignor = g.preferredAssignor()
	assignors[g.assignor](g)
	if mutant.LeftOut.On() {
		g.mutantLeaveOut()
	}
	g.assignedEpoch, g.assignedAt = g.epoch, time.Now()
}

// mutantLeaveOut removes the last partition from every member's target assignment.
func (g *group) mutantLeaveOut() {
	given := partitionSet{}
	for _, m := range g.consumers {
		maps.Copy(given, m.target)
	}
	for _, m := range g.consumers {
		delete(m.target, given.list()[len(given)-1])
	}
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
			key.user = m.client.User
			key.alias = m.client.Alias
			key.host = m.client.Host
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
	if _, named := slices.BinarySearch(m.names, name); named {
		return true
	}
	_, hidden := slices.BinarySearch(m.hidden, name)
	return !hidden && m.match != nil && m.match.MatchString(name)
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
		g.own(m, keep, drop)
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
	g.own(m, keep, nil)
	if m.epoch != g.assignedEpoch {
		m.previous, m.epoch = m.epoch, g.assignedEpoch
	}
}

// taken returns the partitions of m's target assignment that other members have not released yet.
func (g *group) taken(m *consumer) partitionSet {
	if g.owners == nil {
		g.owners = map[partitionID]int32{}
		for _, o := range g.consumers {
			g.countOwner(o, 1)
		}
	}
	out := partitionSet{}
	for p := range m.target {
		others := g.owners[p]
		if m.held[p] || m.revoking[p] {
			others--
		}
		if others > 0 && !mutant.EarlyGrant.On() {
			out[p] = true
		}
	}
	return out
}

// own replaces the partitions that a member holds and revokes. The two sets have no partition in common.
func (g *group) own(m *consumer, held, revoking partitionSet) {
	g.countOwner(m, -1)
	m.held, m.revoking = held, revoking
	g.countOwner(m, 1)
}

// countOwner adds n to the number of owners of each partition of a member, once the taken method has built that index.
func (g *group) countOwner(m *consumer, n int32) {
	if g.owners == nil {
		return
	}
	for _, set := range []partitionSet{m.held, m.revoking} {
		for p := range set {
			g.owners[p] += n
			if g.owners[p] == 0 {
				delete(g.owners, p)
			}
		}
	}
}
