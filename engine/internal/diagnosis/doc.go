// Package diagnosis derives the health of the cluster from the metadata and from the reports of the nodes, and renders
// it as the status page. Package adminhttp gathers the reports, and serves the result.
//
// The entry points are in api.go. The rules are in health.go and the files health_*.go, and problems.go lists the kinds
// of problems that they find. page.go renders a Health with page.html.
//
// # Invariants
//
//   - Assess reads no clock, does no I/O, and starts no goroutine.
//   - Package engine exports Health, so an exported field or method of Health or of its parts is public API.
package diagnosis
