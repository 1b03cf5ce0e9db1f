// Package simulation runs a cluster of unmodified nodes in one process. Each node is started by engine.Open on an
// in-memory disk, network and clock, and the clients are franz-go clients.
//
// A seed determines the events of a run: power cuts, broken links, clock jumps, damaged disks, replica moves, a node
// that joins and leaves, and group members that join, leave or are cut off. Then all faults are cleared, and the
// cluster's state must agree with every response that clients received. The run ends in one of two ways: at least half
// of the nodes are permanently lost, or a backup is restored into a second cluster under the same kinds of faults.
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
//
// Read next: sim.go, clients.go, faults.go, damage.go, verify.go, recovery.go, restore.go.
package simulation
