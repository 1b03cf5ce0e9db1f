package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"dyno/engine/admin"
	"dyno/engine/gossip"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
	"dyno/engine/replica"
	"dyno/internal/problem"
)

// A majority of the nodes can be permanently lost, for example when one of two sites is destroyed. An operator then
// forces a recovery from the surviving nodes:
//
//  1. The node that receives the request checks that all surviving nodes answer and that no lost node answers. It
//     reports which data may be lost, and forwards the request to the node with the newest metadata log.
//  2. That node makes itself the only member of the metadata group, and records metadata.NodesLost.
//  3. The other nodes find no leader and learn their new replica ids from their peers (leaderCheck).
//  4. Each node restarts its replicas of the partitions that have lost their majority (package reconcile).
//
// After a crash, the same request resumes the recovery. A lost node that returns cannot disturb the groups, because
// their members have new ids.

// ErrRecovery means that a forced recovery was refused and has changed nothing.
var ErrRecovery = errors.New("recovery refused")

var recoveryRefused = metastore.ErrorKind{Err: ErrRecovery, Kind: admin.NoLoss}

// replicaIDGap is added to the next replica id when the metadata group is restarted. Unapplied entries at the end of
// the log may still allocate ids, and the gap keeps those ids from colliding with the ids of the restarted group.
const replicaIDGap = 1 << 24

func refuse(node ids.NodeID, why string) error {
	return fmt.Errorf("%w: node %d %s", ErrRecovery, node, why)
}

// ForceRecover makes the cluster continue without nodes that are permanently lost, and reports which data may be lost.
// It can be called on any node. Errors: ErrRecovery, and any error from committing a metadata record.
func (m *Manager) ForceRecover(ctx context.Context, r admin.Lost) (admin.Loss, error) {
	if len(r.Nodes) == 0 || m.Peers == nil {
		return admin.Loss{}, fmt.Errorf("%w: the request must name the nodes that are lost", ErrRecovery)
	}
	if !m.recovering.CompareAndSwap(false, true) {
		return admin.Loss{}, refuse(m.Dir.Node, "is already running a recovery")
	}
	defer m.recovering.Store(false)
	nodes, err := m.nodesToAsk(r.Nodes)
	if err != nil {
		return admin.Loss{}, err
	}
	answers := m.helloAll(ctx, nodes)
	chosen, hasLeader, err := chooseRecoveryNode(m.Meta.Image(), m.Dir.Node, r.Nodes, answers)
	if err != nil {
		return admin.Loss{}, err
	}
	if !hasLeader && m.majoritySurvives(r.Nodes) {
		return admin.Loss{}, refuse(m.Dir.Node, "sees that a majority of the metadata group survives, but knows no "+
			"leader at the moment: try again, or ask another node")
	}
	loss := estimateLoss(m.Meta.Configs(), r.Nodes)
	loss.Metadata = !hasLeader
	switch {
	case r.DryRun:
		return loss, nil
	case chosen != m.Dir.Node:
		loss, err := m.Peers.Client.Lose(ctx, chosen, r)
		return loss, metastore.DecodeError(err, recoveryRefused)
	case !hasLeader:
		if err := m.ForceSingleVoter(); err != nil {
			return loss, err
		}
	}
	lost := &metadata.NodesLost{Nodes: r.Nodes}
	if self := m.Meta.Membership(); m.Meta.Recovering() && self.Replica == self.Since { // this node is the only voter
		lost.Leads = &metadata.Replica{Node: m.Dir.Node, ID: self.Replica}
	}
	if _, err = m.Meta.Change(ctx, lost); err != nil && lost.Leads != nil {
		err = fmt.Errorf("the metadata group was restarted, but the recovery is not recorded yet: "+
			"run the same command again: %w", err)
	}
	return loss, err
}

// ServeForceRecover handles a request for a forced recovery that another node has forwarded.
func (m *Manager) ServeForceRecover(ctx context.Context, r admin.Lost) (admin.Loss, error) {
	if !m.Meta.IsOpen() {
		return admin.Loss{}, m.Meta.StartingError()
	}
	loss, err := m.ForceRecover(ctx, r)
	return loss, m.Meta.EncodeError(err, recoveryRefused)
}

// nodesToAsk returns the nodes to contact before a forced recovery, which are all nodes in the local metadata. It fails
// if a lost node, or a node that gossip reports as alive, is missing from the metadata.
func (m *Manager) nodesToAsk(lost []ids.NodeID) (nodes []ids.NodeID, err error) {
	for _, b := range m.Meta.Image().Brokers() {
		nodes = append(nodes, b.Node)
	}
	for _, id := range lost {
		if id == m.Dir.Node {
			return nil, refuse(id, "received this request, so it is not lost")
		}
		if !slices.Contains(nodes, id) {
			return nil, fmt.Errorf("%w: the cluster has no node %d", ErrRecovery, id)
		}
	}
	for _, member := range m.Peers.Gossip.Members() {
		if member.State == gossip.Alive && !slices.Contains(nodes, member.Node) {
			return nil, refuse(member.Node, "joined after this node last received metadata: send the request to it")
		}
	}
	return nodes, nil
}

// chooseRecoveryNode picks the node that carries out a recovery. It prefers a node that can reach a controller,
// and among such nodes it prefers the local node (self). If no node reaches a leader, it picks the node with the newest
// metadata log.
func chooseRecoveryNode(
	img *metadata.Image, self ids.NodeID, lost []ids.NodeID, answers []answer,
) (chosen ids.NodeID, hasLeader bool, err error) {
	var newest answer
	for _, a := range answers {
		switch {
		case slices.Contains(lost, a.node):
			if a.err == nil {
				return 0, false, refuse(a.node, "answers, so it is not lost")
			}
		case a.err != nil:
			return 0, false, refuse(a.node, "does not answer: start it, or list it as lost")
		case a.Level < metadata.LevelSites:
			return 0, false, refuse(a.node, "runs an older dyno: restart it with this version")
		case a.State != admin.Unsure && a.State != admin.Empty:
			if !hasLeader || a.node == self {
				chosen, hasLeader = a.node, true
			}
		case a.Last == 0:
			return 0, false, refuse(a.node, "has no metadata: if it is starting, try again; "+
				"if it has lost its log, stop it and list it as lost")
		case img.IsLeaving(a.node): // the node would not be a member of the restarted group
		case newest.node == 0 || cmp.Or(cmp.Compare(a.Term, newest.Term), cmp.Compare(a.Last, newest.Last)) > 0:
			newest = a
		}
	}
	switch {
	case hasLeader:
		return chosen, true, nil
	case newest.node == 0:
		return 0, false, refuse(self, "is being removed, and no other node is left")
	}
	return newest.node, false, nil
}

// majoritySurvives reports whether the metadata group has a majority without the lost nodes.
func (m *Manager) majoritySurvives(lost []ids.NodeID) bool {
	survives := func(voters []ids.ReplicaID) bool {
		left := 0
		for _, id := range voters {
			if node := m.Meta.Group.NodeOf(id); node != 0 && !slices.Contains(lost, node) {
				left++
			}
		}
		return left >= ids.Majority(len(voters))
	}
	conf := m.Meta.Group.Members()
	return survives(conf.Voters) && (len(conf.Outgoing) == 0 || survives(conf.Outgoing))
}

// ForceSingleVoter restarts the metadata group with this node as its only member.
func (m *Manager) ForceSingleVoter() error {
	img := m.Meta.Image()
	id := img.NextReplica()
	if old := m.Meta.Membership(); old != nil {
		id = max(id, old.Since) // the metadata may not show an earlier forced recovery yet
	}
	id += replicaIDGap
	self := []metadata.Replica{{Node: m.Dir.Node, ID: id}}
	m.Log.Warn("forced recovery: restarting the metadata group from this node's log", "index", img.Index)
	return m.Meta.Restart(&datadir.Membership{Replica: id, Members: self, Initial: self, Since: id})
}

// leaderCheck finds out why a node knows no controller. A forced recovery may have restarted the group, or
// the cluster may have removed or replaced the node.
type leaderCheck struct {
	*Manager
	rounds int // checks since the last successful quorum read
	led    int // checks that have found a leader
}

// observerRounds is how often, counted in leader checks, a non-voting replica verifies that its leader still exists.
// Such a replica has no election timeout, so it would otherwise never notice that the leader is gone.
const observerRounds = 10

// StartLeaderCheck starts a goroutine that periodically checks whether the node has lost contact with the metadata
// leader, and why. The metadata group must be open.
func (m *Manager) StartLeaderCheck() *lifecycle.Loop {
	return lifecycle.Every(checkInterval, (&leaderCheck{Manager: m}).round)
}

func (c *leaderCheck) round(ctx context.Context) {
	c.saveIdentity()
	var failed error
	defer func() { problem.Attempt(c.Log, problem.TaskFailing, "join the recovered metadata group", failed) }()
	if stored := c.Meta.Membership(); stored != nil && c.Meta.Group.Replica() != stored.Replica {
		failed = c.Meta.ApplyMembership(stored) // an earlier attempt has failed; the next round retries
		return
	}
	if c.hasLeader(ctx) {
		c.led++
		if c.led%givenUpRounds == 0 {
			c.askFencedNodes(ctx)
		}
		return
	}
	for _, a := range c.helloAll(ctx, c.Meta.OtherNodes()) {
		switch self := c.Meta.Membership(); {
		case a.err != nil:
		case a.State == admin.Stranger, a.State == admin.Added:
			c.Life.Fail(c.Meta.NotMemberError())
			return
		case a.State == admin.Met && a.Directory != "" && a.Directory != c.Dir.Meta().Directory:
			c.Life.Fail(c.Meta.ReplacedError(a.Directory))
			return
		case a.Place != nil && (self == nil || a.Place.Since > self.Since):
			membership, err := c.findMembership(a.Place)
			if err == nil {
				err = c.Meta.Restart(membership)
			}
			if err != nil {
				failed = err
				c.Log.Warn("could not join the metadata group after a forced recovery; retrying", "err", err)
			}
			return
		}
	}
}

func (c *leaderCheck) hasLeader(ctx context.Context) bool {
	g := c.Meta.Group
	if g.Status().Leader == 0 {
		return false
	}
	c.rounds++
	if c.rounds < observerRounds || slices.Contains(g.Members().Voters, g.Replica()) {
		return true
	}
	c.rounds = 0
	ctx, cancel := context.WithTimeout(ctx, quorumReadTimeout)
	defer cancel()
	return c.Meta.CatchUp(ctx) == nil
}

// estimateLoss returns the partitions that may lose records if the given nodes are lost.
func estimateLoss(v metadata.View, nodes []ids.NodeID) admin.Loss {
	out, lost := admin.Loss{Nodes: nodes}, &metadata.NodesLost{Nodes: nodes}
	var topics, internal []*metadata.Topic
	for _, t := range v.Image.Topics() {
		if hosting.IsInternal(t.Name) {
			internal = append(internal, t)
		} else {
			topics = append(topics, t)
		}
	}
	topics = append(topics, internal...) // the users' topics are listed first
	for _, t := range topics {
		minSites := metastore.MinSites(v, t)
		for i := range t.Partitions {
			p := &t.Partitions[i]
			lostSites := map[string]bool{}
			left := 0
			for _, r := range p.Replicas {
				if slices.Contains(nodes, r.Node) {
					lostSites[metastore.SiteOf(v.Image, r.Node)] = true
				} else {
					left++
				}
			}
			name := fmt.Sprintf("%s-%d", t.Name, i)
			switch {
			case len(lostSites) == 0:
			case left == 0:
				out.Gone.Add(name)
			case lost.Decides(v.Image, p), // a majority of the replicas survives
				left <= replica.RenewedMax && len(lostSites) < minSites: // each record is also on a surviving site
				out.Whole++
			default:
				out.Behind.Add(name)
			}
		}
	}
	return out
}
