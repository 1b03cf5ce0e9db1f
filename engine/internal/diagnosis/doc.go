// Package diagnosis derives the health of the cluster from the metadata and from the reports of the nodes, and renders
// it as the status page. Package adminhttp gathers the reports, and serves the result.
//
// The entry points are in api.go. The rules are in health.go and the files health_*.go, and problems.go lists the kinds
// of problems that they find. page.go renders a Health with page.html.
//
// # Details that the runbook omits
//
//   - A disk is not nearly full if its free space is at least 10 GB and exceeds the size of the node's topics.
//   - The age of a hanging transaction counts from the node's start at the earliest.
//   - The nodes compare the section security, the use of TLS, the listeners' names and login settings, the timeouts,
//     the transport, leases, and the broker configs in their files. The largest accepted batch may differ while no
//     topic allows a larger batch.
//   - If the nodes' clocks disagree in equal numbers, the nodes with the earlier time report the problem.
//   - A stranger that the peer port refuses is only logged and counted.
//
// # Invariants
//
//   - Assess reads no clock, does no I/O, and starts no goroutine.
//   - Package engine exports Health, so an exported field or method of Health or of its parts is public API.
package diagnosis
