// Command dyno-peers runs the logs and brokers of other projects, called peers, through the same benchmarks as dyno.
// All systems are then measured in the same run on the same machine. The command is a separate module, so that its
// dependencies do not become dependencies of dyno. check/lint/imports_test.go limits which packages of dyno it
// may import.
//
// The subcommands are:
//
//   - `child` reads one measurement request from stdin, runs it and exits (see dyno/bench/cell).
//   - `versions` prints the versions of the peers as one JSON object.
//   - `nats` runs a stand-alone benchmark of NATS JetStream.
//   - `nats up` and `kafka up` start a cluster, like `dyno up`. For Kafka, a child process of dyno generates the load.
//     For NATS, a child process of this program runs the same load generator with a NATS client.
//
// The peers run with their projects' default options. Each adapter documents the requirements of its peer's API:
// etcd.go, raftwal.go, nats.go.
package main
