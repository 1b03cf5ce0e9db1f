// Package anybroker measures a system that dyno knows only through the Kafka protocol. It supplies the runs for two
// kinds of comparison: of two running clusters, and of two commits of another project's broker or proxy. It neither
// orders nor judges the runs; package compare does.
//
// A Load is the workload of each run, together with the metrics that decide the verdict. A Cluster is a connection to
// running brokers, which creates and deletes the topics and reads the settings. A Project is the file dyno.yaml, which
// says how to build a broker and how to start its Nodes.
//
// Invariant: a Cluster loads and deletes only topics that it has created.
//
// Read next: load.go, cluster.go, dyno_yaml.go.
package anybroker
