package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/peers"
	"dyno/engine/transport/tcp"
	"dyno/internal/sleep"
)

// admissionInterval is the pause between two attempts of a starting node to get admitted by the other nodes.
const admissionInterval = 100 * time.Millisecond

// errAdded means that an operator has added this node, and that the node must ask for its replicas.
var errAdded = errors.New("the node was added")

// AwaitAdmission returns when the node may take part in the cluster. A node whose metadata log is empty must first ask
// the other nodes, because it may have lost its WAL. The node may proceed in two cases:
//
//   - A node that knows the cluster has confirmed with a majority that the node's id is new.
//   - A majority of the nodes, including this node, have empty logs, and none of the nodes that answer belongs to a
//     cluster. No record can have been acknowledged then, unless one node is down and another node has lost its WAL.
//
// If the boolean result is true, an operator has added the node, and the caller must call Rejoin next.
func (m *Manager) AwaitAdmission() (added bool, err error) {
	if m.Peers == nil || !m.Meta.LogEmpty() || m.Dir.Meta().Rejoin { // a rejoining node has just been readmitted
		return false, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), lifecycle.StartTimeout)
	defer cancel()
	others := slices.DeleteFunc(m.configuredNodes(), func(id ids.NodeID) bool { return id == m.Dir.Node })
	for first := true; ; first = false {
		switch ok, err := m.admitted(m.helloAll(ctx, others)); {
		case errors.Is(err, errAdded):
			// Store the Rejoin flag first, so that the node resumes joining after a crash.
			return true, m.Dir.Update(func(meta *datadir.Meta) { meta.Rejoin = true })
		case err != nil:
			return false, fmt.Errorf("join cluster %q: %w", m.Dir.ClusterID, err)
		case ok:
			return false, nil
		case first:
			m.Log.Info("waiting for a majority of the nodes: start the other nodes",
				"listen", m.ListenAddr, "nodes", fmt.Sprint(m.Configured))
		}
		if !sleep.For(ctx, admissionInterval) {
			return false, fmt.Errorf("join cluster %q: %w: no majority of the nodes %v answered; start the other "+
				"nodes, correct --peers, or check that they can reach the --raft address",
				m.Dir.ClusterID, lifecycle.ErrNotReady, m.Configured)
		}
	}
}

func (m *Manager) configuredNodes() (nodes []ids.NodeID) {
	for _, p := range m.Configured {
		nodes = append(nodes, p.Node)
	}
	return nodes
}

// admitted decides from the other nodes' Hello responses whether this node may join. The result ok is valid only if err
// is nil.
func (m *Manager) admitted(answers []answer) (ok bool, err error) {
	var confirmed, unsure bool
	empty := 1 // the count of nodes with empty logs includes this node
	var foreign error
	for _, a := range answers {
		foreign = cmp.Or(foreign, foreignError(a.err))
		switch unconfirmed := errors.Is(a.err, peers.ErrUnconfirmed); {
		case unconfirmed, errors.Is(a.err, errWrongAddress):
			unsure = unsure || unconfirmed
			m.wrongAddress.Do(func() { m.Log.Warn("wrong peer address: correct --peers", "err", a.err) })
		case a.err != nil:
		case a.State == admin.Met:
			err = fmt.Errorf("%w: the cluster knows node %d with data directory %s, but this directory (%s) is empty; "+
				"check the node id and --peers, and restore the old directory, or, to rejoin without its data, "+
				"move this directory aside and run: %s",
				datadir.ErrWiped, m.Dir.Node, a.Directory, m.Dir.Meta().Directory, m.Dir.RejoinCommand())
		case a.State == admin.Stranger:
			err = m.Meta.NotMemberError()
		case a.State == admin.Added:
			err = errAdded
		case a.State == admin.New:
			confirmed = true
		case a.State == admin.Empty:
			empty++
		default:
			unsure = true // the responder belongs to a cluster, but cannot reach a majority
		}
	}
	if err == nil && !confirmed && !unsure { // otherwise this cluster has answered, and an address is only outdated
		err = foreign
	}
	return confirmed || !unsure && empty >= ids.Majority(len(m.Configured)), err
}

// foreignError returns datadir.ErrForeign with advice if err comes from a node of another cluster, and nil otherwise.
func foreignError(err error) error {
	if remote, ok := errors.AsType[*admin.Error](err); ok && remote.Kind == admin.Foreign {
		return fmt.Errorf("%w: %s; correct --peers or --data", datadir.ErrForeign, remote.Text)
	}
	if errors.Is(err, tcp.ErrForeignCluster) {
		return fmt.Errorf("%w: %v; correct --peers or --data", datadir.ErrForeign, err)
	}
	return nil
}
