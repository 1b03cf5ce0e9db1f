package enginetest

import (
	"errors"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/metadata"
)

// moveReplicas performs one action of a replica reassignment: it changes the partition's target nodes in the metadata,
// lets a node see the metadata, or lets the leader execute the next step. Each action can happen late or while nodes
// are down, and a former leader can still attempt a step.
func (s *Sim) moveReplicas(n *Node) {
	p := s.rng.IntN(s.cfg.Partitions)
	switch r := s.rng.IntN(20); {
	case s.wiping != nil && r < 6:
		s.wipeNow()
	case r < 1 && s.wiping == nil:
		s.planMove(p)
	case r < 8:
		n.See()
	case r < 11:
		n.Step(p)
	default:
		if leader := s.c.Leader(p); leader != nil {
			leader.Step(p)
		}
	}
}

// planMove starts a replica reassignment, or changes or cancels the reassignment in progress.
func (s *Sim) planMove(p int) {
	under := s.c.Placed(p).Target != nil
	if under && s.rng.IntN(3) != 0 {
		return
	}
	var nodes []ids.NodeID
	if !under || s.rng.IntN(2) == 0 {
		nodes = s.pickNodes()
	}
	was := s.c.Placed(p).Move
	if err := s.c.Reassign(p, nodes); err != nil {
		s.c.Violation("cannot reassign p%d to nodes %v: %v", p, nodes, err)
		return
	}
	if now := s.c.Placed(p); now.Target != nil && now.Move != was {
		s.res.MovesBegun++
	}
}

// pickNodes picks the random nodes to which a partition is reassigned. It usually keeps the initial replication factor.
func (s *Sim) pickNodes() (nodes []ids.NodeID) {
	many := s.c.cfg.Replicas
	switch s.rng.IntN(8) {
	case 0:
		many--
	case 1:
		many++
	case 2:
		many = 1 + s.rng.IntN(s.cfg.Nodes)
	}
	for _, i := range s.rng.Perm(s.cfg.Nodes)[:min(max(1, many), s.cfg.Nodes)] {
		nodes = append(nodes, ids.NodeID(i+1))
	}
	return nodes
}

// wiped is the name under which disk wipes appear in the fault counts.
const wiped = "wiped disks"

// wipe picks a node whose disks Sim.wipeNow will later erase.
func (s *Sim) wipe() bool {
	if s.moves && s.wiping == nil {
		s.wiping = s.victim()
	}
	return false
}

// wipeNow erases the disks of the node that Sim.wipe picked, once the metadata allows it. While the node's replicas are
// moving, the wipe stays pending and no new move starts. If too few other replicas would remain, the wipe is abandoned.
// A wiped node restarts with new replica ids.
func (s *Sim) wipeNow() {
	n := s.wiping
	if !n.up {
		return
	}
	err := n.Wipe(s.rng.Uint64())
	if err == nil {
		s.res.Faults[wiped]++
		s.startLater(n)
	}
	if !errors.Is(err, metadata.ErrMoving) {
		s.wiping = nil
	}
}

// checkFinalMembers checks that the voters of a converged partition are the replicas in the metadata, and that there
// are no other members.
func (s *Sim) checkFinalMembers(p int) {
	var want []ids.ReplicaID
	for _, r := range s.c.Placed(p).Replicas {
		want = append(want, r.ID)
	}
	in := s.c.logs[p].members[len(s.c.logs[p].members)-1]
	if !slices.Equal(in.voters, with(nil, want)) || len(in.outgoing)+len(in.learners)+len(in.next) > 0 {
		s.c.Violation("p%d converged with members %+v, but the metadata has %v", p, in, want)
	}
}
