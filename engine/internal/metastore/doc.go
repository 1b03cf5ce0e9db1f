// Package metastore runs a node's replica of the metadata log. It opens the metadata Raft group, stores its snapshot,
// submits changes to the group's leader, and tells the other parts of the node which nodes are members. Package
// metadata defines the state and the records; this package adds the I/O. It makes no decision about the cluster and
// starts no goroutine.
//
// The caller calls New, Load, Open and Close, in this order. Image may be called at any time. Requests of other nodes
// can arrive during the start, so their handlers check IsOpen before they use the group.
//
// # Invariants
//
//   - A change is applied at most once, however often it is retried, because all attempts carry one request id.
//   - When Change succeeds, the local image includes the change.
//   - A snapshot is durable before the entries that it covers are removed from the WAL.
//   - A snapshot never replaces a newer snapshot.
//   - A new membership of the metadata group is stored durably in meta.json before the group uses that membership.
package metastore
