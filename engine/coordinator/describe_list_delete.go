package coordinator

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The group types that ListGroups reports, and the protocol type of groups that consume topics.
const (
	typeClassic  = "classic"
	typeConsumer = "consumer"
	kindConsumer = "consumer"
)

// The member types that ConsumerGroupDescribe reports.
const (
	memberTypeClassic  = 0
	memberTypeConsumer = 1
)

// Describe returns one group's part of a DescribeGroups response. As in Kafka, the protocol and the members'
// subscriptions are included only for a stable group.
func (s *Shard) Describe(name string, version int16) kmsg.DescribeGroupsResponseGroup {
	resp := kmsg.NewDescribeGroupsResponseGroup()
	resp.Group = name
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != nil {
		resp.ErrorCode = CodeOf(s.state)
		return resp
	}
	g := s.groups[name]
	if g == nil || g.usesConsumerProtocol() {
		resp.State = "Dead"
		if version >= 6 {
			why := "group " + name + " does not exist or does not use the classic protocol"
			resp.ErrorCode, resp.ErrorMessage = codeGroupNotFound, errorMessage(why)
		}
		return resp
	}
	resp.State, resp.ProtocolType = g.phase.String(), g.kind
	if g.phase == stable {
		resp.Protocol = g.protocol
	}
	for _, m := range g.byID() {
		r := kmsg.NewDescribeGroupsResponseGroupMember()
		r.MemberID = m.id
		r.InstanceID = m.instance
		r.ClientID = m.client.ID
		r.ClientHost = m.client.Host
		r.MemberAssignment = m.assignment
		if g.phase == stable {
			r.ProtocolMetadata = m.metadata(g.protocol)
		}
		resp.Members = append(resp.Members, r)
	}
	return resp
}

// usesConsumerProtocol reports whether the group's members use the KIP-848 consumer protocol. For an empty group, it
// reports whether the last members did.
func (g *group) usesConsumerProtocol() bool {
	return len(g.consumers) > 0 || g.phase == empty && g.savedEpoch != 0
}

// consumerState returns Kafka's name for the state of a group that uses the consumer protocol.
func (g *group) consumerState() string {
	switch {
	case len(g.consumers) == 0:
		return "Empty"
	case g.assignedEpoch != g.epoch:
		return "Assigning"
	}
	for _, m := range g.consumers {
		if m.away || m.epoch != g.epoch || !maps.Equal(m.held, m.target) {
			return "Reconciling"
		}
	}
	return "Stable"
}

// DescribeConsumers returns one group's part of a ConsumerGroupDescribe response.
func (s *Shard) DescribeConsumers(name string) kmsg.ConsumerGroupDescribeResponseGroup {
	resp := kmsg.NewConsumerGroupDescribeResponseGroup()
	resp.Group = name
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != nil {
		resp.ErrorCode = CodeOf(s.state)
		return resp
	}
	g := s.groups[name]
	if g == nil || !g.usesConsumerProtocol() {
		why := "group " + name + " does not exist or does not use the consumer protocol"
		resp.ErrorCode, resp.ErrorMessage = codeGroupNotFound, errorMessage(why)
		return resp
	}
	resp.State = g.consumerState()
	resp.Epoch = g.epoch
	resp.AssignmentEpoch = g.assignedEpoch
	resp.AssignorName = cmp.Or(g.assignor, assignorDefault)
	for _, m := range g.sorted() {
		r := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		r.MemberID = m.id
		r.InstanceID = m.instance
		r.MemberEpoch = m.clientEpoch()
		r.ClientID = m.client.ID
		r.ClientHost = m.client.Host
		r.SubscribedTopics = m.names
		if rack := m.rack; rack != "" { // copy the rack, because the response is encoded after mu is released
			r.RackID = &rack
		}
		r.SubscribedTopicRegex, r.MemberType = new(m.regex), memberTypeConsumer
		if m.classic != nil {
			r.MemberType = memberTypeClassic
		}
		r.Assignment, r.TargetAssignment = g.namedAssignment(m.held), g.namedAssignment(m.target)
		resp.Members = append(resp.Members, r)
	}
	return resp
}

// namedAssignment converts a set of partitions to an assignment that includes the topic names.
func (g *group) namedAssignment(s partitionSet) kmsg.Assignment {
	out := kmsg.NewAssignment()
	for id, list := range s.byTopic() {
		if name, ok := g.topicName(id); ok {
			t := kmsg.NewAssignmentTopicPartition()
			t.TopicID = id
			t.Topic = name
			t.Partitions = list
			out.TopicPartitions = append(out.TopicPartitions, t)
		}
	}
	slices.SortFunc(out.TopicPartitions, func(a, b kmsg.AssignmentTopicPartition) int {
		return cmp.Compare(a.Topic, b.Topic)
	})
	return out
}

// List returns the groups that have one of the given states and one of the given types. An empty filter matches all
// groups.
func (s *Shard) List(states, types []string) ([]kmsg.ListGroupsResponseGroup, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != nil {
		return nil, s.state
	}
	var out []kmsg.ListGroupsResponseGroup
	for _, g := range s.groups {
		state, kind := g.phase.String(), typeClassic
		if g.usesConsumerProtocol() {
			state, kind = g.consumerState(), typeConsumer
		}
		if !passesFilter(states, state) || !passesFilter(types, kind) {
			continue
		}
		r := kmsg.NewListGroupsResponseGroup()
		r.Group = g.name
		r.ProtocolType = g.kind
		r.GroupState = state
		r.GroupType = kind
		out = append(out, r)
	}
	slices.SortFunc(out, func(a, b kmsg.ListGroupsResponseGroup) int { return cmp.Compare(a.Group, b.Group) })
	return out, nil
}

// passesFilter reports whether a filter is empty or lists the value, ignoring case.
func passesFilter(filter []string, value string) bool {
	return len(filter) == 0 || containsFold(filter, value)
}

// containsFold reports whether list contains name, ignoring case and surrounding spaces.
func containsFold(list []string, name string) bool {
	return slices.ContainsFunc(list, func(s string) bool { return strings.EqualFold(strings.TrimSpace(s), name) })
}

// Delete deletes an empty group and its offsets. It returns a Kafka error code.
func (s *Shard) Delete(ctx context.Context, name string) int16 {
	done := make(chan int16, 1)
	if code := s.delete(name, done); code != codeNone {
		return code
	}
	return s.await(ctx, done)
}

func (s *Shard) delete(name string, done chan<- int16) int16 {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.groups[name]
	switch {
	case s.state != nil:
		return CodeOf(s.state)
	case g == nil:
		return codeGroupNotFound
	case !g.vacant():
		return codeNonEmptyGroup
	}
	defer s.schedule(g)
	clear(g.pending)
	all := map[topicPartition]bool{}
	for p := range g.offsets.all {
		all[p] = true
	}
	for p := range g.unwritten {
		all[p] = true
	}
	for p := range g.staged {
		all[p] = true
	}
	s.drop(g, all, true, done)
	return codeNone
}

// DeleteOffsets answers an OffsetDelete request. It keeps the offsets of any topic that a member subscribes to.
func (s *Shard) DeleteOffsets(ctx context.Context, req *kmsg.OffsetDeleteRequest) *kmsg.OffsetDeleteResponse {
	resp := req.ResponseKind().(*kmsg.OffsetDeleteResponse)
	done := make(chan int16, 1)
	if resp.ErrorCode = s.deleteOffsets(req, resp, done); resp.ErrorCode == codeNone {
		resp.ErrorCode = s.await(ctx, done)
	}
	return resp
}

func (s *Shard) deleteOffsets(req *kmsg.OffsetDeleteRequest, resp *kmsg.OffsetDeleteResponse, done chan<- int16) int16 {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.groups[req.Group]
	switch {
	case s.state != nil:
		return CodeOf(s.state)
	case !validGroup(req.Group):
		return codeInvalidGroup
	case g == nil:
		return codeGroupNotFound
	case !g.vacant() && g.kind != kindConsumer:
		return codeNonEmptyGroup
	}
	reads, all := g.subscribed()
	list := map[topicPartition]bool{}
	for _, t := range req.Topics {
		info, _ := s.cfg.Topics(t.Topic)
		rt := kmsg.NewOffsetDeleteResponseTopic()
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			rp := kmsg.NewOffsetDeleteResponseTopicPartition()
			rp.Partition = p.Partition
			at := topicPartition{t.Topic, p.Partition}
			switch {
			case p.Partition < 0 || int(p.Partition) >= info.Partitions:
				rp.ErrorCode = codeUnknownTopic
			case !g.vacant() && (all || reads[t.Topic]):
				rp.ErrorCode = codeSubscribed
			case g.offsets.get(at) != nil || g.unwritten[at] != nil || g.staged[at] != nil:
				list[at] = true
			}
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	if len(list) == 0 {
		done <- codeNone
		return codeNone
	}
	g.retained = true
	s.drop(g, list, false, done)
	return codeNone
}

// subscribed returns the topics that the members subscribe to. If a subscription is unknown or cannot be decoded, the
// boolean result is true, and the caller must assume that the group subscribes to every topic.
func (g *group) subscribed() (topics map[string]bool, all bool) {
	if len(g.consumers) > 0 && g.topics == nil { // a new coordinator has not resolved the subscriptions yet
		return nil, true
	}
	if g.vacant() {
		return nil, false
	}
	topics = map[string]bool{}
	for name := range g.topics {
		topics[name] = len(g.consumers) > 0
	}
	for _, m := range g.members {
		for _, p := range m.protocols {
			var subscription kmsg.ConsumerMemberMetadata
			if g.kind != kindConsumer || subscription.ReadFrom(p.Metadata) != nil {
				return nil, true
			}
			for _, t := range subscription.Topics {
				topics[t] = true
			}
		}
	}
	return topics, false
}

// Stats holds a shard's gauges, such as its number of groups, and its event counters.
type Stats struct {
	Groups, Members, Offsets int
	Counts
}

// Add adds the counters of another shard to c.
func (c *Counts) Add(o Counts) {
	c.Commits += o.Commits
	c.Rebalances += o.Rebalances
	c.Expired += o.Expired
}

// Add adds the statistics of another shard to s.
func (s *Stats) Add(o Stats) {
	s.Groups += o.Groups
	s.Members += o.Members
	s.Offsets += o.Offsets
	s.Counts.Add(o.Counts)
}

// Stats returns the shard's statistics. It blocks only briefly.
func (s *Shard) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := Stats{Groups: len(s.groups), Counts: s.counts}
	for _, g := range s.groups {
		out.Members += len(g.members) + len(g.consumers)
		out.Offsets += len(g.offsets)
	}
	return out
}
