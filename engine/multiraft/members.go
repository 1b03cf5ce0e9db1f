package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// Members returns the group's membership as of this replica's applied index. It never blocks. The result is shared and
// must not be modified.
func (g *Group) Members() *replica.Members { return g.conf.Load() }

// SetMembers tells the group which node hosts each member, including the members that are about to join. The group
// takes ownership of the slice.
func (g *Group) SetMembers(list []Member) {
	if slices.Equal(list, *g.members.Load()) {
		return
	}
	g.members.Store(&list)
	g.m.monitor.addNodes(list)
}

// Renew forces the recovery of a group that has permanently lost its majority. It restarts this node's replica under a
// new id, in a group with the given voters; see replica.Replica.Renew. Renew returns once the replica has restarted.
func (g *Group) Renew(id, since ids.ReplicaID, voters []ids.ReplicaID, term ids.Term) error {
	result := make(chan error, 1)
	ok := g.w.box.call(func() {
		err := g.rep.Renew(id, since, voters, term)
		if err == nil {
			g.id.Store(uint64(id))
			conf := g.rep.Members()
			g.conf.Store(&conf)
			if g.rep.Sole() {
				g.rep.Campaign()
			}
		}
		g.w.touch(g)
		result <- err
	})
	if !ok {
		return replica.ErrStopped
	}
	return <-result
}

// Change describes a membership change: the replicas to add as learners, to make voters and to remove.
type Change struct {
	Learn  []ids.ReplicaID // these replicas become learners, which receive the log but do not vote
	Vote   []ids.ReplicaID // these replicas become voters
	Remove []ids.ReplicaID // these replicas leave the group
}

// ChangeMembers proposes a change and blocks until the leader has accepted the proposal. The change has taken effect
// once Members returns the new membership. ChangeMembers fails with ErrNotLeader if this replica is not the leader.
// Only one change can be in progress. A second change is silently ignored, so the caller must check Members and retry.
// A change of several members uses joint consensus, and Raft leaves the joint state automatically (Raft thesis section
// 4.3).
func (g *Group) ChangeMembers(c Change) error {
	var cc raftpb.ConfChangeV2
	add := func(kind raftpb.ConfChangeType, list []ids.ReplicaID) {
		for _, id := range list {
			cc.Changes = append(cc.Changes, raftpb.ConfChangeSingle{Type: kind, NodeID: uint64(id)})
		}
	}
	add(raftpb.ConfChangeAddLearnerNode, c.Learn)
	add(raftpb.ConfChangeAddNode, c.Vote)
	add(raftpb.ConfChangeRemoveNode, c.Remove)
	return g.ask(func() error { return g.rep.ChangeMembers(cc) })
}

// ReadChange decodes the membership change in a log entry with the given type and data (see wal.Record). ok is false if
// the entry is not a membership change. An empty Change means that the group leaves joint consensus.
func ReadChange(kind uint8, data []byte) (c Change, ok bool, err error) {
	var cc raftpb.ConfChangeV2
	switch raftpb.EntryType(kind) {
	case raftpb.EntryConfChangeV2:
		err = cc.Unmarshal(data)
	case raftpb.EntryConfChange:
		var one raftpb.ConfChange
		err = one.Unmarshal(data)
		cc = one.AsV2()
	default:
		return c, false, nil
	}
	for _, one := range cc.Changes {
		id := ids.ReplicaID(one.NodeID)
		switch one.Type {
		case raftpb.ConfChangeAddLearnerNode:
			c.Learn = append(c.Learn, id)
		case raftpb.ConfChangeAddNode:
			c.Vote = append(c.Vote, id)
		case raftpb.ConfChangeRemoveNode:
			c.Remove = append(c.Remove, id)
		}
	}
	return c, true, err
}

// SetSites sets the members' sites and the number of sites that must store an entry before it becomes visible. The map
// must not be modified afterwards.
func (g *Group) SetSites(s replica.Sites) {
	g.w.box.call(func() {
		g.rep.SetSites(s)
		g.rep.Wake()
		g.w.touch(g)
	})
}
