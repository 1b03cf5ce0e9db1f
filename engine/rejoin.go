package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
)

// A node that has lost its log has lost its votes and what it had acknowledged:
// none of its replicas may take part again, or a majority could forget both. The cluster
// readmits the node with new replicas in their place:
//
//	the node       finds its log damaged, or was formatted with Rejoin
//	               -> admin Rejoin, with a new directory id
//	any node       metadata.Readmit, committed by a majority of the others: from
//	               here on the old directory is refused, and every group that had
//	               a replica there is to get another one
//	the node       makes an empty log and writes meta.json, which names directory,
//	               log and place in the metadata group at once; opens that group,
//	               in which it is no member yet; registers
//	               -> opens its other replicas, as the metadata places them
//	the leaders    learner, caught up, joint change that drops the lost replica
//	               (reassign.go; metaStep for the metadata group)
//
// A crash anywhere before it has registered makes it ask again, with another directory and
// other replicas, if its log is empty then. The damaged files stay where they are, for
// inspection.

// rejoinEvery is how often the others are asked until one readmits the node.
const rejoinEvery = 500 * time.Millisecond

// rejoin has the cluster readmit a node that has lost its log, and gives it an empty one. It
// does nothing for other nodes.
func (n *Node) rejoin() error {
	if n.lost == nil && (!n.identity.Rejoin || n.identity.Place != nil && !n.emptyLog()) {
		return nil
	}
	reuse := n.lost == nil && n.emptyLog()
	log := n.cfg.Log.With("node", n.identity.NodeID, "cluster", n.identity.ClusterID, "directory", n.home)
	if reuse { // it was added, or formatted to rejoin
		log.Info("asking the cluster for its place, with an empty log")
	} else {
		log.Warn("the node has lost its log; asking the cluster to take it back with an empty one", "err", n.lost)
	}
	next := n.identity
	next.Rejoin, next.Directory = true, newDirectoryID()
	next.Format = next.version()
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	var err error
	if next.Place, err = n.askReadmission(ctx, next.Directory); err != nil {
		if n.lost != nil {
			err = fmt.Errorf("%w; its log: %w", err, n.lost)
		}
		return fmt.Errorf("rejoin cluster %q: %w", n.identity.ClusterID, err)
	}
	if !reuse {
		next.Life++
		if err := makeHome(n.cfg.FS, next.home(n.cfg.DataDir)); err != nil {
			return fmt.Errorf("rejoin cluster %q: make an empty log: %w", n.identity.ClusterID, err)
		}
	}
	if err := writeMeta(n.cfg.FS, n.cfg.DataDir, &next); err != nil {
		return fmt.Errorf("rejoin cluster %q: %w", n.identity.ClusterID, err)
	}
	log.Info("admitted; every replica comes from the other nodes now", "replica", next.Place.Replica, "goes on in", next.home(n.cfg.DataDir))
	id := &n.identity // field by field: the RPC server already reads the others
	id.Format, id.Directory, id.Rejoin, id.Life, id.Place = next.Format, next.Directory, next.Rejoin, next.Life, next.Place
	n.place.Store(next.Place)
	n.home, n.lost = next.home(n.cfg.DataDir), nil
	if err := n.announce(); err != nil { // addresses are looked up by directory
		return err
	}
	if reuse {
		return nil
	}
	return n.openLog()
}

// canBeSpared says that all other nodes are up, as far as the metadata and this node know, and
// would readmit this one after the loss of its log.
func (n *Node) canBeSpared() bool {
	silent := func(o multiraft.Neighbor) bool { return o.Silent }
	return !slices.ContainsFunc(n.raft.Neighbors(), silent) && n.meta.Image().CanSpare(n.identity.NodeID)
}

// emptyLog says whether the log holds nothing at all.
func (n *Node) emptyLog() bool { return len(n.log.Streams()) == 0 }

// askReadmission asks one node after the other, until a majority has agreed or
// it is certain that it will not.
func (n *Node) askReadmission(ctx context.Context, directory string) (*metaPlace, error) {
	tick := time.NewTicker(rejoinEvery)
	defer tick.Stop()
	told := ""
	for {
		var last error
		for _, p := range n.cfg.Peers {
			if p.Node == n.identity.NodeID {
				continue
			}
			place, err := n.askOne(ctx, p.Node, directory)
			if err == nil {
				return place, nil
			}
			if final := n.finalRefusal(err); final != nil {
				return nil, final
			}
			last = err
		}
		if last != nil && last.Error() != told {
			told = last.Error()
			n.cfg.Log.Warn("not readmitted yet; asking again", "node", n.identity.NodeID, "err", last)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: no majority of the other nodes took this one back: %v", ErrNotReady, last)
		}
	}
}

// rejoinPatience bounds one question.
const rejoinPatience = 5 * time.Second

func (n *Node) askOne(ctx context.Context, to ids.NodeID, directory string) (*metaPlace, error) {
	ctx, cancel := context.WithTimeout(ctx, rejoinPatience)
	defer cancel()
	r, err := n.peers.client.Rejoin(ctx, to, admin.Rejoin{
		Cluster: n.identity.clusterName(), Node: n.identity.NodeID, Directory: directory, Old: n.identity.Directory, Level: metadata.LevelNewest,
	})
	if err != nil {
		return nil, err
	}
	return n.placeIn(&r)
}

// placeIn finds this node's place among members of the metadata group.
func (n *Node) placeIn(r *admin.Rejoined) (*metaPlace, error) {
	place := &metaPlace{Index: r.Index, Members: places(r.Members), Initial: places(r.Initial), Since: r.Since}
	for _, m := range place.Members {
		if m.Node == n.identity.NodeID {
			place.Replica = m.ID
		}
	}
	if place.Replica == 0 {
		return nil, fmt.Errorf("%w: node %d is not among the members of the metadata group", ErrConfig, n.identity.NodeID)
	}
	return place, nil
}

func places(list []admin.Member) []metadata.Replica {
	out := make([]metadata.Replica, len(list))
	for i, m := range list {
		out[i] = metadata.Replica{Node: m.Node, ID: m.Replica}
	}
	return out
}

// finalRefusal is an error that a retry would not change, nil if it might.
func (n *Node) finalRefusal(err error) error {
	var told *admin.Error
	if !errors.As(err, &told) {
		return nil
	}
	switch is := fromAdmin(err); {
	case told.Kind == admin.Foreign:
		return fmt.Errorf("%w: %s; correct --peers, or name the right --data", ErrForeign, told.Text)
	case errors.Is(is, metadata.ErrUnknownBroker):
		return fmt.Errorf("%w: the cluster has never met node %d; format its directory without --rejoin", ErrConfig, n.identity.NodeID)
	case errors.Is(is, metadata.ErrLastCopy):
		return fmt.Errorf("%w: %s: restore the directory from a copy, or delete those topics at the other nodes", ErrWiped, told.Text)
	}
	return nil
}

// rejoined notes that the node is part of its cluster again.
func (n *Node) rejoined() error {
	if !n.identity.Rejoin {
		return nil
	}
	n.metaFile.Lock()
	defer n.metaFile.Unlock()
	next := n.identity
	next.Rejoin, next.Place = false, n.place.Load()
	next.Format = next.version()
	if err := writeMeta(n.cfg.FS, n.cfg.DataDir, &next); err != nil {
		return err
	}
	n.identity.Rejoin = false
	return nil
}

// Rejoin implements admin.Node.
func (a adminNode) Rejoin(ctx context.Context, r admin.Rejoin) (admin.Rejoined, error) {
	if r.Cluster != a.identity.clusterName() {
		return admin.Rejoined{}, a.foreign(r.Cluster, r.Node)
	}
	if !a.metaOpen.Load() {
		return admin.Rejoined{}, &admin.Error{Kind: admin.NotLeader, Text: fmt.Sprintf("node %d is starting", a.identity.NodeID)}
	}
	if level := a.meta.Image().Level(); level > max(r.Level, metadata.LevelFirst) {
		return admin.Rejoined{}, fmt.Errorf("the cluster has level %d, which this dyno cannot read: start node %d with the version of the others", level, r.Node)
	}
	res, err := a.change(ctx, &metadata.Readmit{Node: r.Node, Directory: r.Directory, Old: r.Old})
	if errors.Is(err, metadata.ErrMoving) { // moves to the node wait for it, and it asks again
		err = errors.Join(err, a.giveUpOn(ctx, r.Node))
	}
	if err != nil {
		return admin.Rejoined{}, a.toAdmin(err)
	}
	if b, ok := a.meta.Image().Broker(r.Node); ok && b.Kafka != "" { // else it was added, and has never served
		a.cfg.Log.Warn("readmitted a node that has lost its log; its replicas are created again", "node", a.identity.NodeID, "lost", r.Node)
	}
	out := placesIn(a.meta.Image())
	out.Index = res.Index
	return out, nil
}

// placesIn are the places in the metadata group.
func placesIn(img *metadata.Image) admin.Rejoined {
	out := admin.Rejoined{Index: img.Index, Since: img.Cluster.Since}
	for _, m := range img.Cluster.Replicas {
		out.Members = append(out.Members, admin.Member{Node: m.Node, Replica: m.ID})
	}
	for _, m := range img.Cluster.Initial {
		out.Initial = append(out.Initial, admin.Member{Node: m.Node, Replica: m.ID})
	}
	return out
}

// replaced says that this node must stop: it was removed, or another directory has its place in the
// cluster, and two nodes would use the same ids.
func (n *Node) replaced(img *metadata.Image) error {
	if p := n.place.Load(); p != nil && img.Index < p.Index {
		return nil // the image is older than this node's readmission
	}
	if img.Stranger(n.identity.NodeID) && n.controller() != n.identity.NodeID { // else it hands over first
		return n.strange()
	}
	b, ok := img.Broker(n.identity.NodeID)
	if !ok || b.Directory == "" || b.Directory == n.identity.Directory {
		return nil
	}
	return n.taken(b.Directory)
}

func (n *Node) taken(directory string) error {
	return fmt.Errorf("%w: node %d goes on with data directory %s, this is %s", ErrWiped, n.identity.NodeID, directory, n.identity.Directory)
}
