// Package peers connects a node to the other nodes of its cluster. One port carries Raft's messages, gossip, and the
// requests of package admin. A node therefore has one address, and TLS is set up in one place. The price is that a
// proxy cannot separate the protocols by port. The package does not interpret the requests.
//
// The caller calls New, Start and Close, in this order. A single node has no Peers.
//
// # Invariants
//
//   - Gossip decides nothing. It supplies addresses, and is shown by GET /cluster.
//     Fencing, membership and leadership are decided by package health, by the metadata and by Raft.
//   - An address may be wrong or outdated, so each connection begins with a greeting in both directions (greeting.go).
//     It is closed unless both ends belong to one cluster and the dialled node has answered (gate.go). The next attempt
//     looks up the host name again, but does not depend on a quick answer (resolver.go).
//   - An older dyno knows no greetings. A connection without one is allowed only below metadata.LevelIdentity.
//   - A node with an empty directory talks to at most one existing cluster (adoption.go). It joins the cluster that
//     answers at its peers' addresses, and waits if two clusters answer. If no such address has presented an identity
//     for a minute, a node that rejoins on a new disk joins the first cluster with its id that connects to it.
//   - A connection closes after 5 s without an acknowledgement, even if it is idle (network.go), and at once if its
//     peer has restarted (dialled.go).
//   - Raft's connections close before gossip announces that the node leaves.
//
// # Goroutines
//
// One goroutine accepts connections, and one runs the gRPC server. Each new connection gets a goroutine that reads the
// connection's greeting and first bytes. A node without an identity starts a goroutine for each node that it greets.
// Each name lookup has a goroutine. Close waits for all of them, and for those of the transport and of gossip.
package peers
