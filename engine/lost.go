package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"dyno/engine/admin"
	"dyno/engine/gossip"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/replica"
	"dyno/internal/hosting"
)

// Nodes that are lost for ever may take a majority with them, as a site does that was one of two. An operator
// then has the cluster go on with what is left:
//
//	any node        says what may be lost; nothing happens unless all others answer, and none of the lost ones;
//	                passes the order on to the one that has most of the metadata
//	that one        is the metadata group's only member from here on, and writes metadata.NodesLost
//	the others      hear no leader, ask, and get their new places in the group (seeker)
//	each node       renews its replicas of partitions that had no majority (reconciler.go)
//
// After a crash on the way the same order goes on. A lost node that comes back reaches nobody: the members have new
// ids.

// ErrLoss says why a cluster does not go on without some nodes.
var ErrLoss = errors.New("nothing is given up")

// placeGap is how far the first id of a renewed metadata group is above those that the end of its log may still
// give out.
const placeGap = 1 << 24

// Lose has the cluster go on without nodes that are lost for ever, and tells what that may cost. Any node may be
// asked. Errors: ErrLoss, and those of a change of the metadata.
func (n *Node) Lose(ctx context.Context, r admin.Lost) (admin.Loss, error) {
	if len(r.Nodes) == 0 || n.peers == nil {
		return admin.Loss{}, fmt.Errorf("%w: name the nodes that are lost", ErrLoss)
	}
	if !n.losing.TryLock() {
		return admin.Loss{}, fmt.Errorf("%w: node %d carries out the same order already", ErrLoss, n.identity.NodeID)
	}
	defer n.losing.Unlock()
	to, led, err := n.survey(ctx, r.Nodes)
	if err != nil {
		return admin.Loss{}, err
	}
	loss := lossOf(n.configView(), r.Nodes)
	loss.Metadata = !led
	switch {
	case r.DryRun:
		return loss, nil
	case to != n.identity.NodeID:
		loss, err := n.peers.client.Lose(ctx, to, r)
		return loss, fromAdmin(err)
	case !led:
		if err := n.leadAlone(); err != nil {
			return loss, err
		}
	}
	lost := &metadata.NodesLost{Nodes: r.Nodes}
	if p := n.place.Load(); p != nil && p.Since > n.meta.Image().Cluster.Since && p.Replica == p.Since { // it leads alone
		lost.Leads = &metadata.Replica{Node: n.identity.NodeID, ID: p.Replica}
	}
	if _, err = n.change(ctx, lost); err != nil && lost.Leads != nil {
		err = fmt.Errorf("the metadata has begun again, and does not say so yet: run the same command once more: %w", err)
	}
	return loss, err
}

// Lose implements admin.Node.
func (a adminNode) Lose(ctx context.Context, r admin.Lost) (admin.Loss, error) {
	if !a.metaOpen.Load() {
		return admin.Loss{}, &admin.Error{Kind: admin.NotLeader, Text: fmt.Sprintf("node %d is starting", a.identity.NodeID)}
	}
	loss, err := a.Node.Lose(ctx, r)
	if err != nil {
		return loss, a.toAdmin(err)
	}
	return loss, nil
}

// survey asks all nodes, and gives the one that is to carry out the order: one that hears a leader of the metadata, if
// possible this one; else the one that has most of it.
func (n *Node) survey(ctx context.Context, lost []ids.NodeID) (to ids.NodeID, led bool, err error) {
	nodes, err := n.toAsk(lost)
	if err != nil {
		return 0, false, err
	}
	var most welcome
	refuse := func(id ids.NodeID, why string) (ids.NodeID, bool, error) {
		return 0, false, fmt.Errorf("%w: node %d %s", ErrLoss, id, why)
	}
	for _, a := range n.greetAll(ctx, nodes) {
		switch {
		case slices.Contains(lost, a.node):
			if a.err == nil {
				return refuse(a.node, "answers: it is not lost")
			}
		case a.err != nil:
			return refuse(a.node, "does not answer: start it, or name it too if it is lost")
		case a.Level < metadata.LevelSites:
			return refuse(a.node, "runs an older dyno: restart it with this version")
		case a.State != admin.Unsure && a.State != admin.Empty:
			if !led || a.node == n.identity.NodeID {
				to, led = a.node, true
			}
		case a.Last == 0:
			return refuse(a.node, "has nothing of the metadata: try again if it is starting; if it has lost its log, stop it and name it too")
		case n.meta.Image().IsLeaving(a.node): // it would have no place
		case most.node == 0 || cmp.Or(cmp.Compare(a.Term, most.Term), cmp.Compare(a.Last, most.Last)) > 0:
			most = a
		}
	}
	switch {
	case led:
		return to, true, nil
	case most.node == 0:
		return refuse(n.identity.NodeID, "is being removed, and no other one is left")
	case n.metaDecides(lost):
		return refuse(n.identity.NodeID, "knows a majority of the metadata without them, and no leader at the moment: try again, or ask another node")
	}
	return most.node, false, nil
}

// toAsk are the nodes of the cluster. The lost ones must be among them, and this one must know of all that live.
func (n *Node) toAsk(lost []ids.NodeID) (nodes []ids.NodeID, err error) {
	img := n.meta.Image()
	for _, b := range img.Brokers() {
		nodes = append(nodes, b.Node)
	}
	for _, id := range lost {
		if id == n.identity.NodeID {
			return nil, fmt.Errorf("%w: node %d answers this: it is not lost", ErrLoss, id)
		}
		if !slices.Contains(nodes, id) {
			return nil, fmt.Errorf("%w: the cluster has no node %d", ErrLoss, id)
		}
	}
	for _, m := range n.peers.gossip.Members() {
		if m.State == gossip.Alive && !slices.Contains(nodes, m.Node) {
			return nil, fmt.Errorf("%w: node %d came later than what this node knows: ask that one", ErrLoss, m.Node)
		}
	}
	return nodes, nil
}

// metaDecides says whether the metadata group has a majority without some nodes.
func (n *Node) metaDecides(lost []ids.NodeID) bool {
	conf := n.metaGroup.Members()
	majority := func(voters []ids.ReplicaID) bool {
		up := 0
		for _, id := range voters {
			if node := n.metaGroup.NodeOf(id); node != 0 && !slices.Contains(lost, node) {
				up++
			}
		}
		return 2*up > len(voters)
	}
	return majority(conf.Voters) && (len(conf.Outgoing) == 0 || majority(conf.Outgoing))
}

// metaEnd is the newest entry of the metadata that this node has.
func (n *Node) metaEnd() (ids.Term, ids.LogIndex) {
	ctx, cancel := context.WithTimeout(context.Background(), admissionTimeout)
	defer cancel()
	var term ids.Term
	var last ids.LogIndex
	err := n.metaGroup.Call(ctx, func() {
		_, last = n.metaGroup.Bounds()
		term, _ = n.metaGroup.Term(last) // 0: one that cannot be read is not the best
	})
	if err != nil {
		return 0, 0 // the call may still write to the others
	}
	return term, last
}

// leadAlone makes this node the only member of the metadata group.
func (n *Node) leadAlone() error {
	img := n.meta.Image()
	id := img.NextReplica()
	if p := n.place.Load(); p != nil {
		id = max(id, p.Since) // the image may not say yet that the group has begun again before
	}
	id += placeGap
	self := []metadata.Replica{{Node: n.identity.NodeID, ID: id}}
	n.cfg.Log.Warn("the metadata goes on with what this node has: its other replicas are given up", "node", n.identity.NodeID, "index", img.Index)
	return n.takePlace(&metaPlace{Replica: id, Members: self, Initial: self, Since: id})
}

// takePlace makes this node a new member of the metadata group. That is stored first: a start goes on from there.
func (n *Node) takePlace(p *metaPlace) error {
	n.metaFile.Lock()
	defer n.metaFile.Unlock()
	next := n.identity
	next.Place = p
	next.Format = next.version()
	if err := writeMeta(n.cfg.FS, n.cfg.DataDir, &next); err != nil {
		return err
	}
	n.place.Store(p)
	n.metaGroup.SetMembers(hosting.Members(n.metaReached()))
	return n.metaGroup.Renew(p.Replica, p.Since, replicaIDs(p.Initial), 0)
}

// seeker asks the other nodes whether the metadata group has begun again without this node's old replica, or the cluster has given
// its place to another one.
type seeker struct {
	node   *Node
	rounds int // since it last asked for a majority; owner: round
}

const (
	seekEvery = time.Second
	// seekObserver is how many rounds a replica that does not vote trusts the leader that it knows: it would never
	// forget one that gave up.
	seekObserver = 10
)

func (s *seeker) round(closing context.Context) {
	n := s.node
	if p := n.place.Load(); p != nil && n.metaGroup.Replica() != p.Replica { // it is stored, and Renew has failed
		_ = n.metaGroup.Renew(p.Replica, p.Since, replicaIDs(p.Initial), 0) // the next round tries again
		return
	}
	if n.metaGroup.Status().Leader != 0 {
		if s.rounds++; s.rounds < seekObserver || slices.Contains(n.metaGroup.Members().Voters, n.metaGroup.Replica()) {
			return
		}
		s.rounds = 0
		ctx, cancel := context.WithTimeout(closing, admissionTimeout)
		defer cancel()
		if _, err := n.metaGroup.ReadIndex(ctx); err == nil {
			return
		}
	}
	for _, w := range n.greetAll(closing, n.others()) {
		switch {
		case w.err != nil:
		case w.State == admin.Stranger, w.State == admin.Added:
			n.fail(n.strange())
			return
		case w.State == admin.Met && w.Directory != "" && w.Directory != n.identity.Directory:
			n.fail(n.taken(w.Directory))
			return
		case w.Place != nil && (n.place.Load() == nil || w.Place.Since > n.place.Load().Since):
			p, err := n.placeIn(w.Place)
			if err == nil {
				err = n.takePlace(p)
			}
			if err != nil {
				n.cfg.Log.Warn("the metadata group has begun again, and this node is not in it yet; it will be tried again", "node", n.identity.NodeID, "err", err)
			}
			return
		}
	}
}

// lossOf says what the cluster may lose with nodes.
func lossOf(v metadata.View, nodes []ids.NodeID) admin.Loss {
	out, lost := admin.Loss{Nodes: nodes}, &metadata.NodesLost{Nodes: nodes}
	topics := v.Image.Topics()
	slices.SortStableFunc(topics, func(a, b *metadata.Topic) int { // what users know comes first
		switch {
		case hosting.KeepsGroups(a.Name) == hosting.KeepsGroups(b.Name):
			return 0
		case hosting.KeepsGroups(b.Name):
			return -1
		}
		return 1
	})
	for _, t := range topics {
		least := sitesAsked(v, t)
		for i := range t.Partitions {
			p, sites, left := &t.Partitions[i], map[string]bool{}, 0
			for _, m := range p.Replicas {
				if slices.Contains(nodes, m.Node) {
					sites[siteOf(v.Image, m.Node)] = true
				} else {
					left++
				}
			}
			name := fmt.Sprintf("%s-%d", t.Name, i)
			switch {
			case len(sites) == 0:
			case left == 0:
				out.Gone.Add(name)
			case lost.Decides(v.Image, p),
				left <= replica.RenewedMax && len(sites) < least && !hosting.KeepsGroups(t.Name):
				// each record is on another site
				out.Whole++
			default:
				out.Behind.Add(name)
			}
		}
	}
	return out
}

// lose is POST /cluster/recover?lost=4,5,6&dry=true.
func (a *adminServer) lose(w http.ResponseWriter, r *http.Request) {
	if !a.node.metaOpen.Load() { // it may wait for a majority that will never come
		http.Error(w, a.node.Ready().Error(), http.StatusServiceUnavailable)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), operationPatience)
	defer cancel()
	nodes, err := nodeList(r.FormValue("lost"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	loss, err := a.node.Lose(ctx, admin.Lost{Nodes: nodes, DryRun: r.FormValue("dry") != ""})
	if err != nil {
		http.Error(w, strings.TrimSpace(err.Error()), http.StatusConflict)
		return
	}
	writeJSON(w, loss)
}

// renews says whether a replica goes on as the member id of a partition that begins again.
func renews(old ids.ReplicaID, p *metadata.Partition, id ids.ReplicaID) bool {
	return old < p.Since && slices.Contains(replicaIDs(hosting.InitialMembers(p)), id)
}
