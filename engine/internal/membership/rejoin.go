package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/gossip"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/metadata"
	"dyno/internal/sleep"
	"dyno/wal"
)

// The cluster readmits a node that has lost its WAL by replacing all replicas of the node:
//
//  1. The node finds its WAL damaged beyond repair, or was formatted with --rejoin. It sends admin.Rejoin with a new
//     directory id.
//  2. Any other node proposes metadata.Readmit, and a majority of the other nodes commits it. From then on the cluster
//     refuses the old directory, and each group that had a replica on the node is assigned a new replica there.
//   3. The node creates an empty WAL. One write of meta.json then records the new directory id, the location of the WAL
//      and the node's replica of the metadata group. The node opens that group, although it is not a member yet, and
//      registers.
//  4. The node opens the partition replicas that the metadata assigns to it.
//  5. Each leader adds the new replica as a learner, waits until it has caught up, and replaces the lost replica in a
//     joint change (package leadership).
//
// If the node crashes before it has registered and its WAL is still empty, it starts again at step 1 with a new
// directory id and new replicas. The damaged files stay in place for inspection.

const (
	rejoinInterval = 500 * time.Millisecond // pause before asking all nodes again for readmission
	rejoinTimeout  = 5 * time.Second        // timeout of one readmission request
)

const (
	recoverAdvice = "start the other nodes; if a majority of the nodes has lost its WAL, stop those nodes and run " +
		"dyno cluster recover on a remaining node"
	waitingForReadmission = "the node has no usable WAL, and waits until a majority of the other nodes admits it: " +
		recoverAdvice
)

// Rejoin asks the cluster to admit this node if the node has lost its WAL or was added. Otherwise it does nothing. The
// caller passes either the open WAL, or the error that kept the WAL from opening (damage). If the boolean result is
// true, Dir.Home holds a new empty WAL, which the caller must open.
func (m *Manager) Rejoin(log *wal.Log, damage error) (reopen bool, err error) {
	if damage == nil && m.Dir.Meta().RolledBack() {
		return m.rejoinRolledBack()
	}
	empty := damage == nil && len(log.Streams()) == 0
	meta := m.Dir.Meta()
	readmitted := meta.Place != nil && !empty
	if damage == nil && (!meta.Rejoin || readmitted) {
		return false, nil
	}
	return m.rejoin(empty, damage, func(context.Context) bool { return false })
}

// rejoin gets the node readmitted. It calls keep before each attempt, and fails with errKeepReplicas if keep says so.
func (m *Manager) rejoin(empty bool, damage error, keep func(context.Context) bool) (reopen bool, err error) {
	logger := m.Log.With("cluster", m.Dir.ClusterID, "directory", m.Dir.Home())
	if empty {
		logger.Info("asking to join the cluster with an empty WAL")
	} else {
		logger.Warn("the node has lost its log; asking to rejoin the cluster with an empty WAL", "err", damage)
	}
	directory := datadir.NewID()
	membership, err := m.awaitReadmission(directory, keep)
	if err != nil && damage != nil {
		err = fmt.Errorf("%w; the WAL cannot be used: %w", err, damage)
	}
	if err == nil {
		err = m.Dir.Update(func(meta *datadir.Meta) {
			if damage != nil {
				meta.Loss = &datadir.Loss{Directory: meta.Directory, Cause: damage.Error()}
			}
			meta.Rejoin = true
			meta.Directory = directory
			meta.Place = membership
			meta.Identity = m.Peers.Identity()
			if !empty {
				meta.Life++
			}
		})
	}
	if err != nil {
		return false, fmt.Errorf("rejoin cluster %q: %w", m.Dir.ClusterID, err)
	}
	logger.Info("admitted; the other nodes now rebuild all replicas", "replica", membership.Replica, "home",
		m.Dir.Home())
	return !empty, nil
}

// awaitReadmission asks the other nodes in turn to readmit this node, until a majority agrees or the request is
// permanently refused.
func (m *Manager) awaitReadmission(directory string, keep func(context.Context) bool) (*datadir.Membership, error) {
	if m.Peers == nil {
		return nil, fmt.Errorf("%w: a node that rejoins needs --peers", lifecycle.ErrConfig)
	}
	ctx, cancel := context.WithTimeout(context.Background(), lifecycle.StartTimeout)
	defer cancel()
	defer m.Life.SetProgress("waiting for a majority of the nodes")
	var reasons lifecycle.ReasonLog
	for {
		if keep(ctx) {
			return nil, errKeepReplicas
		}
		var last, refused error
		contacts, foreign := m.contacts(), 0
		for _, node := range contacts {
			membership, err := m.requestReadmission(ctx, node, directory)
			if err == nil {
				return membership, nil
			}
			if final := m.finalRefusal(err); final != nil {
				return nil, final
			}
			// One node of another cluster may be due to an outdated address.
			if refusal := foreignError(err); refusal != nil {
				foreign++
				if foreign == len(contacts) {
					return nil, refusal
				}
			}
			last = err
			// A node that is starting has not judged the request, so its answer must not hide another node's reason.
			answer, answered := errors.AsType[*admin.Error](err)
			if answered && (refused == nil || answer.Kind != admin.NotLeader) {
				refused = fmt.Errorf("node %d has refused: %w", node, answer)
			}
		}
		if refused == nil {
			m.Life.SetProgress("%s", waitingForReadmission)
		} else {
			last = refused
			m.Life.SetProgress("%s; %v", waitingForReadmission, refused)
		}
		if last != nil && reasons.Due(last.Error()) {
			m.Log.Warn(waitingForReadmission, "err", last)
		}
		if !sleep.For(ctx, rejoinInterval) {
			return nil, fmt.Errorf("%w: no majority of the other nodes readmitted this node: %v; %s",
				lifecycle.ErrNotReady, last, recoverAdvice)
		}
	}
}

// contacts returns the other nodes that a node without metadata can ask, together with the given nodes. The
// configuration is not enough, because it may date from before nodes were added or replaced.
func (m *Manager) contacts(more ...ids.NodeID) []ids.NodeID {
	nodes := append(m.configuredNodes(), more...)
	for _, member := range m.Peers.Gossip.Members() {
		if member.State == gossip.Alive {
			nodes = append(nodes, member.Node)
		}
	}
	slices.Sort(nodes)
	return slices.DeleteFunc(slices.Compact(nodes), func(id ids.NodeID) bool { return id == m.Dir.Node || id == 0 })
}

func (m *Manager) requestReadmission(ctx context.Context, to ids.NodeID, dir string) (*datadir.Membership, error) {
	ctx, cancel := context.WithTimeout(ctx, rejoinTimeout)
	defer cancel()
	r, err := m.Peers.Client.Rejoin(ctx, to, admin.Rejoin{
		Cluster: m.Dir.ClusterName(), Node: m.Dir.Node, Directory: dir, Old: m.Dir.Meta().Directory,
		Level: metadata.LevelNewest,
	})
	if err != nil {
		return nil, err
	}
	return m.findMembership(&r)
}

// findMembership finds this node's replica in the list of metadata group members that another node has sent.
func (m *Manager) findMembership(r *admin.Rejoined) (*datadir.Membership, error) {
	out := &datadir.Membership{Index: r.Index, Members: replicas(r.Members), Initial: replicas(r.Initial),
		Since: r.Since}
	for _, member := range out.Members {
		if member.Node == m.Dir.Node {
			out.Replica = member.ID
		}
	}
	if out.Replica == 0 {
		return nil, fmt.Errorf("%w: node %d is not a member of the metadata group", lifecycle.ErrConfig, m.Dir.Node)
	}
	return out, nil
}

func replicas(list []admin.Member) []metadata.Replica {
	out := make([]metadata.Replica, len(list))
	for i, m := range list {
		out[i] = metadata.Replica{Node: m.Node, ID: m.Replica}
	}
	return out
}

// finalRefusal returns an error for the operator if err is a refusal that a retry cannot fix, and nil otherwise.
func (m *Manager) finalRefusal(err error) error {
	if refusal, ok := errors.AsType[*admin.Error](err); ok && refusal.Kind == idInUse {
		// Without the flag, a supervisor that restarts this node does not repeat the request.
		err := m.Dir.Update(func(meta *datadir.Meta) { meta.Rejoin = false })
		return errors.Join(fmt.Errorf("%w: %w; move this directory aside, and format it with the id of the node that "+
			"has lost its WAL", lifecycle.ErrConfig, refusal), err)
	}
	switch refusal := metastore.DecodeError(err); {
	case errors.Is(refusal, metadata.ErrUnknownBroker):
		return fmt.Errorf("%w: the cluster has never had a node %d; format its directory without --rejoin",
			lifecycle.ErrConfig, m.Dir.Node)
	case errors.Is(refusal, metadata.ErrLastCopy):
		return fmt.Errorf("%w: %w", datadir.ErrWiped, &lastCopyError{refusal})
	}
	return nil
}

// lastCopyError is the refusal to readmit a node without which some groups have no majority.
type lastCopyError struct{ cause error }

func (e *lastCopyError) Error() string {
	return e.cause.Error() + "; restore the directory from a copy, or delete those topics through another node"
}

// ServeRejoin handles the request of another node to be readmitted.
func (m *Manager) ServeRejoin(ctx context.Context, r admin.Rejoin) (admin.Rejoined, error) {
	out, err := m.readmit(ctx, r)
	if err != nil {
		m.logRefusal(r.Node, err)
	}
	return out, err
}

func (m *Manager) readmit(ctx context.Context, r admin.Rejoin) (admin.Rejoined, error) {
	if err := m.checkCluster(r.Cluster, r.Node); err != nil {
		return admin.Rejoined{}, err
	}
	if !m.Meta.IsOpen() {
		return admin.Rejoined{}, m.Meta.StartingError()
	}
	if level := m.Meta.Image().Level(); level > max(r.Level, metadata.LevelFirst) {
		return admin.Rejoined{}, fmt.Errorf("the cluster has level %d, which the joining node cannot read: "+
			"start node %d with the same version as the other nodes", level, r.Node)
	}
	if err := m.checkReplacement(ctx, r); err != nil {
		return admin.Rejoined{}, err
	}
	res, err := m.Meta.Change(ctx, &metadata.Readmit{Node: r.Node, Directory: r.Directory, Old: r.Old})
	if errors.Is(err, metadata.ErrMoving) { // moves to the node would never finish: cancel them before the node retries
		err = errors.Join(err, m.CancelMovesTo(ctx, r.Node))
	}
	if err != nil {
		return admin.Rejoined{}, m.Meta.EncodeError(err)
	}
	if b, ok := m.Meta.Image().Broker(r.Node); ok && b.Kafka != "" { // a node that was just added has no address yet
		m.Log.Warn("readmitted a node that has lost its log; its replicas are being rebuilt", "lost", r.Node)
	}
	out := describeMembers(m.Meta.Image())
	out.Index = res.Index
	return out, nil
}

// describeMembers returns the members of the metadata group in the form that is sent to another node.
func describeMembers(img *metadata.Image) admin.Rejoined {
	out := admin.Rejoined{Index: img.Index, Since: img.Cluster.Since}
	for _, m := range img.Cluster.Replicas {
		out.Members = append(out.Members, admin.Member{Node: m.Node, Replica: m.ID})
	}
	for _, m := range img.Cluster.Initial {
		out.Initial = append(out.Initial, admin.Member{Node: m.Node, Replica: m.ID})
	}
	return out
}
