package multiraft

import (
	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/events"
	"dyno/engine/ids"
)

// A leader's replica creates a snapshot in replica/snapshotsend.go, from the result of Snapshots.Take. The worker then
// sends the MsgSnap like any other message (see worker.queueMessage and worker.send), in the traffic class that
// transport.LaneOf selects. The receiver handles the message in snapshotinstall.go.

// reportSnapshotSent counts a snapshot that the group g sends to the given node, and emits a SnapshotSent event.
func (w *worker) reportSnapshotSent(g *Group, node ids.NodeID, m *raftpb.Message) {
	w.counts.sentSnapshots.Add(1)
	w.m.cfg.Listener.Event(events.SnapshotSent{
		Group: g.spec.Group, To: ids.ReplicaID(m.To), Peer: node,
		Index: ids.LogIndex(m.Snapshot.Metadata.Index), Bytes: int64(len(m.Snapshot.Data)),
	})
}
