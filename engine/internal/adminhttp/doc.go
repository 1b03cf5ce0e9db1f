// Package adminhttp serves a node's HTTP pages for operators and for the benchmark lab: probes, status, metrics,
// checksums, profiles, and the operations on the cluster. routes.go lists all routes. The package only queries and
// calls the node's other parts. It decides nothing about the cluster.
//
// The server starts before the other parts of the node, so that a long start can be watched. The caller calls Listen,
// then Attach once all parts are open, and Close before it closes any part.
//
// # Invariants
//
//   - Only the POST routes under /cluster change the cluster.
//   - Until Attach is called, a route that needs the node's other parts returns 503 with the startup progress.
//   - A forced recovery does not need Attach, because a node without a majority never finishes its start.
//
// # Goroutines
//
// One goroutine accepts connections, and net/http runs one for each connection.
package adminhttp
