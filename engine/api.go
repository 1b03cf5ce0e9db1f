package engine

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"dyno/engine/ids"
	"dyno/engine/internal/adminhttp"
	"dyno/engine/internal/checksum"
	"dyno/engine/internal/controller"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/diagnosis"
	"dyno/engine/internal/leadership"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/membership"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/peers"
	"dyno/engine/internal/reconcile"
	"dyno/internal/access"
	"dyno/wal/vfs"
)

// These errors are returned by Open, Format and the methods of Node. They come wrapped in an error that tells the
// operator what to do.
var (
	ErrConfig      = lifecycle.ErrConfig     // the configuration is invalid
	ErrNotReady    = lifecycle.ErrNotReady   // the node is starting or stopping
	ErrUnformatted = datadir.ErrUnformatted  // the data directory is not formatted
	ErrFormatted   = datadir.ErrFormatted    // the data directory is already formatted
	ErrForeign     = datadir.ErrForeign      // the data directory belongs to another node or cluster
	ErrNewer       = datadir.ErrNewer        // a newer dyno has written the data directory
	ErrWiped       = datadir.ErrWiped        // the data directory has lost its WAL, or was replaced
	ErrStranger    = metastore.ErrNotMember  // the node is not a member of the cluster
	ErrRebalance   = controller.ErrRebalance // a rebalance was refused
	ErrLoss        = membership.ErrRecovery  // a forced recovery was refused
)

type (
	// Peer names a node of the cluster by its id (Node) and the host:port of its peer port (Raft).
	Peer = peers.Peer
	// Network provides a node's listeners (Listen) and its connections to peers (Dial).
	Network = peers.Network
	// Backup is a source of record batches from which a new replica can copy its older records.
	Backup = reconcile.Backup
	// Meta is the content of a data directory's meta.json, which identifies the node and its cluster.
	Meta = datadir.Meta

	// Status is the response of GET /status: the state of a node and of its replicas.
	Status = adminhttp.Status
	// GroupStatus is the state of a node's replica of one Raft group.
	GroupStatus = adminhttp.GroupStatus
	// PartitionStatus is the state of one partition replica.
	PartitionStatus = adminhttp.PartitionStatus
	// ClusterStatus is the response of GET /cluster: the cluster as one node sees it.
	ClusterStatus = adminhttp.ClusterStatus
	// Health is the response of GET /cluster/health: the problems of the whole cluster.
	Health = diagnosis.Health
	// BrokerStatus describes one node of the cluster.
	BrokerStatus = adminhttp.BrokerStatus
	// PartitionLayout lists the nodes that hold and lead one partition.
	PartitionLayout = adminhttp.PartitionLayout
	// Checksum is the response of GET /checksum: the CRC32C of a range of one replica's record batches.
	Checksum = checksum.Checksum
	// Compared is the result of CompareReplicas for one partition.
	Compared = checksum.Compared
)

const (
	// StateServing and StateEmptied are the values of BrokerStatus.State for a node that serves clients. An emptied
	// node is marked to hold no replicas.
	StateServing, StateEmptied = diagnosis.StateServing, diagnosis.StateEmptied
	// StateDown is the state in Health.Nodes of a node that does not answer.
	StateDown = diagnosis.StateDown
	// HeaderNode and HeaderCluster are HTTP headers that identify the node in /healthz and /readyz responses.
	HeaderNode, HeaderCluster = adminhttp.HeaderNode, adminhttp.HeaderCluster
	// CatchingUp appears in the response of /readyz while a serving node's replicas are behind their leaders.
	CatchingUp = leadership.CatchingUp
)

// FormatOption is an option of Format.
type FormatOption func(*Meta)

// Rejoin is the Format option for a node that has lost its data directory. When the node starts, it asks its cluster to
// readmit it.
func Rejoin(m *Meta) { m.Rejoin = true }

// Leases is the Format option that lets a partition's leader serve reads without a quorum while it holds a lease. All
// nodes of a cluster must agree on this option, because a node with leases and a node without leases refuse to connect.
func Leases(m *Meta) { m.Leases = true }

// Format initializes dir as the data directory of one node of a cluster. An interrupted call can be repeated. Errors:
// ErrFormatted, ErrConfig.
func Format(disk vfs.FS, dir, clusterID string, node ids.NodeID, options ...FormatOption) error {
	m := Meta{ClusterID: clusterID, NodeID: node}
	for _, o := range options {
		o(&m)
	}
	return datadir.Format(disk, dir, m)
}

// FormatWithUser is like Format, and also stores the SCRAM keys of the cluster's first user. The cluster creates that
// user when it starts, unless it has ever had a user.
func FormatWithUser(disk vfs.FS, dir, clusterID string, node ids.NodeID, user, password string,
	options ...FormatOption) error {
	users := access.NewCredentials(user, password)
	if err := users[0].Check(); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	if password == "" {
		return fmt.Errorf("%w: the password is empty", ErrConfig)
	}
	// The user is written first, so that an interrupted call never leaves a formatted directory without the user.
	if _, err := ReadMeta(disk, dir); errors.Is(err, ErrUnformatted) {
		if err := datadir.WriteFirstUsers(disk, dir, users); err != nil {
			return err
		}
	}
	return Format(disk, dir, clusterID, node, options...)
}

// ReadMeta reads which node and cluster a data directory belongs to. Errors: ErrUnformatted, ErrNewer, ErrForeign.
func ReadMeta(disk vfs.FS, dir string) (Meta, error) { return datadir.ReadMeta(disk, dir) }

// CompareReplicas compares the replicas of a topic, or of all topics if topic is empty. The argument admin is the admin
// address of any node of the cluster. For each partition, the comparison covers all committed records, starting at the
// leader's log start offset.
//
// The partitions are compared one at a time, and every replica reads all of these records. The report callback, if not
// nil, is called after each partition. A node that does not answer is not asked again. A problem with one partition is
// returned in Compared.Problem. An error means that the comparison could not be made.
func CompareReplicas(
	ctx context.Context, client *http.Client, admin, topic string, report func(*Compared),
) ([]Compared, error) {
	return checksum.CompareReplicas(ctx, client, admin, topic, report)
}
