package leadership

import (
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/health"
	"dyno/engine/multiraft"
	"dyno/internal/mutant"
)

// Raft keeps a leader for as long as its heartbeats are answered. This file judges a leader by its work instead. A
// group stalls while it has entries to commit and applies none, although a majority of its replicas could do without
// the leader. If a stall lasts too long, whatever its cause, the node gives up its leaderships (health.View.Withdraw).
//
// Overload delays commits too, without a bound, and another leader would not help. It shows as stalls that end with a
// commit. So stallMax applies only while no node has had such a stall lately. The shorter blockedStallMax applies if
// the links to the followers are known to lose records, which overload does not cause.

const (
	stallMax        = 15 * time.Second
	blockedStallMax = 3 * time.Second
)

// stallHealth is the part of health.View that Stalls uses.
type stallHealth interface {
	Of(ids.NodeID) health.State
	Connected(from, to ids.NodeID) bool
	NoteLateCommit()
	Overloaded() bool
}

// Stalls watches the commits of the groups that a node leads.
type Stalls struct {
	Withdrawals atomic.Int64 // any goroutine may read it

	health stallHealth
	stalls map[ids.GroupID]stall
	unread time.Duration // for how long the workers have not answered the rounds
}

type stall struct {
	term    ids.Term
	applied ids.LogIndex
	length  time.Duration
	seen    time.Time
}

// ledGroup is the part of multiraft.Group that Stalls uses.
type ledGroup interface {
	Replica() ids.ReplicaID
	NodeOf(ids.ReplicaID) ids.NodeID
	Status() multiraft.Status
}

// round judges all groups that the node leads. The view of the metadata group is nil unless this node is the
// controller.
func (s *Stalls) round(cfg *Config, controller *groupView, led []ledReplica) {
	now := time.Now()
	s.unread = 0
	var name string
	var stalled time.Duration
	for _, r := range led {
		if length, tooLong := s.observe(r.Group, r.view, now); tooLong && length > stalled {
			name, stalled = fmt.Sprintf("%s/%d", r.Name, r.Number), length
		}
	}
	if controller != nil {
		if length, tooLong := s.observe(cfg.Meta.Group, controller, now); tooLong {
			name, stalled = "the metadata", length
		}
	}
	s.forgetUnseen(now)
	if stalled > 0 {
		s.withdraw(cfg, fmt.Errorf("it committed nothing to %s for %v, although the other replicas could", name,
			stalled.Round(time.Second)))
	}
}

// missRound records that a worker has not answered for roundTimeout. Its groups commit nothing, and the followers of an
// idle group hold no election while the node sends heartbeats.
func (s *Stalls) missRound(cfg *Config) {
	s.unread += roundTimeout
	if s.unread >= stallMax && !cfg.Health.Of(cfg.Meta.Node).Withdrawn {
		s.withdraw(cfg, fmt.Errorf("a Raft worker has not responded for %v", s.unread))
	}
}

func (s *Stalls) withdraw(cfg *Config, cause error) {
	if !mutant.KeepStalled.On() && cfg.Health.Withdraw(cause) {
		s.Withdrawals.Add(1)
		cfg.Log.Warn("this node cannot commit: giving up its leaderships", "err", cause)
	}
}

// observe records the state of one group, and returns for how long the group has stalled.
func (s *Stalls) observe(g ledGroup, v *groupView, now time.Time) (length time.Duration, tooLong bool) {
	status := g.Status()
	applied := status.Applied
	st, known := s.stalls[v.group]
	if st.length > 0 && st.term == v.Term && applied > st.applied {
		s.health.NoteLateCommit()
	}
	if applied >= status.Last {
		return 0, false
	}
	if !known || st.term != v.Term || st.applied != applied {
		s.stalls[v.group] = stall{term: v.Term, applied: applied, seen: now}
		return 0, false
	}
	able, majority := s.ableFollowers(g, v)
	if !s.includeMajority(able, majority) {
		return 0, false
	}
	st.length += min(now.Sub(st.seen), roundTimeout) // a longer time means that this process was paused
	st.seen = now
	s.stalls[v.group] = st
	length = st.length
	blocked := func(n ids.NodeID) bool { return !s.health.Of(n).ExchangesRecords() }
	if reachable := slices.DeleteFunc(able, blocked); 1+len(reachable) < majority {
		return length, length >= blockedStallMax
	}
	return length, length >= stallMax && !s.health.Overloaded()
}

// forgetUnseen ends the stalls that the current round has not confirmed.
func (s *Stalls) forgetUnseen(now time.Time) {
	maps.DeleteFunc(s.stalls, func(_ ids.GroupID, st stall) bool { return !st.seen.Equal(now) })
}

// ableFollowers returns the nodes of the other voters that could store and lead, and the size of a majority.
func (s *Stalls) ableFollowers(g ledGroup, v *groupView) (able []ids.NodeID, majority int) {
	voters := 0
	for _, m := range v.Members {
		if m.Learner {
			continue
		}
		voters++
		node := s.health.Of(g.NodeOf(m.ID))
		if m.ID != g.Replica() && node.CanCommit() && m.Silent <= responsiveTicks {
			able = append(able, node.Node)
		}
	}
	return able, ids.Majority(voters)
}

// includeMajority reports whether one of the nodes reaches a majority among them.
func (s *Stalls) includeMajority(nodes []ids.NodeID, majority int) bool {
	return slices.ContainsFunc(nodes, func(leader ids.NodeID) bool {
		reached := 0
		for _, n := range nodes {
			if s.health.Connected(leader, n) {
				reached++
			}
		}
		return reached >= majority
	})
}
