package multiraft

import (
	"slices"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/mutant"
)

// Move describes a replica reassignment in progress: the group's current members, its target members, and the leader's
// view of their progress. Next is a pure function of these values, so any leader can take the next step, and no step is
// lost or repeated. The steps are:
//
//  1. Add the joining replicas as learners, which receive the log but do not vote.
//  2. Wait until they have stored that change, and are at most Lag entries behind.
//  3. Promote the learners and remove the leaving voters in one joint change (Raft thesis section 4.3).
//  4. Commit a no-op entry, called a barrier, after that change.
//  5. Wait until the joining replicas have stored that change too. A leaving replica may have the only intact copy of
//     an earlier entry, so its data must not be deleted before then.
//
// No voter is removed until a majority of the target voters is responsive and caught up. A leader never proposes its
// own removal. Instead it transfers leadership to a voter that stays in the group. If there is no such voter yet, the
// joining replicas are promoted first. So a reassignment never leaves the group without a leader.
type Move struct {
	Self     ids.ReplicaID      // id of the leader that drives the reassignment
	Have     *replica.Members   // current membership, as applied by the leader
	Want     []ids.ReplicaID    // the voters that the group should have after the reassignment
	Joining  []ids.ReplicaID    // the replicas in Want that the reassignment has added
	Observe  []ids.ReplicaID    // the replicas that are to remain learners permanently
	Progress []replica.Progress // progress of each member
	Commit   ids.LogIndex
	Lag      ids.LogIndex    // a member is caught up only if it is at most this many entries behind
	Silence  int             // a member is caught up only if it has responded within this many ticks
	Barred   []ids.ReplicaID // replicas that should not lead because their nodes accept no new work
}

// Step is the leader's next action in a reassignment. At most one field is set. If none is set, the leader must wait.
type Step struct {
	Change   *Change       // membership change to propose
	Transfer ids.ReplicaID // replica to transfer leadership to, because this leader is leaving
	// Barrier tells the leader to propose a no-op entry and wait until the entry is committed. A majority has then
	// stored a commit index that covers all earlier entries. From then on a restarted member recovers the latest
	// membership, so the replica of a removed member can be deleted safely. Applying the entry also makes Raft leave a
	// joint configuration.
	Barrier bool
	// Done tells the leader to propose a final no-op entry. If the membership is unchanged once that entry is
	// committed, the reassignment is complete. This final check is needed because a new leader's log may contain an
	// unapplied membership change from its predecessor.
	Done bool
}

// Next returns the action that the leader must take next to advance the reassignment.
func (m *Move) Next() Step {
	if len(m.Have.Outgoing) > 0 {
		return Step{Barrier: true}
	}
	var c Change
	waits := false
	for _, id := range m.Want {
		switch {
		case slices.Contains(m.Have.Voters, id):
		case !slices.Contains(m.Have.Learners, id):
			c.Learn = append(c.Learn, id)
		case m.CaughtUp(id) && m.hasMembers(id) || mutant.EarlyPromote.On():
			c.Vote = append(c.Vote, id)
		default:
			waits = true // the learner is still catching up
		}
	}
	var demoted []ids.ReplicaID
	for _, id := range m.Observe {
		if slices.Contains(m.Have.Voters, id) {
			demoted = append(demoted, id)
		} else if !slices.Contains(m.Have.Learners, id) {
			c.Learn = append(c.Learn, id)
		}
	}
	if len(c.Learn) > 0 {
		return Step{Change: &Change{Learn: c.Learn}}
	}
	if waits {
		return Step{}
	}
	for _, id := range slices.Concat(m.Have.Voters, m.Have.Learners) {
		if !slices.Contains(m.Want, id) && !slices.Contains(m.Observe, id) {
			c.Remove = append(c.Remove, id)
		}
	}
	c.Learn = demoted
	if len(c.Vote)+len(c.Remove)+len(c.Learn) == 0 {
		return Step{Done: !slices.ContainsFunc(m.Joining, func(id ids.ReplicaID) bool { return !m.hasMembers(id) })}
	}
	if slices.Contains(c.Remove, m.Self) || slices.Contains(c.Learn, m.Self) {
		if to := m.successor(); to != 0 {
			return Step{Transfer: to}
		}
		if len(c.Vote) == 0 {
			return Step{} // no voter that stays in the group is ready to become the leader
		}
		c.Remove, c.Learn = nil, nil
	}
	isVoter := func(id ids.ReplicaID) bool { return slices.Contains(m.Have.Voters, id) }
	if (len(c.Learn) > 0 || slices.ContainsFunc(c.Remove, isVoter)) && !m.canContinue() {
		return Step{}
	}
	return Step{Change: &c}
}

// hasMembers reports whether a member has stored the current membership, and thus every earlier entry. A small lag does
// not show this, because a member can be stuck before an entry that the leader cannot read.
func (m *Move) hasMembers(id ids.ReplicaID) bool {
	return id == m.Self ||
		slices.ContainsFunc(m.Progress, func(p replica.Progress) bool { return p.ID == id && p.Match >= m.Have.At })
}

// canContinue reports whether a majority of the reassignment's target voters is caught up. The group then stays
// available when the old voters are removed.
func (m *Move) canContinue() bool {
	able := 0
	for _, id := range m.Want {
		if id == m.Self || m.CaughtUp(id) {
			able++
		}
	}
	return able >= ids.Majority(len(m.Want))
}

// successor returns a voter that stays in the group and can take over the leadership, or 0 if there is none.
func (m *Move) successor() ids.ReplicaID {
	for _, id := range m.Want {
		if slices.Contains(m.Have.Voters, id) && m.CaughtUp(id) && !slices.Contains(m.Barred, id) {
			return id
		}
	}
	return 0
}

// CaughtUp reports whether a member is at most Lag entries behind and has responded recently. A member that has
// acknowledged nothing to this leader never counts as caught up, even if the log is short. Such a member may not exist
// yet.
func (m *Move) CaughtUp(id ids.ReplicaID) bool {
	for i := range m.Progress {
		if p := &m.Progress[i]; p.ID == id {
			return p.Match > 0 && p.Match+m.Lag >= m.Commit && p.Silent <= m.Silence
		}
	}
	return false
}
