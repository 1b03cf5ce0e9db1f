package membership

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/health"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/peers"
)

// Config configures a Manager.
type Config struct {
	Dir        *datadir.Dir
	Life       *lifecycle.State
	Meta       *metastore.Store
	Health     *health.View
	Peers      *peers.Peers // nil for a single node
	Configured []peers.Peer // the nodes in the configuration, including this node
	ListenAddr string       // listen address of the peer port

	// The node publishes these addresses and its rack in the metadata when it registers.
	RaftAddr, AdminAddr, Rack string

	// CancelMovesTo cancels the reassignments that add a replica on a node.
	CancelMovesTo func(context.Context, ids.NodeID) error
	Hosts         func(ids.GroupID) bool // reports whether the node has a replica of a group
	Now           func() time.Time
	Log           *slog.Logger
}

// Manager runs the membership protocols of one node. It is safe for concurrent use, but the startup methods must be
// called from a single goroutine.
type Manager struct {
	Config
	kafkaAddr     string              // set by Register
	registrations atomic.Uint64       // number of completed attempts to register
	wrongAddress  sync.Once           // limits the warning about errWrongAddress to one
	recovering    atomic.Bool         // ForceRecover is running
	refusals      lifecycle.ReasonLog // of other nodes that ask to join
	witness       witness
	floors        atomic.Pointer[floors] // set if the node was rolled back and keeps its replicas
	unsurveyed    []ids.NodeID           // the nodes whose logs the floors do not cover; see raiseFloors
}

// NewManager returns a Manager. It does no I/O.
func NewManager(cfg Config) *Manager {
	return &Manager{Config: cfg, witness: witness{
		ask: lifecycle.NewSignal(), marks: map[ids.NodeID]admin.Mark{},
		cleared: map[ids.NodeID]bool{}, unasked: map[ids.NodeID]bool{},
	}}
}
