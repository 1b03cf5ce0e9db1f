// Command dyno-peers runs other projects' logs and brokers through the same benchmark cells as dyno, so that all are
// measured in the same run on the same machine. It is a separate module, so that its dependencies do not become
// dependencies of dyno. imports_test.go in the repository root lists the dyno packages that it may import.
//
// The subcommands are:
//
//   - `child` runs a measuring child (see dyno/bench/cell), which handles one request from stdin and exits.
//   - `versions` prints the versions of the peers as one JSON object.
//   - `nats` runs a stand-alone benchmark of NATS JetStream.
//   - `nats up` and `kafka up` start a cluster, like `dyno up`. dyno's own measuring child generates the load for
//     Kafka. For NATS a child of this program runs the same load generator with a NATS client.
//
// The peers run with their projects' default options. Each adapter documents the requirements of its peer's API:
// etcd.go, raftwal.go, nats.go.
package main
