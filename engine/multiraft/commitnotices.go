package multiraft

import (
	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
)

// After each commit, Raft sends its followers an append without entries, which only carries the commit index. Such a
// notice costs a write on the leader and a wake-up on each follower, although only a follower's consumers are waiting
// for it. Unless Config.AwaitsCommits says otherwise, notices therefore stay in the peer's batch until the next append
// to that peer, or until the next tick. No message is dropped or reordered.

// canWait reports whether m is a commit notice that the next tick may send. An append that begins below the commit
// index probes a follower that lags. The node itself reads the metadata group and the essential groups.
func (g *Group) canWait(m *raftpb.Message) bool {
	empty := m.Type == raftpb.MsgApp && len(m.Entries) == 0 && len(m.Context) == 0
	return empty && m.Commit <= m.Index && g.ticking && g.flowControlled()
}

// holdsNotices reports whether the peer's batch of appends can wait.
func (w *worker) holdsNotices(node ids.NodeID, p *peer) bool {
	awaits := w.m.cfg.AwaitsCommits
	return !p.urgent && awaits != nil && !awaits(node)
}

// sendNotices sends the notices that have waited.
func (w *worker) sendNotices() {
	for _, p := range w.peers {
		p.urgent = true
	}
	w.send()
}
