// Package localcluster implements `dyno up`. It runs a cluster on the loopback interface, with one `dyno serve` child
// process for each node. It does not restart a node that exits. It runs only on Linux.
//
// Run prepares the cluster directory (dir.go), assigns the ports (ports.go), starts the nodes (processes.go), waits
// until they serve (ready.go), and then reports each node that exits.
//
// # The directory
//
//	cluster.yaml       the cluster ID, the number of nodes, and whether the cluster uses leases and security
//	client.properties  the login for Kafka's tools and dyno's commands, if the cluster is secure
//	kcat.conf          the same login for librdkafka
//	security/          the certificates, the keys and the password of a secure cluster
//	node-N/node.yaml   the configuration of node N, for `dyno serve --config`
//	node-N/data        the data directory of node N
//	node-N/dyno.log    the standard output and standard error of node N
//
// # Invariants
//
//   - Run uses only a directory that is empty or contains cluster.yaml. That file is written first, so the next Run
//     completes an interrupted setup.
//   - No child outlives Run. If the calling process dies, the kernel kills the children.
//   - A node counts as ready only if its /readyz response carries the expected cluster ID and node ID, because an
//     unrelated process may be listening on the node's port.
//
// # Goroutines
//
// One goroutine for each child waits for the process to exit. Run waits for all processes before it returns. Run also
// locks the calling goroutine to its OS thread.
package localcluster
