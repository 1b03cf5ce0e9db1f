package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/internal/hosting"
)

// metaReplica is the id of the metadata group's first replica on a node.
func metaReplica(node ids.NodeID) ids.ReplicaID { return ids.ReplicaID(node) }

// metaMembers are the members of the metadata group: those that the metadata
// names, and before it exists the nodes of the configuration.
func (n *Node) metaMembers() []metadata.Replica {
	img := n.meta.Image()
	if p := n.place.Load(); p != nil && (img.Index < p.Index || img.Cluster.Since < p.Since) {
		return p.Members
	}
	if c := img.Cluster; c.ID != "" {
		return c.Replicas
	}
	if len(n.cfg.Peers) == 0 {
		return []metadata.Replica{{Node: n.identity.NodeID, ID: metaReplica(n.identity.NodeID)}}
	}
	var out []metadata.Replica
	for _, p := range n.cfg.Peers {
		out = append(out, metadata.Replica{Node: p.Node, ID: metaReplica(p.Node)})
	}
	return out
}

// metaReached are the members of the metadata group, and those that leave it: they may have to vote on
// that.
func (n *Node) metaReached() []metadata.Replica {
	return slices.Concat(n.metaMembers(), n.meta.Image().Cluster.Leaving)
}

// metaBegan are the initial members of the metadata group.
func (n *Node) metaBegan() []metadata.Replica {
	if p := n.place.Load(); p != nil {
		return p.Initial
	}
	if c := n.meta.Image().Cluster; c.Initial != nil {
		return c.Initial
	}
	return n.metaMembers()
}

// emptyMetaLog says that the log holds nothing of the metadata group: the node has never been
// in its cluster, or it has lost its log.
func (n *Node) emptyMetaLog() bool {
	info, ok := n.log.Info(uint64(ids.MetadataGroup))
	return !ok || info.Last == 0 && info.State.Term == 0
}

// isNew says that the node knows no cluster.
func (n *Node) isNew() bool { return n.meta.Image().Index == 0 && n.emptyMetaLog() }

// admissionEvery is how often the other nodes are asked until enough have answered.
const admissionEvery = 100 * time.Millisecond

// awaitAdmission asks the other nodes about this one before it takes part in the cluster, and
// returns when it may. Only a node without a log asks: if the cluster knows its id, it has lost
// its log and with it its votes, and a majority with it could forget acknowledged records. It
// goes on when
//
//   - a node that knows the cluster, having asked a majority, says that this id
//     is new to it; or
//   - a majority of the nodes, this one among them, are new, and no node that answers knows a cluster: nothing can have been acknowledged, unless by a node that is down and one that has lost its log.
//
// Until then it waits, up to startTimeout.
func (n *Node) awaitAdmission(ctx context.Context) error {
	if n.peers == nil || !n.emptyMetaLog() || n.identity.Rejoin { // a rejoining node was just readmitted
		return nil
	}
	tick := time.NewTicker(admissionEvery)
	defer tick.Stop()
	for told := false; ; told = true {
		ok, err := n.askAdmission(ctx)
		if ok || err != nil {
			return err
		}
		if !told {
			n.cfg.Log.Info("waiting for a majority of the nodes: start the others", "node", n.identity.NodeID, "listens for them at", n.cfg.RaftAddr, "nodes", fmt.Sprint(n.cfg.Peers))
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("%w: no majority of the nodes %v answered; start the others, correct --peers, or see that --raft listens where the others reach it", ErrNotReady, n.cfg.Peers)
		}
	}
}

// greetPatience bounds one question to other nodes.
const greetPatience = 2 * time.Second

// errMisplaced means that an address leads to another node than it should.
var errMisplaced = errors.New("an address is wrong")

// greet says hello to a node, or to this one.
func (n *Node) greet(ctx context.Context, to ids.NodeID) (admin.Welcome, error) {
	h := admin.Hello{Cluster: n.identity.clusterName(), Node: n.identity.NodeID, Directory: n.identity.Directory}
	if to == n.identity.NodeID {
		return adminNode{n}.Hello(ctx, h)
	}
	w, err := n.peers.client.Hello(ctx, to, h)
	if err == nil && w.Node != to {
		return admin.Welcome{}, fmt.Errorf("%w: node %d answers at the address of node %d", errMisplaced, w.Node, to)
	}
	return w, err
}

// welcome is a node's answer to a greeting.
type welcome struct {
	node ids.NodeID
	admin.Welcome
	err error
}

// greetAll asks nodes at once, and gives all answers within greetPatience.
func (n *Node) greetAll(ctx context.Context, nodes []ids.NodeID) []welcome {
	ctx, cancel := context.WithTimeout(ctx, greetPatience)
	defer cancel()
	answers := make(chan welcome, len(nodes))
	for _, id := range nodes {
		go func() { // all are waited for
			w, err := n.greet(ctx, id)
			answers <- welcome{id, w, err}
		}()
	}
	out := make([]welcome, len(nodes))
	for i := range out {
		out[i] = <-answers
	}
	slices.SortFunc(out, func(a, b welcome) int { return cmp.Compare(a.node, b.node) })
	return out
}

// askAdmission asks every other node once.
func (n *Node) askAdmission(ctx context.Context) (ok bool, err error) {
	var others []ids.NodeID
	for _, p := range n.cfg.Peers {
		if p.Node != n.identity.NodeID {
			others = append(others, p.Node)
		}
	}
	known, unsure, empty := false, false, 1 // this node is empty
	for _, a := range n.greetAll(ctx, others) {
		var told *admin.Error
		switch {
		case errors.As(a.err, &told) && told.Kind == admin.Foreign:
			err = fmt.Errorf("%w: %s; correct --peers, or name the right --data", ErrForeign, told.Text)
		case errors.Is(a.err, errMisplaced):
			n.misplaced.Do(func() { n.cfg.Log.Warn("correct --peers", "node", n.identity.NodeID, "err", a.err) })
		case a.err != nil:
		case a.State == admin.Met:
			err = fmt.Errorf("%w: the cluster has met node %d before, with data directory %s; this one (%s) holds nothing of it: "+
				"restore the old directory, or have the cluster take the node back without it: delete this one and run: dyno format --rejoin%s --data %s --cluster-id %s --node-id %d",
				ErrWiped, n.identity.NodeID, a.Directory, n.identity.Directory, n.identity.leasesFlag(), n.cfg.DataDir, n.identity.ClusterID, n.identity.NodeID)
		case a.State == admin.Stranger:
			err = n.strange()
		case a.State == admin.Added:
			err = errAdded
		case a.State == admin.New:
			known = true
		case a.State == admin.Empty:
			empty++
		default:
			unsure = true // it knows a cluster, but cannot reach a majority
		}
	}
	return known || !unsure && empty > len(n.cfg.Peers)/2, err
}

// admissionTimeout bounds the majority read behind a Welcome.
const admissionTimeout = time.Second

// Hello implements admin.Node.
func (a adminNode) Hello(ctx context.Context, h admin.Hello) (admin.Welcome, error) {
	if h.Cluster != a.identity.clusterName() {
		return admin.Welcome{}, a.foreign(h.Cluster, h.Node)
	}
	w := admin.Welcome{Node: a.identity.NodeID, State: admin.Unsure, Level: metadata.LevelNewest}
	if !a.metaOpen.Load() {
		if a.metaRead.Load() && a.isNew() {
			w.State = admin.Empty
		}
		return w, nil
	}
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	if _, err := a.metaGroup.ReadIndex(ctx); err != nil {
		if a.isNew() {
			w.State = admin.Empty
		}
		w.Term, w.Last = a.metaEnd()
		return w, nil
	}
	img := a.meta.Image()
	if b, ok := img.Broker(h.Node); ok && img.Cluster.Since > 0 && b.Directory == h.Directory {
		p := placesIn(img)
		w.Place = &p
	}
	switch b, ok := img.Broker(h.Node); {
	case img.Stranger(h.Node):
		w.State = admin.Stranger
	case ok && b.Awaited():
		w.State = admin.Added
	case ok:
		w.State, w.Directory = admin.Met, b.Directory
	case img.Cluster.ID != "":
		w.State = admin.New
	}
	return w, nil
}

// foreign is the answer to a node of another cluster.
func (a adminNode) foreign(cluster string, node ids.NodeID) error {
	return &admin.Error{Kind: admin.Foreign,
		Text: fmt.Sprintf("node %d belongs to cluster %q, node %d to %q", a.identity.NodeID, a.identity.clusterName(), node, cluster)}
}

// openMetadata restores the metadata and opens its group.
func (n *Node) openMetadata() error {
	term, err := n.restoreImage()
	if err != nil {
		return err
	}
	if others := n.metaMembers(); n.peers == nil && len(others) > 1 {
		return fmt.Errorf("%w: node %d belongs to a cluster of %d nodes: name them with --peers", ErrConfig, n.identity.NodeID, len(others))
	}
	n.metaRead.Store(true)
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	if err := n.awaitAdmission(ctx); errors.Is(err, errAdded) {
		if err := n.join(); err != nil {
			return err
		}
	} else if err != nil {
		return fmt.Errorf("enter cluster %q: %w", n.identity.ClusterID, err)
	}
	if n.saved.at > 0 { // after awaitAdmission, which needs the log as it was found
		if err := n.storage.Realign(ids.MetadataGroup, n.saved.at, term); err != nil {
			return err
		}
	}
	spec := multiraft.Spec{Group: ids.MetadataGroup, Snapshots: metaSnapshots{n}, Members: hosting.Members(n.metaBegan())}
	for _, m := range spec.Members {
		if m.Node == n.identity.NodeID {
			spec.Replica = m.Replica
		}
	}
	spec.Since = n.meta.Image().Cluster.Since
	if p := n.place.Load(); p != nil {
		spec.Replica, spec.Since = p.Replica, max(spec.Since, p.Since)
	}
	spec.Conf = hosting.ConfSince(n.metaConf, spec.Since)
	if spec.Replica == 0 {
		return fmt.Errorf("%w: node %d is not among the nodes %v", ErrConfig, n.identity.NodeID, n.cfg.Peers)
	}
	g, err := n.raft.Open(spec, n.meta)
	if err != nil {
		return fmt.Errorf("open the metadata group: %w", err)
	}
	g.SetMembers(hosting.Members(n.metaReached()))
	n.metaGroup = g
	n.metaOpen.Store(true)
	if n.peers != nil {
		n.onClose(startRounds(seekEvery, (&seeker{node: n}).round).Close)
	}
	return nil
}
