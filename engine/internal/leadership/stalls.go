package leadership

import (
	"errors"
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
// group stalls while it has work and completes none, although a majority of its replicas could do without the leader.
// After stallMax, whatever the cause, the node gives up its leaderships (health.View.Withdraw).
//
// The only excuse is a queue, which delays commits without a bound, and which another leader would have too. Either the
// cluster is overloaded, which shows as waits that end with a commit, or the majority needs a follower that is still
// catching up. A queue cannot explain a stall if no records reach the followers.

const (
	stallMax = 5 * time.Second
	// gapMax is the most that the time between two rounds adds to a stall. A long gap can be a pause of this process,
	// so one gap alone never completes a stall.
	gapMax = stallMax - roundInterval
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

	health     stallHealth
	waits      map[ids.GroupID]wait
	unanswered time.Duration // the stall of the workers; see missRound
}

// wait describes a group that has entries to commit.
type wait struct {
	term    ids.Term
	applied ids.LogIndex
	seen    time.Time
	late    bool          // two rounds have seen the same wait
	paused  bool          // the last round kept the stall, although the other replicas needed the leader
	stall   time.Duration // for how long the other replicas have been able to do without the leader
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
	s.unanswered = 0
	var name string
	var stalled time.Duration
	for _, r := range led {
		length, tooLong := s.observe(r.Group, r.view, now)
		if tooLong && length > stalled {
			name, stalled = fmt.Sprintf("%s/%d", r.Name, r.Number), length
		}
	}
	if controller != nil {
		length, tooLong := s.observe(cfg.Meta.Group, controller, now)
		if tooLong {
			name, stalled = "the metadata", length
		}
	}
	s.forgetUnseen(now)
	if stalled > 0 {
		s.withdraw(cfg, fmt.Errorf("it committed nothing to %s for %v, although the other replicas could", name,
			stalled.Round(time.Second)))
	}
}

// missRound judges a round that a Raft worker has not answered within roundTimeout. The worker's groups commit nothing,
// and the followers of an idle group hold no election while the node sends heartbeats.
func (s *Stalls) missRound(cfg *Config) {
	tooLong := s.observeMissedRound(cfg.Meta.OtherNodes())
	if tooLong && !cfg.Health.Of(cfg.Meta.Node).Withdrawn {
		s.withdraw(cfg, errors.New("a Raft worker does not respond"))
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
	w, known := s.waits[v.group]
	known = known && w.term == v.Term
	if known && w.late && status.Applied > w.applied {
		s.health.NoteLateCommit()
	}
	if status.Applied >= status.Last {
		return 0, false
	}
	if !known || status.Applied != w.applied {
		s.waits[v.group] = wait{term: v.Term, applied: status.Applied, seen: now}
		return 0, false
	}
	followers, majority := responsiveFollowers(g, v)
	stall := s.extend(w.stall, now.Sub(w.seen), v.group, followers, majority)
	// A follower is silent for a moment while its route changes. One such round only pauses the stall.
	w.paused = stall == 0 && !w.paused
	if !w.paused {
		w.stall = stall
	}
	w.seen, w.late = now, true
	s.waits[v.group] = w
	return stall, stall >= stallMax && !s.waitsInQueue(g, v, majority)
}

// observeMissedRound is observe for the groups of a worker that does not answer. Their members cannot be read, so any
// two other nodes stand for a majority, and the metadata group, which needs the least of them, stands for all groups.
// A queue is no excuse, because a worker never waits for a disk or a peer.
func (s *Stalls) observeMissedRound(otherNodes []ids.NodeID) (tooLong bool) {
	s.unanswered = s.extend(s.unanswered, roundTimeout, ids.MetadataGroup, otherNodes, ids.Majority(3))
	return s.unanswered >= stallMax
}

// extend adds the time since the previous round to a stall. It returns 0 unless the given nodes include a connected
// majority that could commit in the group. It modifies the list.
func (s *Stalls) extend(stall, elapsed time.Duration, g ids.GroupID, nodes []ids.NodeID, majority int) time.Duration {
	able := slices.DeleteFunc(nodes, func(n ids.NodeID) bool { return !s.health.Of(n).CanCommit(g) })
	if !s.includeMajority(able, majority) {
		return 0
	}
	return stall + min(elapsed, gapMax)
}

// waitsInQueue reports whether a queue explains the stall of a group.
func (s *Stalls) waitsInQueue(g ledGroup, v *groupView, majority int) bool {
	receiving, caughtUp := 1, 1 // both counts include the leader
	for _, m := range v.Members {
		if m.Learner || m.ID == g.Replica() {
			continue
		}
		node := s.health.Of(g.NodeOf(m.ID))
		if !node.CanCommit(v.group) {
			continue
		}
		if node.ExchangesRecords() {
			receiving++
		}
		// After an election, a follower's position is unknown until it acknowledges an append. That shows no queue.
		unknown := m.Match == 0 && m.Silent <= responsiveTicks
		if (unknown || v.mayLead(m.ID)) && !node.CatchingUp {
			caughtUp++
		}
	}
	if receiving < majority {
		return false
	}
	return caughtUp < majority || s.health.Overloaded()
}

// forgetUnseen ends the waits that the current round has not confirmed.
func (s *Stalls) forgetUnseen(now time.Time) {
	maps.DeleteFunc(s.waits, func(_ ids.GroupID, w wait) bool { return !w.seen.Equal(now) })
}

// responsiveFollowers returns the nodes of the other voters that answer the leader, and the size of a majority.
func responsiveFollowers(g ledGroup, v *groupView) (nodes []ids.NodeID, majority int) {
	voters := 0
	for _, m := range v.Members {
		if m.Learner {
			continue
		}
		voters++
		if m.ID != g.Replica() && m.Silent <= responsiveTicks {
			nodes = append(nodes, g.NodeOf(m.ID))
		}
	}
	return nodes, ids.Majority(voters)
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
