// Package simulation runs a cluster of unmodified nodes in one process. Each node is started by engine.Open on an
// in-memory disk, network and clock, and the clients are franz-go clients.
//
// A seed determines the events of a run: power cuts, broken links, clock jumps, damaged disks, replica moves, a node
// that joins and leaves, and group members that join, leave or are cut off. Then all faults are cleared, and the
// cluster's state must agree with every response that clients received. The run ends in one of two ways: at least half
// of the nodes are permanently lost, or a backup is restored into a second cluster under the same kinds of faults.
//
// From cluster level 8 on, further clients use transactions and compacted topics. Transactional producers use both
// protocols. They commit, abort, crash, delete a topic of an open transaction, and keep sending after they are fenced.
// A consumer group copies their records with transactional offsets, and a reader samples random replicas with
// read_committed. Disks also fill up for some seconds, and coordinators lose power while they end a transaction. The
// backup and the forced recovery are not checked for these topics.
//
// The simulation covers the parts that package enginetest leaves out: the metadata group, in-sync replicas, replica
// moves, the Kafka protocol, consumer groups and gossip. Unlike enginetest, it cannot stop a node between two steps of
// the log, or inspect each committed entry.
//
// # Determinism
//
// The nodes contain no special code for the simulation. All goroutines run in a testing/synctest bubble, whose clock
// advances only when all of them are blocked. The bubble leaves the order of simultaneous events to chance, so the
// program in the overlay directory patches the Go runtime to derive this order from the seed. Each run has its own
// process, with one processor and no garbage collection. Memory addresses are then reproducible too, and so is the
// iteration order of maps.
//
// About one process in ten still deviates from its seed's usual run, because the operating system starts a thread late.
// If a seed fails once and then passes, run it again.
//
// # Checked properties
//
//   - Every record from an idempotent producer is eventually acknowledged. It is stored exactly once, at the
//     acknowledged offset, and after the earlier records of its producer.
//   - All replicas of a partition hold the same bytes.
//   - Without an operator, the nodes find and repair all damage. damage.go has the limits of that damage.
//   - Once the coordinator has accepted an offset commit, no client fetches a lower committed offset. See facts.commit
//     for the exception.
//   - In each generation of a group, only one member commits offsets for a partition.
//   - Each group processes every acknowledged record at least once.
//   - With read_committed, every replica serves each record of a committed transaction exactly once, and no record of
//     an open or aborted transaction. A transaction with an unknown outcome is wholly visible or not at all.
//   - A fenced producer commits nothing, and the last stable offset reaches the high watermark after the last fault.
//   - A group that commits its offsets in transactions copies each record exactly once.
//   - Every replica of a compacted partition serves the last record of each key at its original offset. A tombstone
//     stays for delete.retention.ms, and a deleted key never comes back. Only retention advances the log start.
//   - After the last fault, compaction removes every superseded record and every tombstone, unless a clock was ahead.
//   - The cluster's feature level never decreases.
//   - After the last fault, every node serves requests, every move completes, and every replica is in sync.
//   - One rebalance plan evens out replicas and leaders, even if a node loses power while the plan runs.
//   - A backup contains all records that were acknowledged and all offsets that were committed before the backup began.
//     A restore puts the records at their original offsets, and clients cannot use a topic until it is restored.
//
// # Running it
//
//	make sim                 # 1,000 seeds
//	make sim SEED=7          # one seed; writes the trace to bin/sim-7.txt
//	DYNO_LONG=1 make mutants # includes the mutants of transactions and compaction that need whole runs
//
// Read next: sim.go, clients.go, faults.go, damage.go, verify.go, recovery.go, restore.go. For transactions and
// compaction, read history.go, transactions.go and compaction.go.
package simulation
