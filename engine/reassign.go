package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/hosting"
)

// Replicas move in steps, each of which the partition's leader takes when the one before is
// done. The target is in the metadata, the current state in the group's own membership: so any
// leader goes on where another one stopped, and no step is lost or done twice.
//
//	metadata.Reassign     the replicas that join get ids, their nodes open them
//	the steps of multiraft.Move
//	metadata.Reassigned   the nodes that are no longer replicas delete their data

// move takes the next step of every move of a partition that this node leads;
// false where there is none. meta is the view of the metadata group, nil where
// another node leads it.
func (i *isr) move(ctx context.Context, meta *isrView) (moving bool) {
	n := i.node
	if meta != nil {
		var err error
		if moving, err = n.metaStep(ctx, meta); err != nil && !errors.Is(err, replica.ErrNotLeader) {
			n.cfg.Log.Warn("the metadata group's members could not be changed; it will be tried again", "node", n.identity.NodeID, "err", err)
		}
	}
	for list := range slices.Chunk(i.due(), movesMax) {
		moving = true
		if err := n.moveSteps(ctx, list); err != nil {
			n.cfg.Log.Warn("moves of replicas could not go on; they will be tried again", "node", n.identity.NodeID, "err", err)
		}
	}
	return moving
}

// stepPatience bounds a step, so that a partition without a majority leaves time to record the others.
const stepPatience = isrPatience / 2

// moveSteps takes a step of each move, side by side so that they share syncs, and records those that have ended. It
// first reads the current targets from the metadata group: a leader that does not know a newer plan would go on with
// the old one, and remove replicas that are needed again. The error is that of one of them.
func (n *Node) moveSteps(ctx context.Context, list []leading) error {
	if _, err := n.metaGroup.ReadIndex(ctx); err != nil {
		return err
	}
	step, cancel := context.WithTimeout(ctx, stepPatience)
	defer cancel()
	ends, errs := make([]*metadata.Reassigned, len(list)), make([]error, len(list))
	var steps sync.WaitGroup
	for i, h := range list {
		steps.Go(func() {
			var err error
			if ends[i], err = n.moveStep(step, h.Replica, h.view); err != nil && !errors.Is(err, replica.ErrNotLeader) {
				errs[i] = fmt.Errorf("%s-%d: %w", h.Name, h.Number, err)
			}
		})
	}
	steps.Wait()
	var ended []metadata.Reassigned
	for _, e := range ends {
		if e != nil {
			ended = append(ended, *e)
		}
	}
	return cmp.Or(n.endMoves(ctx, ended), cmp.Or(errs...))
}

// endMoves records moves that have ended: in one record, where every node can read that. Each record has all
// nodes look at all of their partitions.
func (n *Node) endMoves(ctx context.Context, list []metadata.Reassigned) error {
	if len(list) > 1 && n.meta.Image().Level() >= metadata.LevelSites {
		_, err := n.change(ctx, &metadata.ReassignedMany{Partitions: list})
		return err
	}
	for i := range list {
		if _, err := n.change(ctx, &list[i]); err != nil {
			return err
		}
	}
	return nil
}

// movesMax is how many partitions of a leader move at once. Each needs room for the old replicas and
// the new ones, which share the bytes that a node may send; so a large plan is carried out piece by
// piece.
const movesMax = 100

// due gives the partitions whose moves go on in this round: those that began first, and beyond movesMax
// those that wait for a node anyway.
func (i *isr) due() (list []leading) {
	n := i.node
	began := map[ids.GroupID]ids.LogIndex{}
	for _, h := range i.leading {
		if p := n.moveOf(h.Replica); p != nil {
			list = append(list, h)
			began[p.Group] = p.Move
		}
	}
	if len(list) <= movesMax {
		return list
	}
	slices.SortFunc(list, func(a, b leading) int {
		return cmp.Or(cmp.Compare(began[a.Group.ID()], began[b.Group.ID()]), cmp.Compare(a.Group.ID(), b.Group.ID()))
	})
	img, room := n.meta.Image(), movesMax
	return slices.DeleteFunc(list, func(h leading) bool {
		p := n.moveOf(h.Replica)
		if p == nil || slices.ContainsFunc(p.Target, func(n ids.NodeID) bool { b, ok := img.Broker(n); return !ok || !b.Taking() }) {
			return false
		}
		room--
		return room < 0
	})
}

// moveOf gives the metadata of a partition whose replicas move; nil where they do not, as far
// as this node knows.
func (n *Node) moveOf(h *hosting.Replica) *metadata.Partition {
	t, ok := n.meta.Image().TopicByID(h.Topic)
	if !ok || int(h.Number) >= len(t.Partitions) || t.Partitions[h.Number].Target == nil {
		return nil
	}
	return &t.Partitions[h.Number]
}

// moveStep takes one step, or none where one is under way. After the last one it gives the record that ends the move.
func (n *Node) moveStep(ctx context.Context, h *hosting.Replica, v *isrView) (*metadata.Reassigned, error) {
	p := n.moveOf(h)
	if p == nil {
		return nil, nil
	}
	move := v.moveTo(h.Group, nil)
	for _, node := range p.Target {
		move.Want = append(move.Want, p.On(node))
	}
	move.Barred = ineligible(n.meta.Image(), p.Replicas)
	step := move.Next()
	if step.Transfer != 0 && !h.Leadership.BeginTransfer() {
		return nil, nil
	}
	if step.Change != nil || step.Transfer != 0 {
		return nil, takeStep(h.Group, step)
	}
	if !step.Barrier && !step.Done {
		return nil, nil
	}
	if err := h.Command(ctx, partition.LogStartCommand(h.Offsets().LogStart)); err != nil || step.Barrier {
		return nil, err
	}
	same := false
	if err := h.Group.Call(ctx, func() { same = h.Group.Members().At == move.Have.At }); err != nil || !same {
		return nil, err
	}
	return &metadata.Reassigned{
		Move:           p.Move,
		PartitionNodes: metadata.PartitionNodes{Topic: h.Topic, Partition: h.Number, Nodes: p.Target},
	}, nil
}

// moveTo is the move of a group that this node leads to the voters want.
func (v *isrView) moveTo(g *multiraft.Group, want []ids.ReplicaID) multiraft.Move {
	return multiraft.Move{
		Self: g.Replica(), Have: g.Members(), Want: want, Progress: v.members, Commit: v.commit, Lag: isrBack, Silence: drainSilence,
	}
}

// ineligible are the replicas on nodes that take no leaderships.
func ineligible(img *metadata.Image, list []metadata.Replica) (out []ids.ReplicaID) {
	for _, r := range list {
		if b, ok := img.Broker(r.Node); !ok || !b.MayLead() {
			out = append(out, r.ID)
		}
	}
	return out
}

// takeStep does what a step asks of the group itself.
func takeStep(g *multiraft.Group, step multiraft.Step) error {
	if step.Change != nil {
		return g.ChangeMembers(*step.Change)
	}
	return g.Transfer(step.Transfer)
}

// metaStep takes one step of the metadata group to the members that the metadata
// names; moving says that there are more to take.
func (n *Node) metaStep(ctx context.Context, v *isrView) (moving bool, err error) {
	if p := n.place.Load(); p != nil && p.Since > n.meta.Image().Cluster.Since {
		return false, nil // it has begun again, and the metadata does not say so yet
	}
	plan := func() multiraft.Move {
		img := n.meta.Image()
		move := v.moveTo(n.metaGroup, nil)
		move.Observe = replicaIDs(img.Observers())
		for _, m := range img.Voters() {
			if down(img, m.Node) && !slices.Contains(move.Have.Voters, m.ID) {
				move.Observe = append(move.Observe, m.ID) // it votes once it is back: a removal does not wait for that
			} else {
				move.Want = append(move.Want, m.ID)
			}
		}
		return move
	}
	if move := plan(); move.Next().Done && len(n.meta.Image().Cluster.Leaving) == 0 {
		return false, nil
	}
	if _, err := n.metaGroup.ReadIndex(ctx); err != nil { // see moveSteps
		return true, err
	}
	move := plan()
	move.Barred = ineligible(n.meta.Image(), n.meta.Image().Cluster.Replicas)
	switch step := move.Next(); {
	case step.Barrier: // creating the cluster again changes nothing
		c := n.meta.Image().Cluster
		_, err = n.change(ctx, &metadata.ClusterCreated{ClusterID: c.ID, Format: c.Format, Replicas: n.metaBegan()})
	case step.Done:
		for _, m := range n.meta.Image().Cluster.Leaving {
			_, err = n.change(ctx, &metadata.NodeRemoved{Node: m.Node})
		}
	case step.Change != nil, step.Transfer != 0:
		err = takeStep(n.metaGroup, step)
	}
	return true, err
}

func replicaIDs(list []metadata.Replica) (out []ids.ReplicaID) {
	for _, m := range list {
		out = append(out, m.ID)
	}
	return out
}

// Reassign implements kafka.Backend. One record has as many as it may; where that is refused, each is tried by itself.
func (b backend) Reassign(ctx context.Context, list []kafka.Reassignment) []error {
	errs := make([]error, len(list))
	var moves []metadata.PartitionNodes
	var slot []int // in errs, of moves
	for i := range list {
		m, err := b.mayReassign(&list[i])
		if errs[i] = err; err == nil {
			moves, slot = append(moves, m), append(slot, i)
		}
	}
	for len(moves) > 0 {
		n := min(len(moves), reassignMax)
		_, err := b.change(ctx, &metadata.Reassign{Partitions: moves[:n]})
		for i := range n {
			if errs[slot[i]] = refusedMove(err); err != nil && n > 1 && ctx.Err() == nil {
				_, alone := b.change(ctx, &metadata.Reassign{Partitions: moves[i : i+1]})
				errs[slot[i]] = refusedMove(alone)
			}
		}
		moves, slot = moves[n:], slot[n:]
	}
	return errs
}

// reassign is Reassign of one partition.
func (b backend) reassign(ctx context.Context, topic string, p ids.Partition, nodes []ids.NodeID) error {
	return b.Reassign(ctx, []kafka.Reassignment{{Topic: topic, Partition: p, Nodes: nodes}})[0]
}

// mayReassign checks what this node can tell before anything is recorded.
func (b backend) mayReassign(r *kafka.Reassignment) (m metadata.PartitionNodes, err error) {
	img := b.meta.Image()
	t, ok := img.Topic(r.Topic)
	switch {
	case !ok:
		return m, kafka.ErrUnknownTopic
	case r.Partition < 0 || int(r.Partition) >= len(t.Partitions):
		return m, kafka.ErrUnknownPartition
	case r.Nodes != nil && len(r.Nodes) == 0:
		return m, fmt.Errorf("%w: no replicas", kafka.ErrInvalidReplicas)
	case r.Nodes != nil:
		if err := spans(img, t.Name, sitesAsked(b.configView(), t), r.Nodes, nodesOf(&t.Partitions[r.Partition])); err != nil {
			return m, fmt.Errorf("%w: %w", kafka.ErrInvalidReplicas, err)
		}
	}
	return metadata.PartitionNodes{Topic: t.ID, Partition: r.Partition, Nodes: r.Nodes}, nil
}

// refusedMove is an error of metadata.Reassign as Kafka has it.
func refusedMove(err error) error {
	switch {
	case errors.Is(err, metadata.ErrNoReassignment):
		return fmt.Errorf("%w: %w", kafka.ErrNoReassignment, err)
	case errors.Is(err, metadata.ErrNoPartition):
		return fmt.Errorf("%w: %w", kafka.ErrUnknownPartition, err)
	case errors.Is(err, metadata.ErrUnknownBroker), errors.Is(err, metadata.ErrInvalidReplicas):
		return fmt.Errorf("%w: %w", kafka.ErrInvalidReplicas, err)
	}
	return err
}

// electThere sends the request to the node that leads the partition, once it is known.
func (b backend) electThere(ctx context.Context, topic ids.TopicID, p ids.Partition) error {
	tick := time.NewTicker(electEvery)
	defer tick.Stop()
	for b.peers != nil {
		t, ok := b.meta.Image().TopicByID(topic)
		if !ok {
			return kafka.ErrUnknownTopic
		}
		if leader := t.Partitions[p].Leader; leader != 0 && leader != b.identity.NodeID {
			return fromAdmin(b.peers.client.Elect(ctx, leader, admin.Elect{Topic: t.Name, Partition: p}))
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return replica.ErrTimeout
		}
	}
	return &replica.NotLeaderError{}
}

const electEvery = 20 * time.Millisecond

// Elect implements admin.Node.
func (a adminNode) Elect(ctx context.Context, e admin.Elect) error {
	if !a.ready.Load() {
		return &admin.Error{Kind: admin.NotLeader, Text: fmt.Sprintf("node %d is starting", a.identity.NodeID)}
	}
	if err := backend(a).ElectLeader(ctx, e.Topic, e.Partition); err != nil {
		return a.toAdmin(err)
	}
	return nil
}

// ElectLeader implements kafka.Backend. A node that holds a replica passes the request on to
// the leader; any other one asks the leader's node.
func (b backend) ElectLeader(ctx context.Context, topic string, p ids.Partition) error {
	img := b.meta.Image()
	t, ok := img.Topic(topic)
	if !ok {
		return kafka.ErrUnknownTopic
	}
	if p < 0 || int(p) >= len(t.Partitions) {
		return kafka.ErrUnknownPartition
	}
	first := t.Partitions[p].Replicas[0]
	if br, ok := img.Broker(first.Node); !ok || !br.MayLead() {
		return fmt.Errorf("%w: node %d is down or stopping", kafka.ErrPreferredNotAvailable, first.Node)
	}
	if in := t.Partitions[p].ISR; len(in) > 0 && !slices.Contains(in, first.Node) {
		return fmt.Errorf("%w: node %d is not in sync", kafka.ErrPreferredNotAvailable, first.Node) // writes would wait for it
	}
	h := b.replicas.Directory.ByID(t.ID, p)
	if h == nil {
		return b.electThere(ctx, t.ID, p)
	}
	if leader, _ := h.Leader(); leader == first.Node {
		return kafka.ErrElectionNotNeeded
	}
	tick := time.NewTicker(electEvery)
	defer tick.Stop()
	for {
		if err := h.Group.RequestTransfer(first.ID); err != nil && !errors.Is(err, replica.ErrNotLeader) {
			return err // without a leader there is an election under way
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("%w: node %d does not lead %s-%d yet", replica.ErrTimeout, first.Node, topic, p)
		}
		if leader, _ := h.Leader(); leader == first.Node {
			return nil
		}
	}
}
