package multiraft

import (
	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
)

// After each commit, Raft sends its followers an append without entries, which only carries the commit index. Such a
// notice costs a write on the leader and a wake-up on each follower, although only a follower's consumers are waiting
// for it. Unless Config.AwaitsCommits says otherwise, notices therefore stay in the peer's batch until the next append
// to that peer, or until the next tick. No message is dropped or reordered.

// canWait reports whether m is a commit notice that the next tick may send. An empty append without a new commit index,
// or one that begins below that index, probes the follower. Groups without flow control have no links, and never wait.
func (l *link) canWait(m *raftpb.Message) bool {
	empty := len(m.Entries) == 0 && len(m.Context) == 0
	isNotice := empty && m.Commit > l.commit && m.Commit <= m.Index
	return isNotice && l.group.ticking
}

// holdsNotices reports whether the peer's batch of appends can wait. It cannot while the worker writes: the peer
// is then likely to be busy too, and a notice makes the peer pass on its gathered proposals sooner; see gatherBytes.
func (w *worker) holdsNotices(node ids.NodeID, p *peer) bool {
	if p.urgent || len(w.inflight) > 0 {
		return false
	}
	awaits := w.m.cfg.AwaitsCommits
	return awaits != nil && !awaits(node)
}

// sendNotices sends the notices that have waited.
func (w *worker) sendNotices() {
	for _, p := range w.peers {
		p.urgent = true
	}
	w.send()
}
