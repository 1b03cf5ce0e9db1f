// Package adminhttp serves a node's HTTP pages for operators and for the benchmark lab: probes, status, metrics,
// checksums, profiles, and the operations on the cluster. routes.go lists all routes. The package only queries and
// calls the node's other parts. It decides nothing about the cluster.
//
// The status page, `dyno cluster status` and the health metrics all show one Health value:
//
//  1. Each node measures the traffic of its topics (meter.go), and describes itself in a report (report.go).
//     The report includes the problems that the parts of the node have raised; see package problem.
//  2. The node that is asked gathers the reports of all nodes over the peer port (report.go). It then sends the
//     ends of the partitions to the coordinators, which rank their consumer groups by lag.
//  3. Package diagnosis compares the reports with the metadata, lists the problems, and renders the status page.
//
// The server starts before the node's other components, so that operators can watch a slow startup. The caller calls
// Listen first, Attach once all components are open, and Close before it closes any component. A request's headers
// and its body may have 64 KiB each.
//
// In the metrics, a group's name is quoted if it has control characters, quotes or backslashes, and is shortened from
// about 200 bytes.
//
// # Invariants
//
//   - Only the POST routes under /cluster change the cluster.
//   - If authorization is enforced, every route except the two probes needs a login and a permission (login.go).
//   - Until Attach is called, a route that needs the node's other parts returns 503 with the startup progress.
//     The status page, the health and the metrics are always available.
//   - A forced recovery works before Attach is called, because a node without a majority never finishes starting.
//
// # Goroutines
//
// One goroutine accepts connections, and net/http runs one for each connection. One goroutine samples
// the meter. A request that gathers reports starts one goroutine for each other node, and waits for them.
package adminhttp
