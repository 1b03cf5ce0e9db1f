// Package engine assembles a broker: Open wires the shared log, the Raft
// groups, the metadata, the hosted partitions, the Kafka front and the admin
// server of one node; Close ends them in reverse.
//
// Consensus is in packages replica and multiraft, Kafka's log semantics are in partition, the wire
// protocol is in kafka, and the cluster's state is in metadata. The local replicas are in
// internal/hosting, and the offloader and retention are in internal/reclaim. This package has no
// flags and no measuring code. It owns the data directory (format.go) and decides which replicas the
// node opens (reconciler.go) and which consumer groups it coordinates (groups.go). Its control loops
// decide in-sync replicas, leadership transfers, reassignments and fencing (isr.go), rebalancing
// (balancer.go) and forced recovery (lost.go).
//
// The caller's duties, in order: Format an empty directory once; Open it; watch
// Failed; Close.
//
// # Invariants
//
//   - Nothing is served before everything this node acknowledged alone is
//     applied again.
//   - What leaves the shared log is durable elsewhere first: in partition files
//     up to a checkpoint, or in the metadata snapshot.
//   - Each part is closed before what it uses; the log is closed last, with a
//     clean end.
//
// # Goroutines
//
// Each has an owner whose Close waits for it. Their number depends on workers, peers and
// connections, and on no partitions but those that keep consumer groups. Those of the parts stand in the parts' docs; these
// are the node's own:
//
//	owner        runs                                                     every
//	isr          in-sync replicas, fences, handovers, steps of moves      1 s, or 100 ms while moving
//	offloadLoop  empties log segments near the budget                     100 ms to 1 s
//	retention    moves log starts                                         30 s
//	clockWatch   looks for wall clocks that jump                          1 s
//	balancer     evens out the cluster                                    5 s
//	seeker       asks why the metadata has no leader                      1 s
//	reconciler   opens and deletes replicas                               change of the metadata
//	groups       opens and closes coordinators of consumer groups         1 s, a new leadership
//	adminServer  HTTP                                                     request
//	portMux      accepts peers, tells their protocols apart               connection
//	peers        gRPC between nodes                                       request
//	Node         ends the node when log or consensus failed; during a     failure
//	             start: reports progress, asks other nodes who it is
//
// # Why it is so
//
// All partitions of a node share one log, so one fdatasync covers what all of them wrote
// meanwhile: at one rate, 512 partitions need fewer syncs than 8
// (20261220.03-partitions-part). The price is the offloader, which writes small batches a
// second time. Large batches stay where the log wrote them, in shared segments.
//
// A batch is one buffer from the socket to the disk, and one Raft entry. Joining small
// batches into larger entries would take a copy and a second index; they share a
// proposal, an append and a sync as they are.
//
// The metadata says which nodes are to replicate a partition, the group's own log which
// do. The membership is kept with the partition's checkpoint and travels with its
// snapshot. In the metadata it would have to be right at every moment of every replica.
//
// Leaders publish themselves, in one record for all partitions of a round. Produce and
// fetch go by the leader's own view, so no client waits for that commit. A node without
// a replica hears of a new leader that much later.
//
// Nodes share one port for Raft's messages, gossip and gRPC: one address for each node,
// and TLS in one place. Two ports would be simpler to proxy.
//
// These gain nothing on two shared cores, as far as short windows can show: a linger of
// the client up to 1 ms, GOMAXPROCS above the number of cores, shorter slices of the
// scheduler, holding a commit index back for the next message to the same peer, holding
// small proposals back until the previous ones are committed, and WAL frames above 4 MiB.
//
// Read next: ARCHITECTURE.md for the way of a record, then node.go.
package engine
