package coordinator

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file implements the classic protocol, in which one of the members assigns the partitions:
//
//	JoinGroup   A generation begins when all members have joined or the rebalance times out. One
//	            member, the leader, receives the list of members and their subscriptions.
//	SyncGroup   The leader submits the assignment. Once it is committed, each member gets its part.
//	Heartbeat   Keeps a member's session alive and notifies the member of a rebalance.
//
// The behaviour follows the classic groups of Kafka 4.0's GroupMetadataManager. This includes the order of the checks,
// which determines the error that a client gets.

// Join answers a JoinGroup request. It blocks until the next generation begins or the "gone" channel is closed. The
// caller closes that channel when the client disconnects or the node stops.
func (s *Shard) Join(gone <-chan struct{}, req *kmsg.JoinGroupRequest, c Client) *kmsg.JoinGroupResponse {
	resp := req.ResponseKind().(*kmsg.JoinGroupResponse)
	answer := make(chan joinResult, 1)
	if now := s.join(req, c, answer); now != nil {
		answer <- *now
	}
	var a joinResult
	select {
	case a = <-answer:
	case <-gone:
		a = joinResult{code: codeNotCoordinator, id: req.MemberID}
	case <-s.ctx.Done(): // a stopped shard no longer delivers the results of pending appends
		a = joinResult{code: codeNotCoordinator, id: req.MemberID}
	}
	a.code = cmp.Or(a.code, s.await(s.ctx, a.committed))
	resp.ErrorCode = a.code
	resp.MemberID = a.id
	resp.Generation = -1
	resp.Protocol, resp.ProtocolType = &a.protocol, &a.kind
	if a.code != codeNone {
		if req.Version >= 7 {
			resp.Protocol, resp.ProtocolType = nil, nil
		}
		return resp
	}
	resp.Generation = a.generation
	resp.LeaderID = a.leader
	resp.Members = a.members
	resp.SkipAssignment = a.skip
	return resp
}

// join adds a member to its group. If the result is available immediately, join returns it. Otherwise join returns nil,
// and the result is later sent to the given channel.
func (s *Shard) join(req *kmsg.JoinGroupRequest, c Client, answer chan joinResult) *joinResult {
	set, session := s.cfg.Settings(), millis(req.SessionTimeoutMillis)
	refuse := func(code int16) *joinResult { return &joinResult{code: code, id: req.MemberID} }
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
	knowsNoMember := g == nil || g.usesConsumerProtocol() && len(g.consumers)+len(g.pending) == 0
	if req.MemberID != "" && knowsNoMember {
		return refuse(codeUnknownMember)
	}
	if g == nil {
		if !s.admitsGroup(req.Group) {
			return refuse(codeGroupFull)
		}
		g = s.group(req.Group)
		g.retained = true
	}
	defer s.schedule(g)
	if req.ProtocolType == "" || len(req.Protocols) == 0 {
		return refuse(codeInconsistentProtocol)
	}
	now := time.Now()
	m := &member{id: req.MemberID, instance: req.InstanceID, client: c, session: session,
		rebalance: millis(req.RebalanceTimeoutMillis), protocols: req.Protocols, lastSeen: now}
	if req.Version == 0 {
		m.rebalance = m.session
	}
	if len(g.consumers) > 0 {
		return s.joinConsumers(g, req, m, set.MembersMax)
	}
	return s.joinClassic(g, req, m, answer, set.MembersMax)
}

// joinClassic is the part of the join method for a classic group. The member argument is built from the request.
func (s *Shard) joinClassic(g *group, req *kmsg.JoinGroupRequest, m *member, answer chan joinResult,
	membersMax int) *joinResult {
	refuse := func(code int16) *joinResult { return &joinResult{code: code, id: req.MemberID} }
	_, pending := g.pending[m.id]
	known, now := g.members[m.id], m.lastSeen
	if code := g.admits(m, req.ProtocolType, membersMax, known != nil || pending); code != codeNone {
		return refuse(code)
	}
	previous, growth := known, m.size()+2*(len(req.ProtocolType)-len(g.kind))
	if m.instance != nil {
		previous = g.members[g.instances[*m.instance]]
	}
	if previous != nil {
		growth -= previous.size()
	}
	switch {
	case m.id != "" && known == nil && !pending:
		return refuse(codeUnknownMember)
	case !s.reserve(g, growth, previous != nil):
		return refuse(codeGroupFull)
	case known != nil:
		return s.rejoin(g, known, m, answer, now)
	case m.id == "" && m.instance != nil:
		m.id = s.newMemberID(*m.instance)
		if previous != nil {
			return s.replace(g, previous, m, answer, now, req.Version >= 9)
		}
	case m.id == "":
		m.id = s.newMemberID(m.client.ID)
		// Require the client to rejoin with its new id, so that a lost response leaves no orphaned member (KIP-394).
		if req.Version >= 4 {
			put(&g.pending, m.id, now.Add(m.session))
			return &joinResult{code: codeMemberIDRequired, id: m.id}
		}
	}
	delete(g.pending, m.id)
	g.kind = req.ProtocolType
	put(&g.members, m.id, m)
	if m.instance != nil {
		put(&g.instances, *m.instance, m.id)
	}
	m.joining, g.grown = answer, true
	s.rebalance(g, now)
	return nil
}

// distinctProtocols drops protocols with duplicate names, so that a member is counted only once per protocol. It
// copies the metadata, which would otherwise keep the whole request in memory.
func distinctProtocols(list []kmsg.JoinGroupRequestProtocol) []kmsg.JoinGroupRequestProtocol {
	seen := map[string]bool{}
	var distinct []kmsg.JoinGroupRequestProtocol
	for _, p := range list {
		if !seen[p.Name] {
			seen[p.Name] = true
			distinct = append(distinct, kmsg.JoinGroupRequestProtocol{Name: p.Name, Metadata: slices.Clone(p.Metadata)})
		}
	}
	return distinct
}

// admits returns codeNone if m may join or rejoin the group, and otherwise the error code.
func (g *group) admits(m *member, kind string, membersMax int, known bool) int16 {
	switch {
	case !g.isCompatible(kind, m.protocols):
		return codeInconsistentProtocol
	case m.id != "" && m.instance != nil && g.instances[*m.instance] == "":
		return codeUnknownMember
	case m.id != "" && m.instance != nil && g.instances[*m.instance] != m.id:
		return codeFencedInstance
	}
	knownInstance := m.instance != nil && g.instances[*m.instance] != ""
	if !known && !knownInstance && len(g.members)+len(g.pending) >= membersMax {
		return codeGroupFull
	}
	return codeNone
}

// rejoin handles a JoinGroup from an existing member. A member rejoins because the group is rebalancing, because its
// subscription has changed, or because it missed a response.
func (s *Shard) rejoin(g *group, m, incoming *member, answer chan joinResult, now time.Time) *joinResult {
	lost := g.phase == completing || g.phase == stable && g.leader != m.id
	if lost && m.same(incoming.protocols) {
		m.lastSeen = now
		a := g.joinResult(m)
		return &a
	}
	m.answerJoin(joinResult{code: codeRebalancing}) // answers an earlier request that the client has abandoned
	m.session = incoming.session
	m.rebalance = incoming.rebalance
	m.protocols = incoming.protocols
	m.client = incoming.client
	m.lastSeen = now
	m.joining = answer
	s.rebalance(g, now)
	return nil
}

// joinResult returns m's JoinGroup result for the current generation.
func (g *group) joinResult(m *member) joinResult {
	a := joinResult{id: m.id, leader: g.leader, generation: g.generation, kind: g.kind, protocol: g.protocol}
	if m.id == g.leader {
		for _, o := range g.byID() {
			a.members = append(a.members, kmsg.JoinGroupResponseMember{MemberID: o.id, InstanceID: o.instance,
				ProtocolMetadata: o.metadata(g.protocol)})
		}
	}
	return a
}

// rebalance starts a rebalance if none is in progress, and completes it if all members have joined. The longest
// rebalance timeout of any member limits the wait for missing members. mu must be held.
func (s *Shard) rebalance(g *group, now time.Time) {
	if g.phase != joining {
		for _, m := range g.members {
			m.answerSync(syncResult{code: codeRebalancing})
		}
		g.initial = g.phase == empty
		g.phase, g.planned = joining, nil
		g.delayLeft = g.rebalanceTimeout()
		if g.initial { // more members are likely to join an empty group, so wait; see handleDeadlines
			wait := min(s.cfg.Settings().InitialDelay, g.delayLeft)
			g.joinDeadline = now.Add(wait)
			g.delayLeft -= wait
			g.grown = false
		} else {
			g.joinDeadline = now.Add(g.delayLeft)
		}
	}
	if !g.initial && len(g.pending) == 0 && g.allJoined() {
		s.startGeneration(g, now)
	}
}

// startGeneration starts the next generation with the members that have joined. Static members that have not joined
// stay in the group until their sessions expire.
func (s *Shard) startGeneration(g *group, now time.Time) {
	maps.DeleteFunc(g.members, func(_ string, m *member) bool { return m.joining == nil && m.instance == nil })
	if len(g.members) == 0 {
		s.makeEmpty(g)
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
		if g.leader == "" { // only absent static members remain; wait until they rejoin or expire
			g.joinDeadline = now.Add(max(g.rebalanceTimeout(), time.Second))
			return
		}
	}
	g.generation++
	s.counts.Rebalances++
	g.phase = completing
	g.initial = false
	g.protocol = g.selectProtocol()
	g.syncDeadline = now.Add(max(g.rebalanceTimeout(), time.Second))
	for _, m := range g.byID() {
		m.hasSynced = m.joining == nil // expect no SyncGroup from an absent static member
		if m.joining != nil {
			m.lastSeen = now
			m.answerJoin(g.joinResult(m))
		}
	}
}

// makeEmpty marks a group as empty after it has lost its last member.
func (s *Shard) makeEmpty(g *group) {
	g.generation++
	g.phase = empty
	g.initial = false
	g.protocol = ""
	g.leader = ""
	g.planned = nil
	g.sinceMS = s.cfg.NowMS()
	// A failed write is harmless: the next coordinator expires the old members and then empties the group.
	unwritten := func(err error) {
		if err != nil {
			s.cfg.Logger.Warn("failed to store an empty consumer group", "group", g.name, "err", err)
		}
	}
	if err := s.store(g, unwritten); err != nil {
		unwritten(err)
	}
}

// store appends the group's metadata record to the log. Unless store returns an error, it calls the given callback with
// mu held when the append completes.
func (s *Shard) store(g *group, done func(err error)) error {
	w := newBatch(s.cfg.NowMS())
	g.stored = g.record(w.nowMS)
	w.add(groupKey(g.name), g.stored)
	if g.savedEpoch != 0 || g.dropped != nil { // the group previously used the consumer protocol
		w.add(epochKey(g.name), nil)
		g.epoch = 0
		g.savedEpoch = 0
		g.assignedEpoch = 0
	}
	return s.appendWithDropped(g, w, done)
}

// Sync answers a SyncGroup request. It blocks until the leader's assignment is committed or the "gone" channel is
// closed.
func (s *Shard) Sync(gone <-chan struct{}, req *kmsg.SyncGroupRequest) *kmsg.SyncGroupResponse {
	resp := req.ResponseKind().(*kmsg.SyncGroupResponse)
	answer := make(chan syncResult, 1)
	if now := s.sync(req, answer); now != nil {
		answer <- *now
	}
	var a syncResult
	select {
	case a = <-answer:
	case <-gone:
		a = syncResult{code: codeNotCoordinator}
	case <-s.ctx.Done():
		a = syncResult{code: codeNotCoordinator}
	}
	if code := s.await(s.ctx, a.committed); code != codeNone {
		a = syncResult{code: code}
	}
	resp.ErrorCode, resp.MemberAssignment = a.code, a.assignment
	if a.code == codeNone {
		resp.ProtocolType, resp.Protocol = &a.kind, &a.protocol
	}
	return resp
}

func (s *Shard) sync(req *kmsg.SyncGroupRequest, answer chan syncResult) *syncResult {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.consumerGroup(req.Group); g != nil {
		return s.syncConsumers(g, req)
	}
	g, m, code := s.member(req.Group, req.MemberID, req.InstanceID, req.Generation)
	switch {
	case code != codeNone:
		return &syncResult{code: code}
	// After a downgrade to the classic protocol, the member may expect a different assignment protocol.
	case g.phase == joining && g.leader == "":
		return &syncResult{code: codeRebalancing}
	case req.ProtocolType != nil && *req.ProtocolType != g.kind, req.Protocol != nil && *req.Protocol != g.protocol:
		return &syncResult{code: codeInconsistentProtocol}
	}
	defer s.schedule(g)
	m.lastSeen, m.hasSynced = time.Now(), true
	switch g.phase {
	case joining:
		return &syncResult{code: codeRebalancing}
	case stable:
		return &syncResult{kind: g.kind, protocol: g.protocol, assignment: m.assignment}
	}
	m.answerSync(syncResult{code: codeRebalancing}) // answers an earlier request that the client has abandoned
	m.syncing = answer
	if m.id == g.leader && g.planned == nil {
		if !s.plan(g, req.GroupAssignment) {
			s.assign(g, errNoMemory)
			return nil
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

// plan keeps the leader's assignment until it is committed, and reports whether the budget has room for it.
func (s *Shard) plan(g *group, list []kmsg.SyncGroupRequestGroupAssignment) bool {
	g.planned = map[string][]byte{}
	for _, a := range list {
		if g.members[a.MemberID] != nil {
			g.planned[a.MemberID] = slices.Clone(a.MemberAssignment)
		}
	}
	growth := 0
	for id, m := range g.members {
		growth += len(g.planned[id]) - len(m.assignment)
	}
	return s.reserve(g, 2*growth, true)
}

// assign sends each member its assignment. If the assignment could not be stored, it starts a new rebalance instead.
func (s *Shard) assign(g *group, err error) {
	if err != nil {
		for _, m := range g.members {
			m.answerSync(syncResult{code: CodeOf(err)})
		}
		s.rebalance(g, time.Now())
		return
	}
	g.phase = stable
	now := time.Now()
	for id, m := range g.members {
		m.assignment = g.planned[id]
		if m.syncing != nil {
			m.lastSeen = now
			m.answerSync(syncResult{kind: g.kind, protocol: g.protocol, assignment: m.assignment})
		}
	}
	g.planned = nil
}

// consumerGroup returns the named group if any of its members uses the consumer protocol, and nil otherwise. mu must be
// held.
func (s *Shard) consumerGroup(name string) *group {
	if g := s.groups[name]; s.state == nil && g != nil && len(g.consumers) > 0 {
		return g
	}
	return nil
}

// member looks up the sender of a request and checks its generation. mu must be held.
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

// newMemberID returns a unique member id that begins with the name, or with as much of the name as fits.
func (s *Shard) newMemberID(name string) string {
	suffix := "-" + s.cfg.NewID()
	return shorten(name, stringBytesMax-len(suffix)) + suffix
}

func validGroup(name string) bool { return name != "" && len(name) <= stringBytesMax }
