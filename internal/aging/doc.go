// Package aging generates workloads that make a Kafka cluster old quickly, and verifies that no acknowledged record is
// lost meanwhile.
//
// A Plan describes a workload, and a seed generates one for each Kind. The plan mixes quiet and busy topics, tiny and
// large batches, and compacted topics. Producers, transactions, groups, topics and connections come and go. Some leave
// properly, and others are abandoned, so that the cluster must expire them; see BrokerConfigs.
//
// A Load runs a plan in rounds, on the caller's goroutine. Every round has the same mix of requests on average, so the
// cost of a round may be compared between a young and an old cluster. The load sends raw requests, which costs far less
// CPU time than a client for each producer would. It retries each step that fails, so nodes may restart at any time.
//
// The package measures nothing, and knows the cluster only through the Kafka protocol. It is meant for a simulated
// clock. engine/internal/simulation uses it to check that a node's resources follow its live data.
//
// Read next: plan.go, load.go, write.go, visitors.go, verify.go.
package aging
