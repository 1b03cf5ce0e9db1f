package coordinator

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A group can change its protocol while it has members, so an application can be redeployed one instance at a time. If
// at least one member uses the consumer protocol, the group is a consumer group, and the coordinator assigns its
// partitions. The classic members of such a group move towards their target assignments through the classic requests:
//
//	Heartbeat  answers REBALANCE_IN_PROGRESS when the member can take a step towards its target
//	JoinGroup  takes that step immediately; the response has the member's epoch as its generation, and no leader
//	SyncGroup  returns the partitions that the member holds
//
// A classic group is upgraded when the first member that uses the consumer protocol joins. The group is downgraded when
// only classic members are left. The behaviour follows the online migration of Kafka 4.1 (KIP-848).

// classicState is the additional state of a member that uses the classic protocol in a KIP-848 consumer group.
type classicState struct {
	SessionMS int64             `json:"session_ms"`
	Protocols []classicProtocol `json:"protocols"` // in order of the member's preference; never empty
}

type classicProtocol struct {
	Name     string `json:"name"`
	Metadata []byte `json:"metadata"`
}

func newClassicState(m *member) *classicState {
	c := &classicState{SessionMS: m.session.Milliseconds()}
	for _, p := range m.protocols {
		c.Protocols = append(c.Protocols, classicProtocol{p.Name, p.Metadata})
	}
	return c
}

// migrates reports whether every node can read the records of a group with members of both protocols.
func (c *Config) migrates() bool { return c.Migrates != nil && c.Migrates() }

// sessionOr returns the member's own session timeout if it uses the classic protocol, and the given timeout otherwise.
func (m *consumer) sessionOr(ofGroup time.Duration) time.Duration {
	if m.classic == nil {
		return ofGroup
	}
	return time.Duration(m.classic.SessionMS) * time.Millisecond
}

// addPartitions adds partitions of a topic to a set, if the topic exists.
func (s *Shard) addPartitions(to partitionSet, topic string, partitions []int32) {
	if info, ok := s.cfg.Topics(topic); ok {
		for _, p := range partitions {
			to[partitionID{info.ID, p}] = true
		}
	}
}

// upgrade switches a non-empty group from the classic protocol to the consumer protocol. Each member keeps its
// partitions and its generation. If upgrade returns an error, the group is unchanged.
func (s *Shard) upgrade(g *group, w *batch, now time.Time) error {
	if !s.cfg.migrates() {
		return errors.New("the group has classic members, and cannot mix protocols until you run dyno cluster upgrade")
	}
	if g.kind != kindConsumer {
		return fmt.Errorf("cannot upgrade the group to the consumer protocol: its members use protocol type %q", g.kind)
	}
	consumers := map[string]*consumer{}
	for id, m := range g.members {
		c, err := s.asConsumer(g, m)
		if err != nil {
			return fmt.Errorf("cannot upgrade member %s to the consumer protocol: %w", id, err)
		}
		consumers[id] = c
	}
	for id, m := range g.members {
		if m.waits() {
			consumers[id].lastSeen = now
		}
		m.answerJoin(joinResult{code: codeRebalancing})
		m.answerSync(syncResult{code: codeRebalancing})
	}
	clear(g.pending)
	rebalancing := g.phase != stable
	g.members = nil
	g.consumers = consumers
	g.phase = empty
	g.planned = nil
	g.stored = nil
	g.epoch = g.generation
	g.savedEpoch = g.generation
	g.assignedEpoch = g.generation
	g.version = s.cfg.Version()
	g.owners = nil
	g.assignor = assignorDefault
	g.setTopics(s.subscribedTopics(g))
	if rebalancing || !g.holdsAll(g.topics) {
		g.bump()
	}
	g.assignedAt = time.Time{}
	g.ahead = true // The log has no records for the converted members yet.
	w.add(groupKey(g.name), nil)
	return nil
}

// asConsumer converts a member of a classic group into a member of a consumer group.
func (s *Shard) asConsumer(g *group, m *member) (*consumer, error) {
	var subscription kmsg.ConsumerMemberMetadata
	metadata := m.metadata(g.protocol)
	if metadata == nil { // The group's first generation has not begun.
		metadata = m.protocols[0].Metadata
	}
	if err := subscription.ReadFrom(metadata); err != nil {
		return nil, fmt.Errorf("decode subscription: %w", err)
	}
	var assignment kmsg.ConsumerMemberAssignment
	if len(m.assignment) > 0 {
		if err := assignment.ReadFrom(m.assignment); err != nil {
			return nil, fmt.Errorf("decode assignment: %w", err)
		}
	}
	if len(assignment.UserData) > 0 {
		return nil, errors.New("the member's assignor keeps state in the assignment, which the coordinator would lose")
	}
	c := &consumer{
		id: m.id, instance: m.instance, client: m.client, rebalance: m.rebalance, classic: newClassicState(m),
		names: slices.Compact(slices.Sorted(slices.Values(subscription.Topics))),
		rack:  *cmp.Or(subscription.Rack, new("")),
		epoch: g.generation, previous: g.generation, held: partitionSet{}, lastSeen: m.lastSeen,
	}
	c.namesBytes = namesSize(c.names)
	for _, t := range assignment.Topics {
		s.addPartitions(c.held, t.Topic, t.Partitions)
	}
	c.target, c.revoking = maps.Clone(c.held), partitionSet{}
	// With cooperative rebalancing, a member keeps reading the partitions that it owns until it rejoins.
	for _, t := range subscription.OwnedPartitions {
		s.addPartitions(c.revoking, t.Topic, t.Partitions)
	}
	maps.DeleteFunc(c.revoking, func(p partitionID, _ bool) bool { return c.held[p] })
	return c, nil
}

// onlyClassic reports whether g.consumers is not empty and all of its members use the classic protocol.
func (g *group) onlyClassic() bool {
	for _, m := range g.consumers {
		if m.classic == nil {
			return false
		}
	}
	return len(g.consumers) > 0
}

// downgrade switches a group from the consumer protocol to the classic protocol if only classic members are left, and
// adds the resulting records to w. The members then rebalance, because a classic group needs a leader that watches for
// topic changes. The stored group record names no leader, which tells a later coordinator to rebalance as well.
func (s *Shard) downgrade(g *group, w *batch) {
	if !g.onlyClassic() {
		return
	}
	now := time.Now()
	g.setTopics(s.subscribedTopics(g))
	g.generation = g.savedEpoch
	for id, c := range g.consumers {
		// Include the revoked partitions, because the group may be upgraded again before the member releases them.
		owned := partitionSet{}
		maps.Copy(owned, c.held)
		maps.Copy(owned, c.revoking)
		m := &member{
			id: id, instance: c.instance, client: c.client, session: c.sessionOr(0), rebalance: c.rebalance,
			assignment: g.classicAssignment(c, owned), lastSeen: now, hasSynced: true,
		}
		for _, p := range c.classic.Protocols {
			m.protocols = append(m.protocols, kmsg.JoinGroupRequestProtocol{Name: p.Name, Metadata: p.Metadata})
		}
		put(&g.members, id, m)
		g.generation = max(g.generation, c.epoch)
		put(&g.dropped, id, true)
	}
	for id := range g.dropped {
		w.add(consumerKey(g.name, id), nil)
	}
	g.consumers, g.owners = nil, nil
	g.epoch = 0
	g.savedEpoch = 0
	g.assignedEpoch = 0
	g.topics = nil
	g.ahead = false
	g.phase = stable
	g.protocol = g.selectProtocol()
	g.leader = ""
	g.stored = g.record(w.nowMS)
	w.add(epochKey(g.name), nil)
	w.add(groupKey(g.name), g.stored)
	s.rebalance(g, now)
}

// classicAssignment encodes an assignment for a classic member, in the same format version as its subscription.
func (g *group) classicAssignment(m *consumer, assigned partitionSet) []byte {
	const newestVersion = 3
	var a kmsg.ConsumerMemberAssignment
	if metadata := m.classic.Protocols[0].Metadata; len(metadata) >= 2 {
		a.Version = min(int16(binary.BigEndian.Uint16(metadata)), newestVersion)
	}
	for _, t := range g.namedAssignment(assigned).TopicPartitions {
		a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	return a.AppendTo(nil)
}

// joinConsumers answers a classic JoinGroup request for a group that uses the consumer protocol. The member argument is
// built from the request.
func (s *Shard) joinConsumers(g *group, req *kmsg.JoinGroupRequest, incoming *member, membersMax int) *joinResult {
	var subscription kmsg.ConsumerMemberMetadata
	refuse := func(code int16) *joinResult { return &joinResult{code: code, id: req.MemberID} }
	switch {
	case !s.cfg.migrates() || req.ProtocolType != kindConsumer || !g.sharesProtocol(req.Protocols):
		return refuse(codeInconsistentProtocol)
	case req.MemberID == "" && req.InstanceID == nil && req.Version >= 4:
		return &joinResult{code: codeMemberIDRequired, id: s.cfg.NewID()}
	case req.MemberID != "" && req.InstanceID != nil:
		if _, code := g.findConsumer(req.MemberID, req.InstanceID); code != codeNone {
			return refuse(code)
		}
	}
	if subscription.ReadFrom(req.Protocols[0].Metadata) != nil {
		return refuse(codeInconsistentProtocol)
	}
	growth := consumerBytes + incoming.size()
	known := cmp.Or(g.consumers[req.MemberID], g.staticConsumer(req.InstanceID))
	if known != nil {
		growth = newClassicState(incoming).size() - known.classic.size()
	}
	if !s.reserve(g, growth, known != nil) {
		return refuse(codeGroupFull)
	}
	w := newBatch(s.cfg.NowMS())
	m, code := s.classicJoiner(g, w, incoming, membersMax)
	if code != codeNone {
		return refuse(code)
	}
	m.classic = newClassicState(incoming)
	m.client = incoming.client
	m.lastSeen = incoming.lastSeen
	m.away = false
	changed := m.subscribe(&kmsg.ConsumerGroupHeartbeatRequest{
		RebalanceTimeoutMillis: int32(incoming.rebalance.Milliseconds()), RackID: subscription.Rack,
		SubscribedTopicNames: append([]string{}, subscription.Topics...), SubscribedTopicRegex: new(""),
	})
	if changed {
		g.bump()
	}
	// A static member may have restarted with the classic protocol. If only classic members are left as a result, the
	// group must be downgraded to that protocol.
	downgrades := incoming.instance != nil && g.onlyClassic()
	if !changed || !downgrades {
		owned := partitionSet{}
		for _, t := range subscription.OwnedPartitions {
			s.addPartitions(owned, t.Topic, t.Partitions)
		}
		s.updateTargets(g)
		m.reconcile(owned, g)
	}
	m.deadline = incoming.lastSeen.Add(m.rebalance) // The member must send SyncGroup by then.
	w.add(consumerKey(g.name, m.id), m.record())
	a := &joinResult{id: m.id, generation: m.epoch, kind: kindConsumer, protocol: req.Protocols[0].Name}
	if downgrades {
		s.downgrade(g, w)
	}
	a.committed = s.persist(g, w)
	return a
}

// classicJoiner returns the member that sent a classic JoinGroup request, and adds it to the group if it is new.
func (s *Shard) classicJoiner(g *group, w *batch, incoming *member, membersMax int) (*consumer, int16) {
	if m := g.consumers[incoming.id]; m != nil {
		return m, codeNone
	}
	m := &consumer{id: incoming.id, instance: incoming.instance}
	if m.id == "" {
		m.id = s.cfg.NewID()
	}
	if old := g.staticConsumer(m.instance); old != nil {
		g.rename(w, old, m.id)
		return old, codeNone
	}
	if len(g.consumers) >= membersMax {
		return nil, codeGroupFull
	}
	g.add(m)
	return m, codeNone
}

// classicConsumer finds the sender of a Heartbeat or SyncGroup request in a consumer group.
func (g *group) classicConsumer(id string, instance *string, generation int32) (*consumer, int16) {
	m, code := g.findConsumer(id, instance)
	switch {
	case code != codeNone:
		return nil, code
	case m.classic == nil:
		return nil, codeUnknownMember
	case generation != m.epoch:
		return nil, codeIllegalGeneration
	}
	m.lastSeen = time.Now()
	return m, codeNone
}

// askToJoin returns the error code that tells a classic member to send JoinGroup. The member must do so within its
// rebalance timeout.
func (m *consumer) askToJoin() int16 {
	if m.deadline.IsZero() {
		m.deadline = m.lastSeen.Add(m.rebalance)
	}
	return codeRebalancing
}

// syncConsumers answers a classic SyncGroup request for a group that uses the consumer protocol.
func (s *Shard) syncConsumers(g *group, req *kmsg.SyncGroupRequest) *syncResult {
	defer s.schedule(g)
	m, code := g.classicConsumer(req.MemberID, req.InstanceID, req.Generation)
	if code != codeNone {
		return &syncResult{code: code}
	}
	protocol := m.classic.Protocols[0].Name
	otherType := req.ProtocolType != nil && *req.ProtocolType != kindConsumer
	otherProtocol := req.Protocol != nil && *req.Protocol != protocol
	if otherType || otherProtocol {
		return &syncResult{code: codeInconsistentProtocol}
	}
	outdated := m.epoch < g.epoch && (m.epoch < g.assignedEpoch || !g.defersAssignment())
	if g.topics == nil || outdated && len(m.revoking) == 0 { // A new coordinator may not know the topics yet.
		return &syncResult{code: m.askToJoin()}
	}
	m.deadline = time.Time{}
	a := &syncResult{kind: kindConsumer, protocol: protocol, assignment: g.classicAssignment(m, m.held)}
	a.committed = s.persist(g, newBatch(s.cfg.NowMS()))
	return a
}

// heartbeatConsumers answers a classic Heartbeat request for a group that uses the consumer protocol.
func (s *Shard) heartbeatConsumers(g *group, req *kmsg.HeartbeatRequest) int16 {
	defer s.schedule(g)
	m, code := g.classicConsumer(req.MemberID, req.InstanceID, req.Generation)
	if code != codeNone {
		return code
	}
	s.updateTargets(g) // A subscribed topic may have changed.
	if m.epoch < g.assignedEpoch || len(m.revoking) > 0 {
		return m.askToJoin()
	}
	if !m.target.subsetOf(m.held) && len(g.taken(m)) == 0 { // the partitions that the member lacks have been released
		return m.askToJoin()
	}
	return codeNone
}
