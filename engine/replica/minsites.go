package replica

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// A topic may require that a record reaches several sites before it is readable or acknowledged (min.insync.sites).
// Raft is unaware of this requirement: it elects and commits as usual, and members apply all committed entries. Only
// the visible index is held back. It is the index of the last entry that the state machine exposes to readers:
//
//   - The leader advances the visible index to the newest committed entry that is durable in the required number of
//     sites. It sends the index to followers in RejectHint, a field that Raft does not use in a leader's messages.
//   - A follower uses the visible index that the leader sends.
//   - A restarted member takes the visible index from the commit index in its hard state. The stored commit index is
//     never higher than the visible index, unless a membership change forces it higher.
//
// So if N sites are required, a record that has been read survives the loss of N-1 sites. There is one exception: a
// member that stores a membership change and then restarts exposes all entries that were committed before the change.

// Sites maps the members of a group to their sites, and sets how many sites must store an entry before it becomes
// visible. The zero value imposes no requirement.
type Sites struct {
	Min int // required number of sites; 0 and 1 impose no requirement
	Of  map[ids.ReplicaID]string
}

// count returns the number of distinct sites that host members of the group.
func (s *Sites) count() int {
	named := map[string]bool{}
	for _, site := range s.Of {
		named[site] = true
	}
	return len(named)
}

// VisibilityLimiter is a state machine that can hide applied entries from its readers.
type VisibilityLimiter interface {
	// Show lets readers see the entries up to and including the index upTo. The group's worker calls it. The index
	// never decreases from one call to the next, unless the previous call passed ShowAll.
	Show(upTo ids.LogIndex)
}

// Shower is an alias of VisibilityLimiter.
//
// Deprecated: Use VisibilityLimiter.
type Shower = VisibilityLimiter

// ShowAll is the argument to VisibilityLimiter.Show that lets readers see all applied entries.
const ShowAll = ids.LogIndex(math.MaxUint64)

// SetSites changes how many sites must store an entry before readers see it. It takes effect at the next Process call.
func (r *Replica) SetSites(s Sites) {
	s.Min = min(s.Min, s.count()) // never wait for more sites than the group has
	r.sites = s
	if s.Min > 1 && r.visibleIndex == ShowAll {
		r.setVisibleIndex(r.applied) // entries that were visible stay visible
	}
}

func (r *Replica) setVisibleIndex(upTo ids.LogIndex) {
	if upTo == r.visibleIndex {
		return
	}
	r.visibleIndex = upTo
	if s, ok := r.sm.(VisibilityLimiter); ok {
		s.Show(upTo)
	}
}

// advanceVisibleIndex updates the index of the last entry that readers may see. It does nothing on a follower.
func (r *Replica) advanceVisibleIndex() {
	switch {
	case r.role.State != Leader:
	case r.sites.Min <= 1 || mutant.OneSite.On():
		r.setVisibleIndex(ShowAll)
	default:
		if r.visibleIndex == ShowAll { // a previous leader did not know of the topic's min.insync.sites
			r.setVisibleIndex(r.applied)
		}
		if r.visibleIndex < r.commit {
			r.setVisibleIndex(max(r.visibleIndex, min(r.siteReplicatedIndex(), r.commit)))
		}
	}
}

// siteReplicatedIndex returns the index of the newest entry that is durable in the required number of sites. Only the
// copies on voters count.
func (r *Replica) siteReplicatedIndex() ids.LogIndex {
	if r.singleVoter.on {
		return 0 // all replicas are in one site, but several sites are required
	}
	best := map[string]ids.LogIndex{}
	r.node.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if site, ok := r.sites.Of[ids.ReplicaID(id)]; ok && slices.Contains(r.conf.Voters, id) { // skip outgoing voters
			best[site] = max(best[site], ids.LogIndex(pr.Match))
		}
	})
	if len(best) < r.sites.Min {
		return 0
	}
	held := make([]ids.LogIndex, 0, len(best))
	for _, index := range best {
		held = append(held, index)
	}
	slices.Sort(held)
	return held[len(held)-r.sites.Min]
}

// attachVisibleIndex stores in m the index of the last readable entry, if m goes from a leader to a follower.
func (r *Replica) attachVisibleIndex(m *raftpb.Message) {
	if r.visibleIndex != ShowAll && fromLeader(m) {
		m.RejectHint = uint64(r.visibleIndex) + 1
	}
}

// adoptVisibleIndex takes the index of the last entry that readers may see from m, if m comes from a current leader.
func (r *Replica) adoptVisibleIndex(m *raftpb.Message) {
	switch {
	case !fromLeader(m) || ids.Term(m.Term) < r.role.Term:
	case m.RejectHint == 0:
		r.setVisibleIndex(ShowAll)
	case r.visibleIndex == ShowAll:
		r.setVisibleIndex(max(r.applied, ids.LogIndex(m.RejectHint-1)))
	default:
		r.setVisibleIndex(max(r.visibleIndex, ids.LogIndex(m.RejectHint-1)))
	}
}

func fromLeader(m *raftpb.Message) bool {
	return m.Type == raftpb.MsgApp || m.Type == raftpb.MsgHeartbeat || m.Type == raftpb.MsgSnap
}
