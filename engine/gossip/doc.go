// Package gossip lets the nodes of a cluster discover each other, exchange their addresses and load, and detect
// failures. It runs hashicorp/memberlist (SWIM) over the peer port. Using memberlist's own UDP and TCP ports would need
// less code, but operators would have to open another port and distribute another key.
//
// Gossip makes no decisions. Its view is only a hint: fencing, votes, membership and leadership never depend on it. An
// address from gossip is only a candidate; the handshake verifies which cluster and node listen there.
//
// # The caller's duties, in order
//
//  1. Call Start. Pass connections that begin with Magic to Config.Listener.
//  2. Call Announce when more of the node's own Info becomes known.
//  3. Call Members and Lookup as often as needed. They read a precomputed list.
//  4. Call Close once. It leaves the cluster and waits for every goroutine. The shared peer port stays open.
//
// # Goroutines
//
//	run     when a member changes: reads the state of all members from memberlist
//	        (view.go), publishes the list and calls Changed; every ten seconds:
//	        announces the load if it has changed
//	joiner  dials every seed that is not alive (join.go)
//	wire    carries memberlist's packets and streams (wire.go, accept.go)
//
// A member is one incarnation of a node. Its name, such as 3@host:9192#18c2f, consists of the node id, the peer address
// and the start time. A node that restarts, at any address, therefore becomes a new member immediately, regardless of
// the old member's state. For each node, the list shows the latest live incarnation. Packets are routed by name alone.
// The IP address that memberlist passes around is a placeholder.
//
// # Format
//
// Numbers are unsigned varints of encoding/binary unless a width is given.
//
//	hello    "DYG1", kind u8 ('p' or 's'), len u8, cluster id
//	answer   u8: 0, or 1 for another cluster, after which the connection is closed
//	packets  after 'p', repeatedly, from the dialling side: length u16 big-endian,
//	         then a memberlist packet
//	stream   after 's': memberlist's stream protocol, in both directions
//	meta     version u8; cluster, directory, kafka, admin, rack: length, bytes;
//	         leaders, replicas, bytes in per second, free bytes of the disk. Later
//	         versions append fields, and readers skip unknown fields
//
// # Intervals
//
// The defaults suit a LAN. Every second (ProbeInterval) a node probes one member. If no answer arrives within half a
// second, it asks other members to probe indirectly. At the end of the second it suspects the member, and four seconds
// later it declares the member dead unless the member refutes the suspicion. With four or more nodes, two other nodes
// must confirm the suspicion, or the wait grows from 4 s to 24 s. Updates are sent to three nodes every 500 ms
// (NewsInterval). Every 30 s each node exchanges its full state with one other node. A node that has been dead for 30 s
// is forgotten.
//
// # Invariants
//
//   - If a connection comes from another cluster, nothing after its hello is read. A member whose metadata names
//     another cluster is rejected.
//   - Sending never blocks the caller. If the queue is full or there is no connection, the packet is dropped, as with
//     UDP, and counted.
//   - There are ten goroutines, plus one for each connection that carried a packet within idleAfter and one for each
//     open stream. Their number does not grow with the number of members.
//   - memberlist's Shutdown does not wait for its goroutines, but Close does. Goroutines that use the network exit
//     because Close closes their connections. A probe in flight ends by itself within ProbeInterval.
//   - Everything that can grow has a limit, in Config or in a constant, and a counter in Stats.
//
// Without TLS, peers are not authenticated. Keep the port in a private network.
//
// Read next: gossip.go, view.go, wire.go.
package gossip
