package enginetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
)

// Replicas move as in a real cluster. The target placement is written to the metadata (Reassign, Readmit). Each node
// opens or removes its replicas when it sees the new metadata (Node.See). The partition's leader executes the steps
// that multiraft.Move selects (Node.Step). There is one metadata state, which is always available. The test decides
// whether and when a running node sees the metadata. A starting node always sees the latest version.

const topicName = "t"

var topicID = ids.TopicID{1}

// initMetadata creates the metadata with the nodes, one topic and its partitions.
func (c *Cluster) initMetadata() {
	c.meta = metadata.New(metadata.Config{
		OnChange: func(m *metadata.Image, _ []metadata.Change) { c.learnReplicas(m) },
	})
	first := &metadata.ClusterCreated{ClusterID: "sim", Format: 1}
	for i := range c.cfg.Nodes {
		first.Replicas = append(first.Replicas, metadata.Replica{Node: ids.NodeID(i + 1), ID: ids.ReplicaID(i + 1)})
	}
	c.must(first)
	for i := range c.cfg.Nodes {
		n := ids.NodeID(i + 1)
		c.must(&metadata.RegisterBroker{Node: n, Kafka: "n:1", Raft: "n:2", Admin: "n:3", Incarnation: 1,
			Directory: directory(n, 0)})
	}
	topic := &metadata.CreateTopic{Name: topicName, ID: topicID}
	for p := range c.cfg.Partitions {
		var nodes []ids.NodeID
		for i := range c.cfg.Replicas {
			nodes = append(nodes, ids.NodeID((p+i)%c.cfg.Nodes+1))
		}
		topic.Partitions = append(topic.Partitions, nodes)
	}
	c.must(topic)
}

func directory(n ids.NodeID, wiped int) string {
	return fmt.Sprintf("directory %d of node %d", wiped, n)
}

func (c *Cluster) must(r metadata.Record) {
	if err := c.record(r); err != nil {
		panic(fmt.Sprintf("BUG: metadata rejected %+v: %v", r, err))
	}
}

// record applies one metadata record to the cluster metadata and returns the resulting error, if any.
func (c *Cluster) record(r metadata.Record) error {
	index := c.meta.Applied() + 1
	id := metadata.RequestID{1, byte(index >> 16), byte(index >> 8), byte(index)}
	q, err := c.meta.Prepare(id, 0, r)
	if err != nil {
		return err
	}
	if err := c.meta.Apply([]replica.Entry{{Index: index, Term: 1, Data: q.Data}}); err != nil {
		return err
	}
	q.Index = index
	q.Proposed(&q.Proposal, nil)
	_, err = q.Wait(context.Background())
	return err
}

// learnReplicas records which node hosts each replica in m. Replica ids are never reused, so the mapping stays valid.
func (c *Cluster) learnReplicas(m *metadata.Image) {
	for _, t := range m.Topics() {
		for i := range t.Partitions {
			for _, r := range t.Partitions[i].Replicas {
				c.replicaNode[r.ID] = r.Node
			}
		}
	}
}

// placedIn returns the metadata of partition p, including its replicas, from the metadata snapshot m.
func placedIn(m *metadata.Image, p int) *metadata.Partition {
	t, _ := m.Topic(topicName)
	return &t.Partitions[p]
}

// Placed returns the current metadata of partition p. The result is shared and must not be modified.
func (c *Cluster) Placed(p int) *metadata.Partition { return placedIn(c.meta.Image(), p) }

// Reassign records in the metadata that partition p should move to the given ordered list of nodes. A nil list cancels
// the reassignment in progress. A node does not notice the change until Node.See is called.
func (c *Cluster) Reassign(p int, nodes []ids.NodeID) error {
	err := c.record(&metadata.Reassign{Partitions: []metadata.PartitionNodes{
		{Topic: topicID, Partition: ids.Partition(p), Nodes: nodes},
	}})
	if err == nil {
		c.note("plan: p%d is to be on nodes %s", p, idText(c.targetNodes(p)))
	}
	return err
}

// targetNodes returns the nodes to which partition p is being reassigned, or else its current nodes.
func (c *Cluster) targetNodes(p int) (nodes []ids.NodeID) {
	part := c.Placed(p)
	if part.Target != nil {
		return part.Target
	}
	for _, r := range part.Replicas {
		nodes = append(nodes, r.Node)
	}
	return nodes
}

func idText(nodes []ids.NodeID) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(nodes), "[]"), " ", ",")
}

// Wipe stops a node, erases its disks, and readmits it to the cluster with new replica ids. If the cluster could not
// stay available without this node, the readmission is rejected, and Wipe returns that error and changes nothing.
func (n *Node) Wipe(seed uint64) error {
	err := n.c.record(&metadata.Readmit{Node: n.id, Directory: directory(n.id, n.wiped+1),
		Old: directory(n.id, n.wiped)})
	if err != nil {
		return err
	}
	n.wiped++
	n.c.note("wipe %d", n.id)
	for p := range n.c.cfg.Partitions {
		if n.has[p] != 0 {
			n.c.savePastLog(n, p)
		}
	}
	n.power.cut()
	n.end()
	n.newDisks(seed)
	return nil
}

// See gives the node the latest metadata. The node opens the replicas that are placed on it and removes all its other
// replicas. The result reports whether the node opened or removed a replica.
func (n *Node) See() (did bool) {
	if !n.up {
		return false
	}
	n.image = n.c.meta.Image()
	for p := range n.c.cfg.Partitions {
		id, m := placedIn(n.image, p).On(n.id), n.parts[p]
		switch {
		case m != nil && m.id != id:
			n.removeReplica(m)
			did = true
		case m != nil:
			m.Update(n.spec(p))
		case id != 0 && n.leaving[p] == nil:
			n.c.note("open %d: p%d", n.id, p)
			if err := n.open(p); err != nil {
				n.c.Violation("node %d: open p%d: %v", n.id, p, err)
			}
			did = true
		}
		n.c.settle()
	}
	return did
}

// removeReplica stops a replica and deletes its data on a separate goroutine. That goroutine waits until the deletion
// is durable in the log, and then waits for Node.Grant before it deletes the files.
func (n *Node) removeReplica(m *machine) {
	n.c.note("end  %d: p%d", n.id, m.p)
	n.c.savePastLog(n, m.p)
	delete(n.parts, m.p)
	n.leaving[m.p] = m
	n.background.Go(func() {
		err := n.replicas.Remove(m.Replica)
		n.c.mu.Lock()
		defer n.c.mu.Unlock()
		switch {
		case err == nil:
			delete(n.leaving, m.p)
		case n.up:
			n.c.violation("node %d: remove p%d: %v", n.id, m.p, err)
		}
	})
}

// barrier is a no-op Raft entry that must be committed before a replica reassignment continues.
type barrier struct {
	replica.Proposal
	c    *Cluster
	at   ids.LogIndex         // log index of the Raft membership in effect when the no-op was proposed
	then *metadata.Reassigned // metadata record to write once the no-op is committed; may be nil

	done bool // Cluster.mu guards done and err
	err  error
}

// Proposed implements replica.Waiter.
func (b *barrier) Proposed(_ *replica.Proposal, err error) {
	b.c.mu.Lock()
	defer b.c.mu.Unlock()
	b.done, b.err = true, err
}

// Step executes the next step of the reassignment of partition p if this node is the leader. Like a broker, it reads
// the target placement from the latest metadata rather than from the version that the node has seen. Step reports
// whether it did anything. It does nothing while the reassignment has to wait for other events.
func (n *Node) Step(p int) bool {
	m := n.parts[p]
	if !n.up || m == nil {
		return false
	}
	if m.barrier != nil {
		return n.finishBarrier(m)
	}
	part, st := n.c.Placed(p), m.Group.Status()
	if st.State != replica.Leader || part.Target == nil {
		return false
	}
	move := multiraft.Move{
		Self: m.id, Have: m.Group.Members(), Commit: st.Commit, Lag: n.c.cfg.Lag,
		Silence: 3 * n.c.cfg.Replica.HeartbeatTicks,
	}
	for _, node := range part.Target {
		move.Want = append(move.Want, part.On(node))
		if slices.Contains(part.Adding, node) {
			move.Joining = append(move.Joining, part.On(node))
		}
	}
	_ = n.mgr.Led(context.Background(), func(g *multiraft.Group, lead multiraft.Lead) { // cannot fail: the node is up
		if g == m.Group {
			move.Progress = slices.Clone(lead.Members)
		}
	})
	n.c.waitIdle() // wait until the worker has also processed the rest of its mailbox
	return n.executeStep(m, part, move.Next(), st.Commit)
}

// executeStep performs the action that the given step of a replica reassignment describes.
func (n *Node) executeStep(m *machine, part *metadata.Partition, step multiraft.Step, commit ids.LogIndex) bool {
	var err error
	switch {
	case step.Change != nil:
		n.note(m, "%s", n.c.changeText(m.p, step.Change))
		for _, id := range step.Change.Vote {
			n.c.checkPromotion(m, id, commit)
		}
		err = m.Group.ChangeMembers(*step.Change)
	case step.Transfer != 0:
		n.note(m, "node %d is to lead", n.c.replicaNode[step.Transfer])
		err = m.Group.Transfer(step.Transfer)
	case step.Barrier, step.Done:
		b := &barrier{c: n.c, at: m.Group.Members().At}
		b.Proposal = replica.Proposal{Data: partition.LogStartCommand(m.Offsets().LogStart), Wait: replica.WaitCommit,
			Waiter: b, Reserve: true}
		if step.Done {
			b.then = &metadata.Reassigned{Move: part.Move, PartitionNodes: metadata.PartitionNodes{
				Topic: topicID, Partition: ids.Partition(m.p), Nodes: part.Target,
			}}
		}
		n.note(m, "barrier")
		err = m.Group.Propose(&b.Proposal)
		if err == nil {
			m.barrier = b
		}
	default:
		return false
	}
	n.c.settle()
	if err != nil && !errors.Is(err, replica.ErrNotLeader) && n.up {
		n.note(m, "%v", err) // a later Step retries
	}
	return true
}

func (n *Node) note(m *machine, format string, args ...any) {
	n.c.note("step %d: p%d %s", n.id, m.p, fmt.Sprintf(format, args...))
}

// finishBarrier handles the outcome of the no-op Raft entry that a reassignment waits for, if the outcome is known. The
// reassignment is complete when its last such entry is committed.
func (n *Node) finishBarrier(m *machine) bool {
	b := m.barrier
	n.c.mu.Lock()
	done, err := b.done, b.err
	n.c.mu.Unlock()
	if !done {
		return false
	}
	m.barrier = nil
	if err != nil || b.then == nil || m.Group.Members().At != b.at {
		return true
	}
	was := n.c.Placed(m.p).Move
	n.c.must(b.then)
	if now := n.c.Placed(m.p); now.Target == nil && was == b.then.Move {
		n.c.note("done: p%d is on nodes %s", m.p, idText(n.c.targetNodes(m.p)))
		n.c.moved++
	}
	return true
}

func (c *Cluster) changeText(p int, ch *multiraft.Change) string {
	var parts []string
	for _, l := range []struct {
		word string
		list []ids.ReplicaID
	}{{"learn", ch.Learn}, {"vote", ch.Vote}, {"remove", ch.Remove}} {
		if len(l.list) > 0 {
			parts = append(parts, l.word+" "+c.nodeText(p, l.list))
		}
	}
	return strings.Join(parts, ", ")
}

// checkPromotion checks that a replica that is about to become a voter has caught up.
func (c *Cluster) checkPromotion(m *machine, id ids.ReplicaID, commit ids.LogIndex) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := &c.logs[m.p]
	if commit <= c.cfg.Lag || int(commit-c.cfg.Lag) > len(l.entries) || c.Node(c.replicaNode[id]).has[m.p] != id {
		return // nothing to check, or the leader does not know yet that the replica was wiped
	}
	if !c.holder(m.p, &l.entries[commit-c.cfg.Lag-1])(id) {
		c.violation(
			"node %d promotes the replica on node %d in p%d, but that replica is more than %d entries behind commit "+
				"index %d", m.n.id, c.replicaNode[id], m.p, c.cfg.Lag, commit)
	}
}
