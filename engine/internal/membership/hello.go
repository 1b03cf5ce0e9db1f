package membership

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/metadata"
	"dyno/engine/transport/tcp"
)

const (
	// helloTimeout bounds the wait for all answers in helloAll.
	helloTimeout = 2 * time.Second
	// quorumReadTimeout bounds the quorum read that a node makes before it answers a Hello.
	quorumReadTimeout = time.Second
)

// errWrongAddress means that a different node than the expected one answered at a peer address. The greeting of a
// connection finds that out, unless the node that answers runs an older dyno.
var errWrongAddress = tcp.ErrWrongNode

// Hello asks the given node what the cluster knows about the local node. A node can also ask itself.
func (m *Manager) Hello(ctx context.Context, to ids.NodeID) (admin.Welcome, error) {
	return m.hello(ctx, to, nil)
}

func (m *Manager) hello(ctx context.Context, to ids.NodeID, t *admin.Testimony) (admin.Welcome, error) {
	h := admin.Hello{Cluster: m.Dir.ClusterName(), Node: m.Dir.Node, Directory: m.Dir.Meta().Directory, Testimony: t}
	if to == m.Dir.Node {
		return m.ServeHello(ctx, h)
	}
	w, err := m.Peers.Client.Hello(ctx, to, h)
	if err == nil && w.Node != to {
		return admin.Welcome{}, fmt.Errorf("%w: node %d answers at the address of node %d", errWrongAddress, w.Node, to)
	}
	return w, err
}

// answer is one node's response to a Hello request, or the error of that request.
type answer struct {
	node ids.NodeID
	admin.Welcome
	err error
}

// helloAll calls Hello for several nodes concurrently. It returns the results in ascending order of the nodes.
func (m *Manager) helloAll(ctx context.Context, nodes []ids.NodeID) []answer {
	return askAll(ctx, nodes, m.Hello)
}

func askAll(
	ctx context.Context, nodes []ids.NodeID, ask func(context.Context, ids.NodeID) (admin.Welcome, error),
) []answer {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	out := make([]answer, len(nodes))
	var calls sync.WaitGroup
	for i, node := range slices.Sorted(slices.Values(nodes)) {
		calls.Go(func() {
			w, err := ask(ctx, node)
			out[i] = answer{node, w, err}
		})
	}
	calls.Wait()
	return out
}

// ServeHello tells the calling node what the cluster knows about that node.
func (m *Manager) ServeHello(ctx context.Context, h admin.Hello) (admin.Welcome, error) {
	if err := m.checkCluster(h.Cluster, h.Node); err != nil {
		return admin.Welcome{}, err
	}
	w := admin.Welcome{Node: m.Dir.Node, State: admin.Unsure, Level: metadata.LevelNewest}
	if h.Testimony != nil {
		w.Testimony = m.serveTestimony(h)
		return w, nil
	}
	ctx, cancel := context.WithTimeout(ctx, quorumReadTimeout)
	defer cancel()
	if open := m.Meta.IsOpen(); !open || m.Meta.CatchUp(ctx) != nil {
		if m.Meta.IsNew() {
			w.State = admin.Empty
		}
		if open {
			w.Term, w.Last = m.lastEntry()
		}
		return w, nil
	}
	img := m.Meta.Image()
	b, known := img.Broker(h.Node)
	if known && img.Cluster.Since > 0 && b.Directory == h.Directory {
		w.Place = new(describeMembers(img))
	}
	switch {
	case img.Cluster.ID != "" && !known && !img.MetadataOn(h.Node): // unlike Image.Stranger, at every cluster level
		w.State = admin.Stranger
		m.logRefusal(h.Node, lifecycle.ErrNotMember)
	case known && b.Awaited():
		w.State = admin.Added
	case known:
		w.State, w.Directory = admin.Met, b.Directory
		if b.Directory != h.Directory {
			m.logRefusal(h.Node, fmt.Errorf("the cluster knows node %d with data directory %s, but the caller has %s",
				h.Node, b.Directory, h.Directory))
		}
	case img.Cluster.ID != "":
		w.State = admin.New
	}
	return w, nil
}

// logRefusal logs why another node may not join.
func (m *Manager) logRefusal(node ids.NodeID, cause error) {
	if m.refusals.Due(fmt.Sprint(node, cause)) {
		m.Log.Warn("refused a node that asks to join", "peer", node, "err", cause)
	}
}

// checkCluster refuses a request from a node of another cluster.
func (m *Manager) checkCluster(cluster string, node ids.NodeID) error {
	if cluster == m.Dir.ClusterName() {
		return nil
	}
	return &admin.Error{Kind: admin.Foreign,
		Text: fmt.Sprintf("node %d belongs to cluster %q, but node %d belongs to %q",
			m.Dir.Node, m.Dir.ClusterName(), node, cluster)}
}

// lastEntry returns the term and the index of the newest metadata entry on this node.
func (m *Manager) lastEntry() (ids.Term, ids.LogIndex) {
	ctx, cancel := context.WithTimeout(context.Background(), quorumReadTimeout)
	defer cancel()
	var term ids.Term
	var last ids.LogIndex
	err := m.Meta.Group.Call(ctx, func() {
		_, last = m.Meta.Group.Bounds()
		term, _ = m.Meta.Group.Term(last) // an unreadable entry gets term 0, so this log is not chosen as the newest
	})
	if err != nil {
		return 0, 0 // do not read term and last: the Raft worker may still write to them
	}
	return term, last
}
