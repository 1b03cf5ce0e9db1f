package coordinator

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// This file implements the consumer protocol (KIP-848). The coordinator assigns the partitions, and each member
// converges on its assignment independently, one step per heartbeat:
//
//	epoch     The group's epoch, which grows when a member joins, leaves or changes its subscription.
//	target    The partitions that a member should own in that epoch (assignors.go).
//	revoking  The partitions that the member must release first. Until then, it stays in its old epoch.
//	held      The partitions that the member may read. A partition is added once no other member owns it.
//
// The behaviour follows GroupMetadataManager.consumerGroupHeartbeat and CurrentAssignmentBuilder of Kafka 4.1. Such a
// group may also have classic members; see protocolmigration.go.

// consumer is a member of a group that uses the consumer protocol.
type consumer struct {
	id         string
	instance   *string // instance id of a static member, or nil
	rack       string
	client     Client
	names      []string // subscribed topic names, sorted
	namesBytes int      // the result of namesSize
	regex      string   // regular expression for the subscribed topics, or empty
	match      *regexp.Regexp
	hidden     []string      // sorted names of the topics that match the regex, but that the client may not describe
	assignor   string        // name of the requested assignor; empty if the member has no preference
	rebalance  time.Duration // rebalance timeout: the time allowed for releasing partitions
	classic    *classicState // nil unless the member uses the classic protocol

	epoch, previous int32
	away            bool // the member is static and has left, but may return until its session expires
	held, revoking  partitionSet
	target          partitionSet
	heldSent        bool // whether this coordinator has sent the member's current partitions to the client

	lastSeen time.Time
	// deadline is the time by which the member must release its revoked partitions. For a member that uses the classic
	// protocol, it is the time by which the next request must arrive. It is zero if there is no deadline.
	deadline time.Time
}

// partitionID identifies a partition by topic id. partitionSet is a set of partitions. The sets consumer.held and
// consumer.revoking are never modified in place, only replaced by group.own.
type (
	partitionID struct {
		topic     ids.TopicID
		partition int32
	}
	partitionSet map[partitionID]bool
)

// intersects reports whether s and o have a partition in common.
func (s partitionSet) intersects(o partitionSet) bool {
	for p := range s {
		if o[p] {
			return true
		}
	}
	return false
}

// subsetOf reports whether o contains every partition of s.
func (s partitionSet) subsetOf(o partitionSet) bool {
	for p := range s {
		if !o[p] {
			return false
		}
	}
	return true
}

// Member epochs with a special meaning in a request. Source: Kafka's ConsumerGroupHeartbeatRequest.
const (
	epochJoin  = 0
	epochLeave = -1
	epochAway  = -2
)

// heartbeat is a ConsumerGroupHeartbeat request that is being handled.
type heartbeat struct {
	*kmsg.ConsumerGroupHeartbeatRequest
	client Client
	now    time.Time
	owned  partitionSet // the partitions that the client owns; nil if the request omits them
	resp   *kmsg.ConsumerGroupHeartbeatResponse

	regexErr error // error in the subscription's regex; reported only if the member is known and not fenced
}

func (b *heartbeat) refuse(code int16, why string) {
	b.resp.ErrorCode, b.resp.ErrorMessage = code, errorMessage(why)
}

// ConsumerHeartbeat answers a ConsumerGroupHeartbeat request. It waits until the resulting changes are committed.
func (s *Shard) ConsumerHeartbeat(ctx context.Context, req *kmsg.ConsumerGroupHeartbeatRequest,
	c Client) *kmsg.ConsumerGroupHeartbeatResponse {
	b := &heartbeat{ConsumerGroupHeartbeatRequest: req, client: c, now: time.Now(),
		resp: req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)}
	b.resp.MemberID = &req.MemberID
	if req.Topics != nil {
		b.owned = partitionSet{}
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				b.owned[partitionID{t.TopicID, p}] = true
			}
		}
	}
	if code, why := b.check(); code != codeNone {
		b.refuse(code, why)
	} else if code := s.await(ctx, s.applyHeartbeat(b)); code != codeNone {
		b.resp.ErrorCode, b.resp.Assignment = code, nil
		s.mu.Lock()
		defer s.mu.Unlock()
		if g := s.consumerGroup(req.Group); g != nil && g.consumers[*b.resp.MemberID] != nil {
			g.consumers[*b.resp.MemberID].heldSent = false
		}
	}
	return b.resp
}

// check rejects a request that is invalid regardless of the group's state. It returns the error code and message.
func (b *heartbeat) check() (code int16, why string) {
	blank := func(s *string) bool { return s != nil && strings.TrimSpace(*s) == "" }
	joins := b.MemberEpoch == epochJoin
	needsMemberID := b.Version >= 1 || b.MemberEpoch > epochJoin || b.MemberEpoch == epochLeave
	switch {
	case !validGroup(b.Group) || blank(&b.Group):
		return codeInvalidRequest, "the group id is blank or too long"
	case blank(&b.MemberID) && needsMemberID:
		return codeInvalidRequest, "the member id must not be empty"
	case blank(b.InstanceID) || blank(b.RackID):
		return codeInvalidRequest, "the instance id and the rack must not be empty if they are set"
	case b.MemberEpoch < epochAway, b.MemberEpoch == epochAway && b.InstanceID == nil:
		return codeInvalidRequest, "the member epoch must be at least -1, or -2 for a static member"
	case joins && (b.RebalanceTimeoutMillis == -1 || !b.hasSubscription()):
		return codeInvalidRequest, "a joining member must send its subscription and rebalance timeout"
	case joins && (b.Topics == nil || len(b.Topics) > 0):
		return codeInvalidRequest, "a joining member must send an empty list of partitions"
	case b.ServerAssignor != nil && assignors[*b.ServerAssignor] == nil:
		return codeUnsupportedAssignor, "unsupported assignor: use uniform or range"
	}
	if b.SubscribedTopicRegex != nil {
		_, b.regexErr = compileTopicRegex(*b.SubscribedTopicRegex)
	}
	if joins && b.regexErr != nil {
		return codeInvalidRegex, b.regexErr.Error()
	}
	return codeNone, ""
}

// hasSubscription reports whether the request sets the subscribed topic names or the regular expression.
func (b *heartbeat) hasSubscription() bool {
	return b.SubscribedTopicNames != nil || b.SubscribedTopicRegex != nil
}

// applyHeartbeat applies a heartbeat to its group. It returns a channel that reports when the changes are committed, or
// nil if it rejected the heartbeat.
func (s *Shard) applyHeartbeat(b *heartbeat) <-chan int16 {
	set := s.cfg.settings(b.Group)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != nil {
		b.refuse(CodeOf(s.state), s.state.Error())
		return nil
	}
	if g := s.groups[b.Group]; b.MemberEpoch != epochJoin && (g == nil || !g.usesConsumerProtocol()) {
		code := int16(codeGroupNotFound)
		if b.MemberEpoch > epochJoin { // The member was evicted. This error code makes its client rejoin.
			code = codeUnknownMember
		}
		b.refuse(code, "group "+b.Group+" does not exist or does not use the consumer protocol")
		return nil
	}
	if s.groups[b.Group] == nil && !s.admitsGroup(b.Group) {
		b.refuse(codeGroupFull, errNoMemory.Error())
		return nil
	}
	g, w := s.group(b.Group), newBatch(s.cfg.NowMS())
	defer s.schedule(g)
	known := cmp.Or(g.staticConsumer(b.InstanceID), g.consumers[b.MemberID])
	grows := b.MemberEpoch == epochJoin || b.MemberEpoch > epochJoin && known != nil
	if grows && !s.reserve(g, b.growth(known), known != nil) {
		b.refuse(codeGroupFull, errNoMemory.Error())
		return nil
	}
	if g.phase != empty {
		if _, replaces := g.instances[*cmp.Or(b.InstanceID, new(""))]; len(g.members) >= set.MembersMax && !replaces {
			b.refuse(codeGroupFull, "the group has reached its maximum size")
			return nil
		}
		if err := s.upgrade(g, w, b.now); err != nil {
			b.refuse(codeGroupNotFound, err.Error())
			return nil
		}
	}
	if b.MemberEpoch < 0 {
		s.leaveConsumer(g, b, w)
	} else if m := s.findOrJoin(g, b, w, set); m != nil {
		s.step(g, m, b, w)
		b.resp.HeartbeatIntervalMillis = int32(set.HeartbeatInterval.Milliseconds())
	}
	if b.resp.ErrorCode != codeNone && w.n == 0 {
		return nil
	}
	return s.persist(g, w)
}

// step moves a member one step towards its target assignment, and fills in the heartbeat response.
func (s *Shard) step(g *group, m *consumer, b *heartbeat, w *batch) {
	before := m.record()
	held := m.held
	revoking := m.revoking
	lost := !m.heldSent || b.MemberEpoch != m.epoch // The client may have missed an assignment.
	m.classic = nil
	otherUser := m.client.User != b.client.User // The member may have joined before the node checked ACLs.
	if otherUser {
		m.client = b.client
	}
	if m.subscribe(b.ConsumerGroupHeartbeatRequest) || otherUser && m.regex != "" {
		g.bump()
	}
	s.updateTargets(g)
	m.reconcile(b.owned, g)
	m.lastSeen = b.now
	if len(m.revoking) == 0 {
		m.deadline = time.Time{}
	} else if m.deadline.IsZero() || !maps.Equal(revoking, m.revoking) {
		m.deadline = b.now.Add(m.rebalance)
	}
	if after := m.record(); !bytes.Equal(before, after) || b.MemberEpoch == epochJoin {
		w.add(consumerKey(g.name, m.id), after)
	}
	id := m.id // copy the id, because the response is encoded after mu is released
	b.resp.MemberID, b.resp.MemberEpoch = &id, m.epoch
	// A request with all fields set indicates that the client may have lost a response.
	full := b.RebalanceTimeoutMillis != -1 && b.owned != nil && b.hasSubscription()
	mayLackAssignment := lost || full || b.MemberEpoch == epochJoin
	if mayLackAssignment || !maps.Equal(held, m.held) {
		b.resp.Assignment, m.heldSent = m.held.response(), true
	}
}

// persist appends the changes of a consumer group to the log. The returned channel receives one error code once all of
// the group's changes so far are committed. Even a request that changes nothing must wait on the channel, because its
// response may reveal an earlier, uncommitted change. If the log rejects a change, the group in memory is ahead of the
// log, so the next call writes the whole group.
func (s *Shard) persist(g *group, w *batch) <-chan int16 {
	if g.ahead {
		for id := range g.dropped {
			w.add(consumerKey(g.name, id), nil)
		}
		g.savedEpoch = min(g.savedEpoch, g.epoch-1)
		for id, m := range g.consumers {
			w.add(consumerKey(g.name, id), m.record())
		}
		g.ahead = false
	}
	if g.epoch != g.savedEpoch {
		g.savedEpoch = g.epoch
		w.add(epochKey(g.name), g.epochRecord())
	}
	done := make(chan int16, 1)
	if w.n == 0 && g.writing == 0 {
		done <- codeNone
		return done
	}
	if w.n > 0 {
		g.writing++
		if err := s.append(w, func(_ ids.Offset, err error) { g.written(err) }); err != nil {
			g.written(err)
			done <- CodeOf(err)
			return done
		}
	}
	g.waiting = append(g.waiting, done)
	return done
}

// written records the result of one append. Once the group has no pending appends, it notifies all waiting requests.
func (g *group) written(err error) {
	g.writing--
	if err != nil {
		g.ahead, g.failed = true, err
	}
	if g.writing > 0 {
		return
	}
	for _, done := range g.waiting {
		done <- CodeOf(g.failed)
	}
	g.waiting = nil
	if g.failed == nil && !g.ahead {
		g.dropped = nil
	}
	g.failed = nil
}

// findConsumer finds a member by its id. If an instance id is given, it must belong to that member.
func (g *group) findConsumer(id string, instance *string) (*consumer, int16) {
	m := g.consumers[id]
	if instance != nil {
		m = g.staticConsumer(instance)
	}
	switch {
	case m == nil:
		return nil, codeUnknownMember
	case m.id != id:
		return nil, codeFencedInstance
	}
	return m, codeNone
}

// sender returns the member that sent a heartbeat. If the member is unknown or fenced, sender rejects the heartbeat and
// returns nil.
func (g *group) sender(b *heartbeat) *consumer {
	m, code := g.findConsumer(b.MemberID, b.InstanceID)
	switch code {
	case codeUnknownMember:
		b.refuse(code, "the member id is not in the group")
	case codeFencedInstance:
		b.refuse(code, "another member has taken over the instance id")
	}
	return m
}

// findOrJoin returns the member that sent a heartbeat, and adds a joining member to the group. If findOrJoin rejects
// the heartbeat, it returns nil.
func (s *Shard) findOrJoin(g *group, b *heartbeat, w *batch, set Settings) *consumer {
	refuse := func(code int16, why string) *consumer { b.refuse(code, why); return nil }
	if b.MemberEpoch != epochJoin {
		m := g.sender(b)
		if m != nil && b.MemberEpoch != m.clientEpoch() && !m.acceptsPreviousEpoch(b) {
			return refuse(codeFencedMemberEpoch, "the member epoch is stale: give up all partitions and join again")
		}
		if m != nil && b.regexErr != nil {
			return refuse(codeInvalidRegex, b.regexErr.Error())
		}
		return m
	}
	id := b.MemberID
	if id == "" {
		id = s.cfg.NewID()
	}
	m, old := g.consumers[id], g.staticConsumer(b.InstanceID)
	instanceTaken := old != nil && old != m
	switch {
	case instanceTaken && !old.away && old.classic == nil:
		return refuse(codeUnreleasedInstance, "the instance id is in use by another member, which must leave first")
	case instanceTaken: // A static member has rejoined with a new id, and keeps its partitions.
		if m != nil {
			g.removeConsumers(w, m)
		}
		g.rename(w, old, id)
		m = old
	case m == nil && len(g.consumers) >= set.MembersMax:
		return refuse(codeGroupFull, "the group has reached its maximum size")
	case m == nil:
		m = &consumer{id: id, instance: b.InstanceID}
		g.add(m)
	default: // The client has restarted or lost its epoch, and owns no partitions.
		m.epoch = 0
		m.previous = 0
		m.away = false
		g.own(m, nil, nil)
		g.setInstance(m, cmp.Or(b.InstanceID, m.instance))
	}
	m.client = b.client
	return m
}

// acceptsPreviousEpoch reports whether a heartbeat has the member's previous epoch and is still valid. It is valid if
// the client has only missed the response with the new epoch, and that response revoked no partition.
func (m *consumer) acceptsPreviousEpoch(b *heartbeat) bool {
	if m.away || b.MemberEpoch != m.previous {
		return false
	}
	return b.owned != nil && b.owned.subsetOf(m.held)
}

// add adds a new member to the group.
func (g *group) add(m *consumer) {
	g.kind, g.generation = kindConsumer, 0
	put(&g.consumers, m.id, m)
	g.setInstance(m, m.instance)
	if g.epoch == 0 { // In an existing group, the new member's subscription starts the next epoch instead.
		g.bump()
	}
}

// rename replaces a static member's id with the new id that its restarted client uses.
func (g *group) rename(w *batch, m *consumer, id string) {
	delete(g.consumers, m.id)
	g.drop(w, m.id)
	m.id = id
	m.away = false
	m.epoch = 0
	m.previous = 0
	g.own(m, m.held, nil)
	g.consumers[id], g.instances[*m.instance] = m, id
}

// subscribe updates the member from a heartbeat. It reports whether the subscription changed, which requires a new
// assignment.
func (m *consumer) subscribe(b *kmsg.ConsumerGroupHeartbeatRequest) (changed bool) {
	if b.RebalanceTimeoutMillis != -1 {
		m.rebalance = millis(b.RebalanceTimeoutMillis)
	}
	if b.RackID != nil {
		m.rack = *b.RackID
	}
	if b.ServerAssignor != nil { // As in Kafka, a new assignor takes effect at the next rebalance.
		m.assignor = *b.ServerAssignor
	}
	if b.SubscribedTopicNames != nil {
		names := slices.Compact(slices.Sorted(slices.Values(b.SubscribedTopicNames)))
		if !slices.Equal(names, m.names) {
			m.names = slices.Clone(names)
			m.namesBytes = namesSize(names)
			changed = true
		}
	}
	if b.SubscribedTopicRegex != nil && *b.SubscribedTopicRegex != m.regex {
		m.regex, changed = *b.SubscribedTopicRegex, true
		m.compile()
	}
	return changed
}

// compile sets m.match by compiling m.regex, which has already been validated.
func (m *consumer) compile() {
	m.match = nil
	if m.regex != "" {
		m.match, _ = compileTopicRegex(m.regex)
	}
}

// compileTopicRegex compiles an RE2 expression so that it must match a whole topic name, as in Kafka.
func compileTopicRegex(regex string) (*regexp.Regexp, error) {
	return regexp.Compile("^(?:" + regex + ")$")
}

// leaveConsumer removes the member that sent a heartbeat, or marks a static member as temporarily away.
func (s *Shard) leaveConsumer(g *group, b *heartbeat, w *batch) {
	m := g.sender(b)
	switch {
	case m == nil:
		return
	case b.MemberEpoch == epochAway:
		m.away = true
		m.lastSeen = b.now
		m.deadline = time.Time{}
		g.own(m, m.held, nil) // the member has stopped reading, so it has nothing to release
		w.add(consumerKey(g.name, m.id), m.record())
	default:
		g.removeConsumers(w, m)
		s.downgrade(g, w)
	}
	b.resp.MemberEpoch = b.MemberEpoch
}

// removeConsumers removes members and starts a new epoch, in which their partitions are reassigned.
func (g *group) removeConsumers(w *batch, list ...*consumer) {
	for _, m := range list {
		delete(g.consumers, m.id)
		g.setInstance(m, nil)
		g.own(m, nil, nil)
		g.drop(w, m.id)
	}
	g.sinceMS = w.nowMS
	g.bump()
}

// drop adds a tombstone for a member's record to the batch w.
func (g *group) drop(w *batch, id string) {
	w.add(consumerKey(g.name, id), nil)
	put(&g.dropped, id, true)
}

// appendWithDropped appends a batch for a group that has left the consumer protocol. It adds the tombstones that a
// failed append may have lost, because the members would otherwise return when the log is loaded.
func (s *Shard) appendWithDropped(g *group, w *batch, done func(error)) error {
	dropped := g.dropped
	g.dropped = nil
	for id := range dropped {
		w.add(consumerKey(g.name, id), nil)
	}
	keepIfFailed := func(err error) error {
		if err != nil {
			for id := range dropped {
				put(&g.dropped, id, true)
				g.ahead = true
			}
		}
		return err
	}
	return keepIfFailed(s.append(w, func(_ ids.Offset, err error) { done(keepIfFailed(err)) }))
}

// bump starts the group's next epoch. Calling it several times during one request advances the epoch only once. An
// epoch is never reused once target assignments have been computed for it.
func (g *group) bump() { g.epoch = max(g.savedEpoch, g.assignedEpoch) + 1 }

// response converts the partitions to the assignment of a heartbeat response.
func (s partitionSet) response() *kmsg.ConsumerGroupHeartbeatResponseAssignment {
	out := kmsg.NewConsumerGroupHeartbeatResponseAssignment()
	for topic, list := range s.byTopic() {
		t := kmsg.NewConsumerGroupHeartbeatResponseAssignmentTopic()
		t.TopicID, t.Partitions = topic, list
		out.Topics = append(out.Topics, t)
	}
	return &out
}

func (s partitionSet) byTopic() map[ids.TopicID][]int32 {
	out := map[ids.TopicID][]int32{}
	for p := range s {
		out[p.topic] = append(out[p.topic], p.partition)
	}
	for _, list := range out {
		slices.Sort(list)
	}
	return out
}

// clientEpoch returns the member epoch that the member's client is expected to send.
func (m *consumer) clientEpoch() int32 {
	if m.away {
		return epochAway
	}
	return m.epoch
}

// checkMember looks up the member that commits or fetches offsets in a consumer group, and checks its epoch.
func (g *group) checkMember(id string, epoch int32) (*consumer, int16) {
	m := g.consumers[id]
	switch {
	case m == nil:
		return nil, codeUnknownMember
	case epoch != m.epoch && m.classic != nil:
		return nil, codeIllegalGeneration
	case epoch != m.clientEpoch():
		return nil, codeStaleMemberEpoch
	}
	return m, codeNone
}
