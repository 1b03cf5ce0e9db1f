// Package health is a node's one view of the other nodes: whether it reaches them, and what they say of themselves.
// Fencing, the in-sync sets, the choice of leaders, redirects of consumers, shutdown, readiness and the status all ask
// this view.
//
//	view.go        the published state of each node, and the rules that the other packages ask
//	report.go      what a node says of itself, and its encoding
//	links.go       which links work, and which node bridges a broken link
//	router.go      wraps the transport: attaches the reports, measures the links, and relays messages
//	pacer.go       sends the backlog of a follower with the bandwidth that is spare
//	slow.go        decides whether this node's disk or link is much slower than those of the other nodes
//	withdrawal.go  gives up the leaderships of a node that cannot commit
//	largepings.go  finds the links that pass heartbeats, but lose records
//	damper.go      delays the trust in something that has failed, so that nothing flaps
//
// A report travels in the heartbeat that package multiraft sends to each node every 200 ms, so an idle node sends no
// further message. An older dyno ignores reports and sends none. It is then known only to be reachable or not.
//
// A node that is cut off, or a follower that is out of sync, sends a consumer at the end of its log back to the leader.
// A node that is cut off also closes a connection that keeps asking for leaders or coordinators.
//
// # Invariants
//
//   - The view decides nothing that safety depends on. A wrong view costs only time.
//   - A link works only if each of its nodes hears the other. Raft can use no less.
//   - A message is relayed at most three times, and only among nodes that send reports.
//   - Each node judges only its own speed, by comparing itself with nodes that do comparable work.
//
// # Goroutines
//
// The package has none. The heartbeats that the node sends and receives drive it. A pacer has a timer while its queue
// waits, which Close stops.
package health
