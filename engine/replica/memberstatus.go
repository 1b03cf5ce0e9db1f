package replica

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"dyno/engine/ids"
)

// Progress is a leader's view of one member of its group.
type Progress struct {
	ID      ids.ReplicaID
	Match   ids.LogIndex // index of the last entry that the member is known to have stored durably
	Silent  int          // ticks since the member last responded; 0 for the leader itself
	Learner bool
}

// lastContact tracks the tick at which each peer last responded. A new leader uses the tick of its election as the
// initial value for every peer.
type lastContact struct {
	now  uint64
	from uint64 // tick at which this replica became the leader
	last []peerContact
}

type peerContact struct{ peer, at uint64 }

func (h *lastContact) record(peer uint64) {
	for i := range h.last {
		if h.last[i].peer == peer {
			h.last[i].at = h.now
			return
		}
	}
	h.last = append(h.last, peerContact{peer, h.now})
}

// ticksSince returns the number of ticks since peer last responded.
func (h *lastContact) ticksSince(peer uint64) int {
	at := h.from
	for _, p := range h.last {
		if p.peer == peer {
			at = max(at, p.at)
		}
	}
	return int(h.now - at)
}

// Progress appends the progress of each member to the given slice, in no particular order. It appends nothing if this
// replica is not the leader.
func (r *Replica) Progress(into []Progress) []Progress {
	switch {
	case r.err != nil || r.role.State != Leader:
		return into
	case r.singleVoter.on:
		return append(into, Progress{ID: r.cfg.ID, Match: r.singleVoter.durable})
	}
	r.node.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
		p := Progress{ID: ids.ReplicaID(id), Match: ids.LogIndex(pr.Match), Learner: kind == raft.ProgressTypeLearner}
		if id != uint64(r.cfg.ID) {
			p.Silent = r.lastContact.ticksSince(id)
		}
		into = append(into, p)
	})
	return into
}
