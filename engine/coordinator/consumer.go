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

// The consumer protocol (KIP-848), in which the coordinator assigns the partitions, and each member
// comes to its part by itself, one heartbeat after the other:
//
//	epoch     of the group: grows with each member that comes, goes, or reads something else
//	target    what a member is to have in that epoch (assign.go)
//	revoking  what it has to give back first: it keeps its epoch until it says that it has
//	held      what it may read: a partition is added once nobody else has it
//
// Behaviour, after GroupMetadataManager.consumerGroupHeartbeat and CurrentAssignmentBuilder of Kafka
// 4.1. Such a group may also have classic members: see migration.go.

// consumer is a member by that protocol.
type consumer struct {
	id        string
	instance  *string // of a static member
	rack      string
	client    Client
	names     []string // of the topics that it reads, ascending
	regex     string   // what other topics are called that it reads; "" none
	match     *regexp.Regexp
	assignor  string        // that it wants; "" any
	rebalance time.Duration // the most time that it takes to give partitions back
	classic   *classicState // nil unless the member uses the classic protocol

	epoch, previous int32
	away            bool // a static member that will be back within its session
	held, revoking  shares
	target          shares
	told            bool // This coordinator has sent held to the client.

	seen   time.Time
	revoke time.Time // the deadline for giving partitions back, or for a classic member's next request; may be zero
}

// share is a partition as a member has it, shares a set of them that is never changed.
type (
	share struct {
		topic     ids.TopicID
		partition int32
	}
	shares map[share]bool
)

// meets says whether both have a partition in common.
func (s shares) meets(o shares) bool {
	for p := range s {
		if o[p] {
			return true
		}
	}
	return false
}

// within says whether o has all of s.
func (s shares) within(o shares) bool {
	for p := range s {
		if !o[p] {
			return false
		}
	}
	return true
}

// Epochs that stand for something else in a request. Source: Kafka's ConsumerGroupHeartbeatRequest.
const (
	epochJoin  = 0
	epochLeave = -1
	epochAway  = -2
)

// beat is a heartbeat on its way.
type beat struct {
	*kmsg.ConsumerGroupHeartbeatRequest
	client Client
	now    time.Time
	owned  shares // what the client has; nil: it does not say
	resp   *kmsg.ConsumerGroupHeartbeatResponse

	regexErr error // set by check; an unknown or fenced member is reported first
}

func (b *beat) refuse(code int16, why string) { b.resp.ErrorCode, b.resp.ErrorMessage = code, &why }

// ConsumerHeartbeat answers a ConsumerGroupHeartbeat request once what it changes is committed.
func (s *Shard) ConsumerHeartbeat(ctx context.Context, req *kmsg.ConsumerGroupHeartbeatRequest, c Client) *kmsg.ConsumerGroupHeartbeatResponse {
	b := &beat{ConsumerGroupHeartbeatRequest: req, client: c, now: time.Now(), resp: req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)}
	b.resp.MemberID = &req.MemberID
	if req.Topics != nil {
		b.owned = shares{}
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				b.owned[share{t.TopicID, p}] = true
			}
		}
	}
	if code, why := b.check(); code != codeNone {
		b.refuse(code, why)
	} else if code := s.await(ctx, s.beat(b)); code != codeNone {
		b.resp.ErrorCode, b.resp.Assignment = code, nil
		s.mu.Lock()
		defer s.mu.Unlock()
		if g := s.consumerGroup(req.Group); g != nil && g.consumers[*b.resp.MemberID] != nil {
			g.consumers[*b.resp.MemberID].told = false
		}
	}
	return b.resp
}

// check returns the error of a request that is invalid in any state of the group.
func (b *beat) check() (code int16, why string) {
	blank := func(s *string) bool { return s != nil && strings.TrimSpace(*s) == "" }
	joins := b.MemberEpoch == epochJoin
	switch {
	case !validGroup(b.Group) || blank(&b.Group):
		return codeInvalidRequest, "a group needs a name"
	case blank(&b.MemberID) && (b.Version >= 1 || b.MemberEpoch > epochJoin || b.MemberEpoch == epochLeave):
		return codeInvalidRequest, "a member needs an id"
	case blank(b.InstanceID) || blank(b.RackID):
		return codeInvalidRequest, "an instance id or a rack must not be empty"
	case b.MemberEpoch < epochAway, b.MemberEpoch == epochAway && b.InstanceID == nil:
		return codeInvalidRequest, "there is no such member epoch"
	case joins && (b.RebalanceTimeoutMillis <= 0 || b.SubscribedTopicNames == nil && b.SubscribedTopicRegex == nil):
		return codeInvalidRequest, "a member that joins must name its topics and its rebalance timeout"
	case joins && (b.Topics == nil || len(b.Topics) > 0):
		return codeInvalidRequest, "a member that joins must send an empty list of partitions"
	case b.ServerAssignor != nil && assignors[*b.ServerAssignor] == nil:
		return codeUnsupportedAssignor, "there are the assignors uniform and range"
	}
	if b.SubscribedTopicRegex != nil {
		_, b.regexErr = wholeName(*b.SubscribedTopicRegex)
	}
	if joins && b.regexErr != nil {
		return codeInvalidRegex, b.regexErr.Error()
	}
	return codeNone, ""
}

// beat applies a heartbeat. It returns the result of settle, or nil if it has refused the heartbeat.
func (s *Shard) beat(b *beat) <-chan int16 {
	set := s.cfg.settings(b.Group)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != nil {
		b.refuse(CodeOf(s.state), s.state.Error())
		return nil
	}
	if g := s.groups[b.Group]; b.MemberEpoch != epochJoin && (g == nil || !g.byCoordinator()) {
		code := int16(codeGroupNotFound)
		if b.MemberEpoch > epochJoin { // The member was evicted, and must join again instead of failing.
			code = codeUnknownMember
		}
		b.refuse(code, "there is no group "+b.Group+" of the consumer protocol")
		return nil
	}
	g, w := s.group(b.Group), newBatch(s.cfg.NowMS())
	defer s.schedule(g)
	if g.phase != empty {
		if _, replaces := g.instances[*cmp.Or(b.InstanceID, new(""))]; len(g.members) >= set.MembersMax && !replaces {
			b.refuse(codeGroupFull, "the group has as many members as it may")
			return nil
		}
		if err := s.upgrade(g, w, b.now); err != nil {
			b.refuse(codeGroupNotFound, err.Error())
			return nil
		}
	}
	if b.MemberEpoch < 0 {
		s.goes(g, b, w)
	} else if m := s.comes(g, b, w, set); m != nil {
		s.step(g, m, b, w)
		b.resp.HeartbeatIntervalMillis = int32(set.HeartbeatInterval.Milliseconds())
	}
	if b.resp.ErrorCode != codeNone && w.n == 0 {
		return nil
	}
	return s.settle(g, w)
}

// step takes a member one step towards its target, and fills in the response.
func (s *Shard) step(g *group, m *consumer, b *beat, w *batch) {
	before, held, revoking := m.record(), m.held, m.revoking
	lost := !m.told || b.MemberEpoch != m.epoch // The client may have missed an assignment.
	m.classic = nil
	if m.subscribe(b.ConsumerGroupHeartbeatRequest) {
		g.bump()
	}
	s.aim(g)
	m.reconcile(b.owned, g)
	if m.seen = b.now; len(m.revoking) == 0 {
		m.revoke = time.Time{}
	} else if m.revoke.IsZero() || !maps.Equal(revoking, m.revoking) {
		m.revoke = b.now.Add(m.rebalance)
	}
	if after := m.record(); !bytes.Equal(before, after) || b.MemberEpoch == epochJoin {
		w.add(consumerKey(g.name, m.id), after)
	}
	id := m.id // the answer is written without the lock
	b.resp.MemberID, b.resp.MemberEpoch = &id, m.epoch
	// A client sends all fields after it has lost a response.
	full := b.RebalanceTimeoutMillis != -1 && b.owned != nil &&
		(b.SubscribedTopicNames != nil || b.SubscribedTopicRegex != nil)
	if lost || full || b.MemberEpoch == epochJoin || !maps.Equal(held, m.held) {
		b.resp.Assignment, m.told = m.held.response(), true
	}
}

// settle hands the changes of a consumer group to the log. The channel receives one code, once all changes so far are
// committed: even a request that changes nothing may reveal an earlier change. If the log refuses a change, the group
// is ahead of the log, and the next call writes the whole group.
func (s *Shard) settle(g *group, w *batch) <-chan int16 {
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

// written tells all who wait once nothing is on its way to the log any more.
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
	if g.waiting = nil; g.failed == nil {
		g.dropped = nil
	}
	g.failed = nil
}

// findConsumer finds a member by its id. If the request names an instance, the member must be that instance.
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

// staticConsumer returns the member of an instance, or nil.
func (g *group) staticConsumer(instance *string) *consumer {
	if instance == nil {
		return nil
	}
	if id, ok := g.instances[*instance]; ok {
		return g.consumers[id]
	}
	return nil
}

// sender finds the member of a heartbeat that does not join, or refuses the heartbeat.
func (g *group) sender(b *beat) *consumer {
	m, code := g.findConsumer(b.MemberID, b.InstanceID)
	switch code {
	case codeUnknownMember:
		b.refuse(code, "there is no such member")
	case codeFencedInstance:
		b.refuse(code, "another member has taken over the instance")
	}
	return m
}

// comes finds the member of a heartbeat, or adds it. It returns nil if it has refused the heartbeat.
func (s *Shard) comes(g *group, b *beat, w *batch, set Settings) *consumer {
	refuse := func(code int16, why string) *consumer { b.refuse(code, why); return nil }
	if b.MemberEpoch != epochJoin {
		m := g.sender(b)
		// The previous epoch is valid if the client has missed only a response that took nothing away.
		if m != nil && b.MemberEpoch != m.shownEpoch() &&
			(m.away || b.MemberEpoch != m.previous || b.owned == nil || !b.owned.within(m.held)) {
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
	switch {
	case old != nil && old != m && !old.away && old.classic == nil:
		return refuse(codeUnreleasedInstance, "another member has the instance, and has to leave first")
	case old != nil && old != m: // The instance is back under another id, and gets the partitions that it had.
		if m != nil {
			g.without(w, m)
		}
		g.rename(w, old, id)
		m = old
	case m == nil && len(g.consumers) >= set.MembersMax:
		return refuse(codeGroupFull, "the group has as many members as it may")
	case m == nil:
		m = &consumer{id: id, instance: b.InstanceID}
		g.add(m)
	default: // The client has restarted or lost its epoch, and owns nothing.
		m.epoch, m.previous, m.held, m.revoking, m.away = 0, 0, nil, nil, false
		g.setInstance(m, cmp.Or(b.InstanceID, m.instance))
	}
	m.client = b.client
	return m
}

// add adds a new member.
func (g *group) add(m *consumer) {
	g.kind, g.generation, g.consumers[m.id] = kindConsumer, 0, m
	g.setInstance(m, m.instance)
	if g.epoch == 0 { // Otherwise its subscription begins the next epoch.
		g.bump()
	}
}

func (g *group) setInstance(m *consumer, instance *string) {
	if m.instance != nil && g.instances[*m.instance] == m.id {
		delete(g.instances, *m.instance)
	}
	if m.instance = instance; instance != nil {
		g.instances[*instance] = m.id
	}
}

// rename gives a static member the id of its restarted client.
func (g *group) rename(w *batch, m *consumer, id string) {
	delete(g.consumers, m.id)
	g.drop(w, m.id)
	m.id, m.away, m.epoch, m.previous, m.revoking = id, false, 0, 0, nil
	g.consumers[id], g.instances[*m.instance] = m, id
}

// subscribe takes over what a heartbeat says of its member, and says whether others may get another
// part for it.
func (m *consumer) subscribe(b *kmsg.ConsumerGroupHeartbeatRequest) (changed bool) {
	if b.RebalanceTimeoutMillis > 0 {
		m.rebalance = millis(b.RebalanceTimeoutMillis)
	}
	if b.RackID != nil {
		m.rack = *b.RackID
	}
	if b.ServerAssignor != nil { // As in Kafka, the choice counts from the next rebalance on.
		m.assignor = *b.ServerAssignor
	}
	if b.SubscribedTopicNames != nil {
		if names := slices.Compact(slices.Sorted(slices.Values(b.SubscribedTopicNames))); !slices.Equal(names, m.names) {
			m.names, changed = names, true
		}
	}
	if b.SubscribedTopicRegex != nil && *b.SubscribedTopicRegex != m.regex {
		m.regex, changed = *b.SubscribedTopicRegex, true
		m.compile()
	}
	return changed
}

// compile makes match of regex, which was checked.
func (m *consumer) compile() {
	if m.match = nil; m.regex != "" {
		m.match, _ = wholeName(m.regex)
	}
}

// wholeName reads an expression of Kafka's kind (RE2), which matches a name as a whole.
func wholeName(regex string) (*regexp.Regexp, error) { return regexp.Compile("^(?:" + regex + ")$") }

// goes takes a member out, or notes that a static one will be back.
func (s *Shard) goes(g *group, b *beat, w *batch) {
	m := g.sender(b)
	switch {
	case m == nil:
		return
	case b.MemberEpoch == epochAway:
		m.away, m.seen = true, b.now
		m.revoking, m.revoke = nil, time.Time{} // it reads nothing any more
		w.add(consumerKey(g.name, m.id), m.record())
	default:
		g.without(w, m)
		s.downgrade(g, w)
	}
	b.resp.MemberEpoch = b.MemberEpoch
}

// without takes members out of the group: others get what they had.
func (g *group) without(w *batch, list ...*consumer) {
	for _, m := range list {
		delete(g.consumers, m.id)
		g.setInstance(m, nil)
		g.drop(w, m.id)
	}
	g.sinceMS = w.nowMS
	g.bump()
}

// drop deletes a member's record.
func (g *group) drop(w *batch, id string) {
	w.add(consumerKey(g.name, id), nil)
	if g.dropped == nil {
		g.dropped = map[string]bool{}
	}
	g.dropped[id] = true
}

// bump begins the group's next epoch, once for all that a request changes. An epoch that has targets is never reused.
func (g *group) bump() { g.epoch = max(g.savedEpoch, g.assignedEpoch) + 1 }

// response lists them by topic.
func (s shares) response() *kmsg.ConsumerGroupHeartbeatResponseAssignment {
	out := kmsg.NewConsumerGroupHeartbeatResponseAssignment()
	for topic, list := range s.byTopic() {
		t := kmsg.NewConsumerGroupHeartbeatResponseAssignmentTopic()
		t.TopicID, t.Partitions = topic, list
		out.Topics = append(out.Topics, t)
	}
	return &out
}

func (s shares) byTopic() map[ids.TopicID][]int32 {
	out := map[ids.TopicID][]int32{}
	for p := range s {
		out[p.topic] = append(out[p.topic], p.partition)
	}
	for _, list := range out {
		slices.Sort(list)
	}
	return out
}

// shownEpoch is the member's epoch as its client knows it.
func (m *consumer) shownEpoch() int32 {
	if m.away {
		return epochAway
	}
	return m.epoch
}

// reader finds who commits or reads offsets by the consumer protocol.
func (g *group) reader(id string, epoch int32) (*consumer, int16) {
	m := g.consumers[id]
	switch {
	case m == nil:
		return nil, codeUnknownMember
	case epoch != m.epoch && m.classic != nil:
		return nil, codeIllegalGeneration
	case epoch != m.shownEpoch():
		return nil, codeStaleMemberEpoch
	}
	return m, codeNone
}

// silent takes out the members whose time is over: they said nothing, or give nothing back.
func (s *Shard) silent(g *group, now time.Time) {
	session := s.cfg.settings(g.name).ConsumerSession
	var gone []*consumer
	for _, m := range g.consumers {
		if now.Sub(m.seen) >= m.sessionOr(session) || !m.revoke.IsZero() && !now.Before(m.revoke) {
			gone = append(gone, m)
		}
	}
	if len(gone) == 0 {
		return
	}
	s.counts.Expired += uint64(len(gone))
	s.evict(g, gone...)
}

// evict removes members that have not sent a heartbeat to leave. It returns the result of settle.
func (s *Shard) evict(g *group, members ...*consumer) <-chan int16 {
	w := newBatch(s.cfg.NowMS())
	g.without(w, members...)
	s.downgrade(g, w)
	return s.settle(g, w)
}
