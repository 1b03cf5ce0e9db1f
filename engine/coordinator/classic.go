package coordinator

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// The classic protocol, in which a member assigns the partitions:
//
//	JoinGroup   all members come; when they are here, or time is over, a generation begins. One of
//	            them, the leader, is told who the others are and what they want to read.
//	SyncGroup   the leader brings the assignment; once it is committed each member gets its part.
//	Heartbeat   keeps a member in, and tells it of the next rebalance.
//
// Behaviour, after GroupMetadataManager's classic groups of Kafka 4.0, whose order of checks
// decides which error a client gets.

// Join answers a JoinGroup request. It waits until the generation begins, or gone is closed: the
// client is, or the node stops.
func (s *Shard) Join(gone <-chan struct{}, req *kmsg.JoinGroupRequest, c Client) *kmsg.JoinGroupResponse {
	resp := req.ResponseKind().(*kmsg.JoinGroupResponse)
	answer := make(chan joined, 1)
	if now := s.join(req, c, answer); now != nil {
		answer <- *now
	}
	var a joined
	select {
	case a = <-answer:
	case <-gone:
		a = joined{code: codeNotCoordinator, id: req.MemberID}
	case <-s.ctx.Done(): // the log answers nobody any more
		a = joined{code: codeNotCoordinator, id: req.MemberID}
	}
	a.code = cmp.Or(a.code, s.await(s.ctx, a.committed))
	resp.ErrorCode, resp.MemberID, resp.Generation = a.code, a.id, -1
	resp.Protocol, resp.ProtocolType = &a.protocol, &a.kind
	if a.code != codeNone {
		if req.Version >= 7 {
			resp.Protocol, resp.ProtocolType = nil, nil
		}
		return resp
	}
	resp.Generation, resp.LeaderID, resp.Members, resp.SkipAssignment = a.generation, a.leader, a.members, a.skip
	return resp
}

// join takes a member in. It gives the answer where there is one at once; answer gets it later.
func (s *Shard) join(req *kmsg.JoinGroupRequest, c Client, answer chan joined) *joined {
	set, session := s.cfg.Settings(), millis(req.SessionTimeoutMillis)
	refuse := func(code int16) *joined { return &joined{code: code, id: req.MemberID} }
	switch {
	case !validGroup(req.Group):
		return refuse(codeInvalidGroup)
	case session < set.SessionMin || session > set.SessionMax:
		return refuse(codeInvalidSession)
	}
	req.Protocols = distinctProtocols(req.Protocols)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != nil {
		return refuse(CodeOf(s.state))
	}
	g := s.groups[req.Group]
	if req.MemberID != "" && (g == nil || g.byCoordinator() && len(g.consumers)+len(g.pending) == 0) {
		return refuse(codeUnknownMember)
	}
	if g == nil {
		g = s.group(req.Group)
		g.lingers = true
	}
	defer s.schedule(g)
	if req.ProtocolType == "" || len(req.Protocols) == 0 {
		return refuse(codeInconsistentProtocol)
	}
	now := time.Now()
	m := &member{id: req.MemberID, instance: req.InstanceID, client: c, session: session, rebalance: millis(req.RebalanceTimeoutMillis),
		protocols: req.Protocols, seen: now}
	if req.Version == 0 {
		m.rebalance = m.session
	}
	if len(g.consumers) > 0 {
		return s.joinConsumers(g, req, m, set.MembersMax)
	}
	_, pending := g.pending[m.id]
	known := g.members[m.id]
	if code := g.admits(m, req.ProtocolType, set.MembersMax, known != nil || pending); code != codeNone {
		return refuse(code)
	}
	switch {
	case m.id != "" && known == nil && !pending:
		return refuse(codeUnknownMember)
	case known != nil:
		return s.rejoin(g, known, m, answer, now)
	case m.id == "" && m.instance != nil:
		m.id = *m.instance + "-" + s.cfg.NewID()
		if old := g.members[g.instances[*m.instance]]; old != nil {
			return s.replace(g, old, m, answer, now, req.Version >= 9)
		}
	case m.id == "":
		m.id = c.ID + "-" + s.cfg.NewID()
		if req.Version >= 4 { // it comes again with the name, so that none is left of a lost answer (KIP-394)
			g.pending[m.id] = now.Add(session)
			return &joined{code: codeMemberIDRequired, id: m.id}
		}
	}
	delete(g.pending, m.id)
	g.kind = req.ProtocolType
	g.members[m.id] = m
	if m.instance != nil {
		g.instances[*m.instance] = m.id
	}
	m.joining, g.grown = answer, true
	s.rebalance(g, now)
	return nil
}

// distinctProtocols drops protocols whose names came before. The group counts the members that support each name.
func distinctProtocols(list []kmsg.JoinGroupRequestProtocol) []kmsg.JoinGroupRequestProtocol {
	seen := map[string]bool{}
	return slices.DeleteFunc(list, func(p kmsg.JoinGroupRequestProtocol) bool {
		repeated := seen[p.Name]
		seen[p.Name] = true
		return repeated
	})
}

// admits says whether the group can take m in, or back.
func (g *group) admits(m *member, kind string, membersMax int, known bool) int16 {
	switch {
	case !g.speaks(kind, m.protocols):
		return codeInconsistentProtocol
	case m.id != "" && m.instance != nil && g.instances[*m.instance] == "":
		return codeUnknownMember
	case m.id != "" && m.instance != nil && g.instances[*m.instance] != m.id:
		return codeFencedInstance
	case !known && (m.instance == nil || g.instances[*m.instance] == "") && len(g.members)+len(g.pending) >= membersMax:
		return codeGroupFull
	}
	return codeNone
}

// rejoin has a member that is known come again: for a rebalance, with another subscription, or
// because an answer was lost.
func (s *Shard) rejoin(g *group, m, news *member, answer chan joined, now time.Time) *joined {
	lost := g.phase == completing || g.phase == stable && g.leader != m.id
	if lost && m.same(news.protocols) {
		m.seen = now
		a := g.joined(m)
		return &a
	}
	m.answerJoin(joined{code: codeRebalancing}) // on a connection that it has given up
	m.session, m.rebalance, m.protocols, m.client, m.seen, m.joining = news.session, news.rebalance, news.protocols, news.client, now, answer
	s.rebalance(g, now)
	return nil
}

// replace gives the place of a static member to one that was started anew in its stead (KIP-345).
// Nothing moves where it wants what the old one did.
func (s *Shard) replace(g *group, old, m *member, answer chan joined, now time.Time, skips bool) *joined {
	old.answerJoin(joined{code: codeFencedInstance})
	old.answerSync(synced{code: codeFencedInstance})
	delete(g.members, old.id)
	g.members[m.id], g.instances[*m.instance] = m, m.id
	led := g.leader == old.id
	if led {
		g.leader = m.id
	}
	before := &member{protocols: old.protocols}
	m.part, m.asked = old.part, true
	if g.phase != stable || g.choose() != g.protocol || !reads(g.kind, before.metadata(g.protocol), m.metadata(g.protocol)) {
		m.joining, m.asked = answer, false
		s.rebalance(g, now)
		return nil
	}
	a := g.joined(m)
	switch {
	case led && skips:
		a.skip = true
	case led: // an older client would assign anew: it is told of another leader (KIP-814)
		a.leader, a.members = old.id, nil
	}
	if err := s.store(g, func(err error) { a.code = CodeOf(err); answer <- a }); err != nil {
		a.code = CodeOf(err)
		return &a
	}
	return nil
}

// joined is what a member is told of the generation.
func (g *group) joined(m *member) joined {
	a := joined{id: m.id, leader: g.leader, generation: g.generation, kind: g.kind, protocol: g.protocol}
	if m.id == g.leader {
		for _, o := range g.byID() {
			a.members = append(a.members, kmsg.JoinGroupResponseMember{MemberID: o.id, InstanceID: o.instance, ProtocolMetadata: o.metadata(g.protocol)})
		}
	}
	return a
}

// rebalance begins one, or sees whether the one under way can end: who is missing has as long as
// the slowest member may take. mu is held.
func (s *Shard) rebalance(g *group, now time.Time) {
	if g.phase != joining {
		for _, m := range g.members {
			m.answerSync(synced{code: codeRebalancing})
		}
		g.first = g.phase == empty
		g.phase, g.planned = joining, nil
		g.more = g.patience()
		if g.first { // others are likely to come, too: see late
			wait := min(s.cfg.Settings().InitialDelay, g.more)
			g.gather, g.more, g.grown = now.Add(wait), g.more-wait, false
		} else {
			g.gather = now.Add(g.more)
		}
	}
	if !g.first && len(g.pending) == 0 && !slices.ContainsFunc(g.byID(), func(m *member) bool { return m.joining == nil }) {
		s.generate(g, now)
	}
}

// generate begins the next generation with those who have come. Static members keep their place
// until their session ends.
func (s *Shard) generate(g *group, now time.Time) {
	for id, m := range g.members {
		if m.joining == nil && m.instance == nil {
			delete(g.members, id)
		}
	}
	if len(g.members) == 0 {
		s.vacate(g)
		return
	}
	if m := g.members[g.leader]; m == nil || m.joining == nil {
		g.leader = ""
		for _, m := range g.byID() {
			if m.joining != nil {
				g.leader = m.id
				break
			}
		}
		if g.leader == "" { // only static members, and none of them is here: their sessions decide
			g.gather = now.Add(max(g.patience(), time.Second))
			return
		}
	}
	g.generation++
	s.counts.Rebalances++
	g.phase, g.first, g.protocol = completing, false, g.choose()
	g.sync = now.Add(max(g.patience(), time.Second))
	for _, m := range g.byID() {
		m.asked = m.joining == nil // a static one that is away
		if m.joining != nil {
			m.seen = now
			m.answerJoin(g.joined(m))
		}
	}
}

// vacate makes a group one without members.
func (s *Shard) vacate(g *group) {
	g.generation++
	g.phase, g.first, g.protocol, g.leader, g.planned, g.sinceMS = empty, false, "", "", nil, s.cfg.NowMS()
	unwritten := func(err error) { // the next coordinator waits for its members in vain, and then does the same
		if err != nil {
			s.cfg.Logger.Warn("an empty consumer group was not written down", "group", g.name, "err", err)
		}
	}
	if err := s.store(g, unwritten); err != nil {
		unwritten(err)
	}
}

// store has the group as it is kept; done is called with mu held, unless there is an error.
func (s *Shard) store(g *group, done func(err error)) error {
	w := newBatch(s.cfg.NowMS())
	g.stored = g.record(w.nowMS)
	w.add(groupKey(g.name), g.stored)
	if g.savedEpoch != 0 { // it was one by the consumer protocol
		w.add(epochKey(g.name), nil)
		g.epoch, g.savedEpoch, g.assignedEpoch = 0, 0, 0
	}
	return s.append(w, func(_ ids.Offset, err error) { done(err) })
}

// Sync answers a SyncGroup request once the leader's assignment is committed, or gone is closed.
func (s *Shard) Sync(gone <-chan struct{}, req *kmsg.SyncGroupRequest) *kmsg.SyncGroupResponse {
	resp := req.ResponseKind().(*kmsg.SyncGroupResponse)
	answer := make(chan synced, 1)
	if now := s.sync(req, answer); now != nil {
		answer <- *now
	}
	var a synced
	select {
	case a = <-answer:
	case <-gone:
		a = synced{code: codeNotCoordinator}
	case <-s.ctx.Done():
		a = synced{code: codeNotCoordinator}
	}
	if code := s.await(s.ctx, a.committed); code != codeNone {
		a = synced{code: code}
	}
	resp.ErrorCode, resp.MemberAssignment = a.code, a.part
	if a.code == codeNone {
		resp.ProtocolType, resp.Protocol = &a.kind, &a.protocol
	}
	return resp
}

func (s *Shard) sync(req *kmsg.SyncGroupRequest, answer chan synced) *synced {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.consumerGroup(req.Group); g != nil {
		return s.syncConsumers(g, req)
	}
	g, m, code := s.member(req.Group, req.MemberID, req.InstanceID, req.Generation)
	switch {
	case code != codeNone:
		return &synced{code: code}
	case g.phase == joining && g.leader == "": // After a downgrade the member may know another protocol.
		return &synced{code: codeRebalancing}
	case req.ProtocolType != nil && *req.ProtocolType != g.kind, req.Protocol != nil && *req.Protocol != g.protocol:
		return &synced{code: codeInconsistentProtocol}
	}
	defer s.schedule(g)
	m.seen, m.asked = time.Now(), true
	switch g.phase {
	case joining:
		return &synced{code: codeRebalancing}
	case stable:
		return &synced{kind: g.kind, protocol: g.protocol, part: m.part}
	}
	m.answerSync(synced{code: codeRebalancing}) // on a connection that it has given up
	m.syncing = answer
	if m.id == g.leader && g.planned == nil {
		g.planned = map[string][]byte{}
		for _, a := range req.GroupAssignment {
			g.planned[a.MemberID] = a.MemberAssignment
		}
		generation := g.generation
		done := func(err error) {
			if g.generation == generation && g.phase == completing {
				s.assign(g, err)
				s.schedule(g)
			}
		}
		if err := s.store(g, done); err != nil && s.state == nil {
			s.assign(g, err)
		}
	}
	return nil
}

// assign gives everybody their part, or begins anew where it could not be written down.
func (s *Shard) assign(g *group, err error) {
	if err != nil {
		for _, m := range g.members {
			m.answerSync(synced{code: CodeOf(err)})
		}
		s.rebalance(g, time.Now())
		return
	}
	g.phase = stable
	now := time.Now()
	for id, m := range g.members {
		m.part = g.planned[id]
		if m.syncing != nil {
			m.seen = now
			m.answerSync(synced{kind: g.kind, protocol: g.protocol, part: m.part})
		}
	}
	g.planned = nil
}

// consumerGroup returns the group if it has members of the consumer protocol, or nil; mu is held.
func (s *Shard) consumerGroup(name string) *group {
	if g := s.groups[name]; s.state == nil && g != nil && len(g.consumers) > 0 {
		return g
	}
	return nil
}

// member finds who sends a request in a generation; mu is held.
func (s *Shard) member(group, id string, instance *string, generation int32) (*group, *member, int16) {
	if !validGroup(group) {
		return nil, nil, codeInvalidGroup
	}
	if s.state != nil {
		return nil, nil, CodeOf(s.state)
	}
	g := s.groups[group]
	if g == nil {
		return nil, nil, codeUnknownMember
	}
	if instance != nil {
		switch now, ok := g.instances[*instance]; {
		case !ok:
			return nil, nil, codeUnknownMember
		case now != id:
			return nil, nil, codeFencedInstance
		}
	}
	m := g.members[id]
	if m == nil {
		return nil, nil, codeUnknownMember
	}
	if generation != g.generation {
		return nil, nil, codeIllegalGeneration
	}
	return g, m, codeNone
}

// Heartbeat answers a Heartbeat request.
func (s *Shard) Heartbeat(req *kmsg.HeartbeatRequest) *kmsg.HeartbeatResponse {
	resp := req.ResponseKind().(*kmsg.HeartbeatResponse)
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.consumerGroup(req.Group); g != nil {
		resp.ErrorCode = s.heartbeatConsumers(g, req)
		return resp
	}
	g, m, code := s.member(req.Group, req.MemberID, req.InstanceID, req.Generation)
	if resp.ErrorCode = code; code != codeNone {
		return resp
	}
	m.seen = time.Now()
	if g.phase == joining {
		resp.ErrorCode = codeRebalancing
	}
	return resp
}

// Leave answers a LeaveGroup request. The removal of consumers is committed by then.
func (s *Shard) Leave(req *kmsg.LeaveGroupRequest) *kmsg.LeaveGroupResponse {
	resp := req.ResponseKind().(*kmsg.LeaveGroupResponse)
	members := req.Members
	if req.Version < 3 {
		members = []kmsg.LeaveGroupRequestMember{{MemberID: req.MemberID}}
	}
	committed := s.leave(req.Group, members, resp)
	resp.ErrorCode = cmp.Or(resp.ErrorCode, s.await(s.ctx, committed))
	if req.Version < 3 && resp.ErrorCode == codeNone {
		resp.ErrorCode = resp.Members[0].ErrorCode
	}
	return resp
}

// leave removes members and fills in the response. It returns the result of settle, or nil.
func (s *Shard) leave(name string, members []kmsg.LeaveGroupRequestMember, resp *kmsg.LeaveGroupResponse) <-chan int16 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !validGroup(name) {
		resp.ErrorCode = codeInvalidGroup
		return nil
	}
	if s.state != nil {
		resp.ErrorCode = CodeOf(s.state)
		return nil
	}
	g := s.group(name)
	defer s.schedule(g)
	consumers := map[*consumer]bool{}
	for _, l := range members {
		id, code := g.leaver(l.MemberID, l.InstanceID)
		_, pending := g.pending[id]
		switch {
		case code != codeNone:
		case g.consumers[id] != nil:
			consumers[g.consumers[id]] = true
		case g.members[id] != nil:
			s.remove(g, time.Now(), g.members[id])
		case pending:
			if delete(g.pending, id); g.phase == joining {
				s.rebalance(g, time.Now()) // nobody else may be missing
			}
		default:
			code = codeUnknownMember
		}
		resp.Members = append(resp.Members,
			kmsg.LeaveGroupResponseMember{MemberID: l.MemberID, InstanceID: l.InstanceID, ErrorCode: code})
	}
	if len(consumers) == 0 {
		return nil
	}
	return s.evict(g, slices.Collect(maps.Keys(consumers))...)
}

// leaver returns the id of a member that is to leave. A static member may be named by its instance alone.
func (g *group) leaver(id string, instance *string) (string, int16) {
	if _, pending := g.pending[id]; pending || instance == nil {
		return id, codeNone
	}
	switch current, ok := g.instances[*instance]; {
	case !ok:
		return "", codeUnknownMember
	case id != "" && id != current:
		return "", codeFencedInstance
	default:
		return current, codeNone
	}
}

// remove takes members out of the group, and has the others share what they read.
func (s *Shard) remove(g *group, now time.Time, list ...*member) {
	for _, m := range list {
		m.answerJoin(joined{code: codeUnknownMember})
		m.answerSync(synced{code: codeUnknownMember})
		delete(g.members, m.id)
		if m.instance != nil && g.instances[*m.instance] == m.id {
			delete(g.instances, *m.instance)
		}
	}
	s.rebalance(g, now)
}

// late does what a group's time has come for; mu is held.
func (s *Shard) late(g *group, now time.Time) {
	absent := (g.phase == completing || g.phase == stable && g.waitsForSync()) && !now.Before(g.sync)
	if absent {
		g.sync = now.Add(max(g.patience(), time.Second))
	}
	var gone []*member
	for _, m := range g.byID() {
		if !m.waits() && now.Sub(m.seen) >= m.session || absent && !m.asked {
			gone = append(gone, m)
		}
	}
	if len(gone) > 0 {
		s.counts.Expired += uint64(len(gone))
		s.remove(g, now, gone...)
	}
	s.silent(g, now)
	pending := len(g.pending)
	maps.DeleteFunc(g.pending, func(_ string, until time.Time) bool { return !now.Before(until) })
	if g.phase != joining {
		return
	}
	switch {
	case now.Before(g.gather):
		if len(g.pending) < pending {
			s.rebalance(g, now) // nobody else may be missing
		}
	case g.first && g.grown && g.more > 0: // somebody came meanwhile: more may follow
		wait := min(s.cfg.Settings().InitialDelay, g.more)
		g.gather, g.more, g.grown = now.Add(wait), g.more-wait, false
	default:
		s.generate(g, now)
	}
}

// groupBytesMax is what a record's key can hold of a name.
const groupBytesMax = 32767

func validGroup(name string) bool { return name != "" && len(name) <= groupBytesMax }
