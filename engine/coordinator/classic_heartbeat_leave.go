package coordinator

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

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
	resp.ErrorCode = code
	if code != codeNone {
		return resp
	}
	m.lastSeen = time.Now()
	if g.phase == joining {
		resp.ErrorCode = codeRebalancing
	}
	return resp
}

// Leave answers a LeaveGroup request. In a group that uses the consumer protocol, it waits until the removal is
// committed.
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

// leave removes members and fills in the response. If it removed members of a consumer protocol group, it returns a
// channel that reports when the removal is committed. Otherwise it returns nil.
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
			delete(g.pending, id)
			if g.phase == joining {
				s.rebalance(g, time.Now()) // the rebalance may have been waiting only for the removed member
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

// leaver returns the id of the member to remove. A static member may be identified by its instance id alone.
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

// remove removes members from the group and starts a rebalance.
func (s *Shard) remove(g *group, now time.Time, list ...*member) {
	for _, m := range list {
		m.answerJoin(joinResult{code: codeUnknownMember})
		m.answerSync(syncResult{code: codeUnknownMember})
		delete(g.members, m.id)
		if m.instance != nil && g.instances[*m.instance] == m.id {
			delete(g.instances, *m.instance)
		}
	}
	s.rebalance(g, now)
}
