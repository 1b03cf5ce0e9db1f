package coordinator

import (
	"bytes"
	"context"
	"maps"
	"regexp"
	"slices"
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
// 4.0. Differs from Kafka: a group has members of one protocol at a time.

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

	epoch, previous int32
	away            bool // a static member that will be back within its session
	held, revoking  shares
	target          shares

	seen   time.Time
	revoke time.Time // until when it has to give back; zero where there is nothing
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
}

func (b *beat) refuse(code int16, why string) bool {
	b.resp.ErrorCode, b.resp.ErrorMessage = code, &why
	return false
}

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
	done := make(chan int16, 1)
	if b.check() && s.beat(b, done) {
		if code := s.await(ctx, done); code != codeNone {
			b.resp.ErrorCode, b.resp.Assignment = code, nil
		}
	}
	return b.resp
}

// check refuses what no heartbeat may say.
func (b *beat) check() bool {
	switch {
	case !validGroup(b.Group):
		return b.refuse(codeInvalidRequest, "a group needs a name")
	case b.MemberID == "" && (b.Version >= 1 || b.MemberEpoch != epochJoin):
		return b.refuse(codeInvalidRequest, "a member needs an id")
	case b.MemberEpoch < epochAway, b.MemberEpoch == epochAway && b.InstanceID == nil:
		return b.refuse(codeInvalidRequest, "there is no such member epoch")
	case b.MemberEpoch == epochJoin && (b.RebalanceTimeoutMillis <= 0 || b.SubscribedTopicNames == nil && b.SubscribedTopicRegex == nil):
		return b.refuse(codeInvalidRequest, "a member that joins says which topics it reads, and how long a rebalance may take")
	case b.MemberEpoch == epochJoin && len(b.owned) > 0:
		return b.refuse(codeInvalidRequest, "a member that joins owns nothing")
	case b.ServerAssignor != nil && assignors[*b.ServerAssignor] == nil:
		return b.refuse(codeUnsupportedAssignor, "there are the assignors uniform and range")
	}
	if b.SubscribedTopicRegex != nil {
		if _, err := wholeName(*b.SubscribedTopicRegex); err != nil {
			return b.refuse(codeInvalidRegex, err.Error())
		}
	}
	return true
}

// beat does what a heartbeat asks for. It returns false where that was refused; done hears the
// log otherwise.
func (s *Shard) beat(b *beat, done chan<- int16) bool {
	set := s.cfg.settings(b.Group)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != nil {
		return b.refuse(CodeOf(s.state), s.state.Error())
	}
	g := s.groups[b.Group]
	switch {
	case g == nil && b.MemberEpoch != epochJoin:
		return b.refuse(codeUnknownMember, "there is no such member")
	case g == nil:
		g = s.group(b.Group)
	case g.phase != empty:
		return b.refuse(codeGroupNotFound, "the group has members of the classic protocol, which have to leave first")
	}
	defer s.schedule(g)
	w := newBatch(s.cfg.NowMS())
	if b.MemberEpoch < 0 {
		return s.goes(g, b, w) && s.settle(g, b, w, done)
	}
	m := s.comes(g, b, w, set)
	if m == nil {
		return false
	}
	before, held, revoking := m.record(), m.held, m.revoking
	lost := b.MemberEpoch != m.epoch // an answer, or all: the client does not know what it has
	if m.subscribe(b) {
		g.bump()
	}
	s.aim(g)
	m.reconcile(b.owned, g)
	if m.seen = b.now; len(m.revoking) == 0 {
		m.revoke = time.Time{}
	} else if m.revoke.IsZero() || !maps.Equal(revoking, m.revoking) {
		m.revoke = b.now.Add(m.rebalance)
	}
	if after := m.record(); !bytes.Equal(before, after) {
		w.add(consumerKey(g.name, m.id), after)
	}
	id := m.id // the answer is written without the lock
	b.resp.MemberID, b.resp.MemberEpoch, b.resp.HeartbeatIntervalMillis = &id, m.epoch, int32(set.HeartbeatInterval.Milliseconds())
	if lost || b.MemberEpoch == epochJoin || b.owned != nil || !maps.Equal(held, m.held) {
		b.resp.Assignment = m.held.response()
	}
	return s.settle(g, b, w, done)
}

// settle has the log keep what a heartbeat changed. Where the log does not take it, the group is
// ahead of it, and the next heartbeat writes all of it. One that changes nothing waits for what is on
// its way: it may tell of that.
func (s *Shard) settle(g *group, b *beat, w *batch, done chan<- int16) bool {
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
	if w.n == 0 && g.writing == 0 {
		done <- codeNone
		return true
	}
	g.waiting = append(g.waiting, done)
	if w.n == 0 {
		return true
	}
	g.writing++
	err := s.append(w, func(_ ids.Offset, err error) { g.written(err) })
	if err != nil {
		g.waiting = g.waiting[:len(g.waiting)-1]
		g.written(err)
		return b.refuse(CodeOf(err), err.Error())
	}
	return true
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

// comes finds the member that a heartbeat is of, or takes it in.
func (s *Shard) comes(g *group, b *beat, w *batch, set Settings) *consumer {
	refuse := func(code int16, why string) *consumer { b.refuse(code, why); return nil }
	m := g.consumers[b.MemberID]
	if b.InstanceID != nil {
		switch old := g.consumers[g.instances[*b.InstanceID]]; {
		case old == nil || old == m:
		case b.MemberEpoch != epochJoin:
			return refuse(codeFencedInstance, "another member has taken over the instance")
		case !old.away:
			return refuse(codeUnreleasedInstance, "another member has the instance, and has to leave first")
		default: // it is back under another id, and gets what it had
			delete(g.consumers, old.id)
			g.drop(w, old.id)
			m = old
			m.id, m.client = b.MemberID, b.client
			g.consumers[m.id], g.instances[*b.InstanceID] = m, m.id
			m.away, m.epoch, m.previous, m.revoking = false, 0, 0, nil
			return m
		}
	}
	switch {
	case m == nil && b.MemberEpoch != epochJoin:
		return refuse(codeUnknownMember, "there is no such member")
	case m == nil && len(g.consumers) >= set.MembersMax:
		return refuse(codeGroupFull, "the group has as many members as it may")
	case m == nil:
		m = &consumer{id: b.MemberID, instance: b.InstanceID, client: b.client}
		if m.id == "" {
			m.id = s.cfg.NewID()
		}
		g.kind, g.consumers[m.id] = kindConsumer, m
		if m.instance != nil {
			g.instances[*m.instance] = m.id
		}
		g.bump()
	case b.MemberEpoch == epochJoin: // it was started anew, or lost track of its epoch, and owns nothing
		m.epoch, m.previous, m.held, m.revoking, m.away = 0, 0, nil, nil, false
	case b.MemberEpoch != m.epoch && (b.MemberEpoch != m.previous || !b.owned.within(m.held)):
		return refuse(codeFencedMemberEpoch, "the epoch is not the member's: it has to give up all partitions, and join again")
	}
	return m
}

// subscribe takes over what a heartbeat says of its member, and says whether others may get another
// part for it.
func (m *consumer) subscribe(b *beat) (changed bool) {
	if b.RebalanceTimeoutMillis > 0 {
		m.rebalance = millis(b.RebalanceTimeoutMillis)
	}
	if b.RackID != nil {
		m.rack = *b.RackID
	}
	if b.ServerAssignor != nil && *b.ServerAssignor != m.assignor {
		m.assignor, changed = *b.ServerAssignor, true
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
func (s *Shard) goes(g *group, b *beat, w *batch) bool {
	m := g.consumers[b.MemberID]
	switch {
	case m == nil:
		return b.refuse(codeUnknownMember, "there is no such member")
	case b.InstanceID != nil && g.instances[*b.InstanceID] != m.id:
		return b.refuse(codeFencedInstance, "another member has taken over the instance")
	case b.MemberEpoch == epochAway:
		m.away, m.seen = true, b.now
		m.revoking, m.revoke = nil, time.Time{} // it reads nothing any more
		w.add(consumerKey(g.name, m.id), m.record())
	default:
		g.without(w, m)
	}
	b.resp.MemberEpoch = b.MemberEpoch
	return true
}

// without takes members out of the group: others get what they had.
func (g *group) without(w *batch, list ...*consumer) {
	for _, m := range list {
		delete(g.consumers, m.id)
		if m.instance != nil && g.instances[*m.instance] == m.id {
			delete(g.instances, *m.instance)
		}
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

// bump begins the group's next epoch, once for all that a heartbeat changes.
func (g *group) bump() { g.epoch = g.savedEpoch + 1 }

// aim gives each member a target where the group, or the topics that it reads, are others than
// before.
func (s *Shard) aim(g *group) {
	if v := s.cfg.Version(); g.topics == nil || v != g.version || g.epoch != g.savedEpoch || g.epoch != g.assignedEpoch {
		g.version = v
		if topics := s.reads(g); !maps.Equal(topics, g.topics) {
			g.topics = topics
			g.bump()
		}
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

// reader finds who commits or reads offsets by the consumer protocol.
func (g *group) reader(id string, epoch int32) (*consumer, int16) {
	m := g.consumers[id]
	switch {
	case m == nil:
		return nil, codeUnknownMember
	case epoch != m.epoch || m.away:
		return nil, codeStaleMemberEpoch
	}
	return m, codeNone
}

// silent takes out the members whose time is over: they said nothing, or give nothing back.
func (s *Shard) silent(g *group, now time.Time) {
	session := s.cfg.settings(g.name).ConsumerSession
	var gone []*consumer
	for _, m := range g.consumers {
		if now.Sub(m.seen) >= session || !m.revoke.IsZero() && !now.Before(m.revoke) {
			gone = append(gone, m)
		}
	}
	if len(gone) == 0 {
		return
	}
	s.counts.Expired += uint64(len(gone))
	s.evict(g, gone...)
}

// evict takes out members that have not asked for it. It returns a code if the log refuses the change, and does not
// wait for the commit.
func (s *Shard) evict(g *group, members ...*consumer) int16 {
	w := newBatch(s.cfg.NowMS())
	g.without(w, members...)
	b := &beat{resp: kmsg.NewPtrConsumerGroupHeartbeatResponse()}
	s.settle(g, b, w, make(chan int16, 1))
	return b.resp.ErrorCode
}
