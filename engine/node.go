package engine

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"dyno/engine/admin"
	"dyno/engine/events"
	"dyno/engine/ids"
	"dyno/engine/internal/adminhttp"
	"dyno/engine/internal/backend"
	"dyno/engine/internal/controller"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/descriptors"
	"dyno/engine/internal/health"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/leadership"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/membership"
	"dyno/engine/internal/memory"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/peers"
	"dyno/engine/internal/reclaim"
	"dyno/engine/internal/reconcile"
	"dyno/engine/internal/repair"
	"dyno/engine/kafka"
	"dyno/engine/multiraft"
	"dyno/engine/variants"
	"dyno/internal/access"
	"dyno/internal/fallback"
	"dyno/internal/iosched"
	"dyno/internal/problem"
	"dyno/internal/tlsconn"
	"dyno/wal"
)

// Node is one running broker. Open starts it, and Close stops it. It is safe for concurrent use.
type Node struct {
	cfg         Config
	memory      memory.Budgets
	descriptors descriptors.Shares
	logger      *slog.Logger // adds the node id to each log message
	problems    *problem.Board
	fallbacks   *fallback.Reporter

	lastStateBytes, replicasMax atomic.Int64 // see startMemoryLoans

	// newNode creates the following components. They do no I/O until Open starts them.
	dir        *datadir.Dir
	life       *lifecycle.State
	wake       wakeups
	events     *events.Queue
	meta       *metastore.Store
	health     *health.View
	peers      *peers.Peers // nil for a single node
	replicas   *hosting.Manager
	members    *membership.Manager
	rebalancer *controller.Rebalancer
	elector    *leadership.Elector
	repairer   *repair.Repairer
	access     *backend.Access
	guard      *access.Guard
	reserve    *reclaim.Reserve

	certificates *tlsconn.Watch

	// Open creates the following components during startup.
	admin        *adminhttp.Server
	log          *wal.Log
	logDamage    error // why the WAL could not be opened
	restarted    bool  // the WAL had records when it was opened
	disk         *iosched.Scheduler
	storage      *hosting.Storage
	raft         *multiraft.Manager
	variant      *variants.Produce // nil unless the node runs an experiment
	endpoints    []kafka.Endpoint  // the ports for Kafka clients
	reconciler   *reconcile.Reconciler
	leading      *leadership.Config
	leadership   *leadership.Loop
	leaderLoop   *lifecycle.Loop // runs the periodic work of partition leaders; nil for a single node
	clock        *clockWatch
	notReady     lifecycle.ReasonLog
	peerWatch    peers.Watch
	retention    *reclaim.Retention
	offloader    *reclaim.Offloader
	indexBudget  *reclaim.IndexBudget
	offloadLoop  *reclaim.Loop
	backend      *backend.Backend
	groups       *backend.Groups
	cleaner      *reclaim.Cleaner
	sweeper      *reclaim.Sweeper
	eraser       *reclaim.Eraser
	transactions atomic.Pointer[backend.Transactions] // the peer port reads it before it is set
	front        *kafka.Server
	pages        *adminhttp.Parts

	closers  []func() error // cleanup functions, in the order in which the components were started
	close    sync.Once
	closeErr error
}

// onClose registers a cleanup function. Close calls these functions in reverse order of registration.
func (n *Node) onClose(f func() error) { n.closers = append(n.closers, f) }

// Close stops the node and waits for all its goroutines. It closes the listeners first and the WAL last, and returns
// the first error. Close is idempotent.
func (n *Node) Close() error {
	n.close.Do(func() {
		n.life.SetProgress("stopping")
		n.life.SetServing(false)
		n.disk.Close()
		for _, f := range slices.Backward(n.closers) {
			n.closeErr = cmp.Or(n.closeErr, f())
		}
	})
	return n.closeErr
}

// Drain prepares the node to stop without interrupting its clients. It transfers all leaderships, gives clients a
// moment to find the new leaders, and fences the node. It returns when these steps are done, when no replica can take
// over, or when ctx ends. The node keeps serving until Close.
func (n *Node) Drain(ctx context.Context) error {
	if n.peers == nil {
		return nil
	}
	return leadership.Drain(ctx, n.leading, n.front.Snapshot)
}

// Failed returns a channel that is closed when the node has permanently failed, for example because its WAL failed. Err
// then returns the reason. The caller must still call Close.
func (n *Node) Failed() <-chan struct{} { return n.life.Context().Done() }

// Err returns the reason why the node has failed, or nil.
func (n *Node) Err() error { return n.life.Err() }

// Ready returns nil while the node is serving clients, and otherwise an error that says why it is not.
func (n *Node) Ready() error { return n.life.Ready() }

// ID returns the id of the node.
func (n *Node) ID() ids.NodeID { return n.dir.Node }

// ClusterID returns the id of the node's cluster.
func (n *Node) ClusterID() string { return n.dir.ClusterID }

// KafkaAddr returns the address on which the node listens for Kafka clients. If the node has several listeners,
// KafkaAddr returns the address of the first.
func (n *Node) KafkaAddr() string { return n.endpoints[0].Listener.Addr().String() }

// AdminAddr returns the address on which the admin HTTP server listens.
func (n *Node) AdminAddr() string { return n.admin.Addr.String() }

// Status returns the current state of the node and its replicas.
func (n *Node) Status() Status { return n.pages.Status() }

// ClusterStatus returns this node's current view of the cluster.
func (n *Node) ClusterStatus() ClusterStatus { return n.pages.ClusterStatus() }

// AddNode allows a new node to join the cluster. Errors: metadata.ErrNodeExists, metadata.ErrLevel.
func (n *Node) AddNode(ctx context.Context, id ids.NodeID) error { return n.members.AddNode(ctx, id) }

// RemoveNode permanently removes a node, which then stops. Errors: metadata.ErrHolds if the node still has replicas,
// metadata.ErrLastCopy if the other running nodes are not a majority, metadata.ErrLevel.
func (n *Node) RemoveNode(ctx context.Context, id ids.NodeID) error {
	return n.members.RemoveNode(ctx, id)
}

// Rebalance spreads replicas evenly or moves them off given nodes. It returns once the planned moves are committed to
// the metadata. It can be called on any node. Errors: ErrRebalance, and any error from committing a metadata record.
func (n *Node) Rebalance(ctx context.Context, r admin.Rebalance) (admin.Plan, error) {
	return n.rebalancer.Rebalance(ctx, r)
}

// CancelMoves cancels all reassignments in progress and returns their number. Nodes that were marked to hold no
// replicas accept replicas again.
func (n *Node) CancelMoves(ctx context.Context) (count int, err error) {
	return n.rebalancer.CancelMoves(ctx)
}

// Upgrade raises the cluster level to the highest level that this node supports, and returns the new level. All
// nodes must be running and support that level. Errors: metadata.ErrRaise, metadata.ErrStaleBroker, and any error from
// committing a metadata record.
func (n *Node) Upgrade(ctx context.Context) (level int, err error) { return n.members.Upgrade(ctx) }

// ForceRecover makes the cluster continue without nodes that are permanently lost, and reports which data may be lost.
// It can be called on any node. Errors: ErrLoss, and any error from committing a metadata record.
func (n *Node) ForceRecover(ctx context.Context, r admin.Lost) (admin.Loss, error) {
	return n.members.ForceRecover(ctx, r)
}

// Lose is the old name of ForceRecover.
//
// Deprecated: Use ForceRecover.
func (n *Node) Lose(ctx context.Context, r admin.Lost) (admin.Loss, error) {
	return n.ForceRecover(ctx, r)
}
