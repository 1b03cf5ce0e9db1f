// Package simulation runs a cluster of unmodified nodes in one process. Each node is started by engine.Open on an
// in-memory disk, network and clock, and the clients are franz-go clients.
//
// A seed determines the events of a run: power cuts, broken links, clock jumps, damaged disks, replica moves, a node
// that joins and leaves, and group members that join, leave or are cut off. Then all faults are cleared, and the
// cluster's state must agree with every response that clients received. In a second stage, one node loses its WAL or
// restarts from an older copy of its disk, and a partition is shrunk to a damaged replica. The run ends in one of two
// ways: at least half of the nodes are permanently lost, or a backup is restored into a second cluster under faults.
//
// From cluster level 8 on, further clients use transactions and compacted topics. Transactional producers use both
// protocols. They commit, abort, crash, delete a topic of an open transaction, and keep sending after they are fenced.
// A consumer group copies their records with transactional offsets, and a reader samples random replicas with
// read_committed. Disks also fill up for some seconds, and coordinators lose power while they end a transaction.
//
// Each run ends with a new cluster under faults that last: broken links, slow links, slow and full disks, a paused
// node, links that lose large messages, a firewall, slow name lookups, and stale or swapped addresses. Meanwhile it
// checks that clients make progress, that spared partitions keep their latency, that the status is true, and that no
// leadership flaps; see lastingfaults.go and progress.go. In a last cluster, an operator gives a node a wrong id,
// cluster, address or certificate. Both sides must name the cause, and nothing may be lost; see mistakes.go.
//
// The network is a memnet.Switch. Its windows shrink to a few hundred bytes at times, so that writes block.
//
// One seed in five has disks with limits and a small page cache (package simdisk). The tests in limiteddisk_test.go
// measure latencies on such disks.
//
// The simulation covers the parts that package enginetest leaves out: the metadata group, in-sync replicas, replica
// moves, the Kafka protocol, consumer groups and gossip. Unlike enginetest, it cannot stop a node between two steps of
// the log, or inspect each committed entry.
//
// # Determinism
//
// The nodes contain no special code for the simulation, except for engine/internal/txn/firstepoch_seeded.go.
// All goroutines run in a testing/synctest bubble, whose clock
// advances only when all of them are blocked. The bubble leaves the order of simultaneous events to chance, so the
// program in the overlay directory patches the Go runtime to derive this order from the seed. Each run has its own
// process, with one processor, and collects garbage only at fixed points. The patches also make the order of maps and
// timers independent of memory addresses. So every run of a seed is the same, until the code changes.
//
// # Checked properties
//
// properties.go lists the properties. Each violation names its property. A run counts how often it has checked each
// property, and fails if a check never ran. Each mutant in mutants_test.go has a fixed scenario, in which the check of
// one named property must detect the mutant.
//
// # Age
//
// Age is a second kind of run. One node or three run a workload of package aging, with sizes that are scaled down so
// that thousands of WAL segments and retention periods pass. Replicas move, and nodes stop or lose power. After each
// epoch of about a minute, the run measures the heap, the goroutines, the files, the work per record, and the cost of a
// start from copies of the disks. It measures idle work after an early and the last epoch. Each figure must level off,
// or rise only as far as the kept records justify. The owners that the nodes report must add up to their heap and their
// files, and no acknowledged record may be lost. age_bounds.go has the bounds.
//
// All figures are counts, and none is a time. The patched runtime records the call stack of each allocation, so the
// heap omits the simulated disks and the clients, and a violation names the code whose allocations have grown. Work
// that allocates nothing and touches neither the disk nor the network is not counted.
//
// # Running it
//
//	make sim        # 1,000 seeds on all cores; lists the seeds that failed, and writes their traces to bin
//	make sim SEED=7 # one seed; writes the trace to bin/sim-7.txt
//	make sim PROGRESS=1 # only the lasting faults and the mistakes, which takes a quarter of the time
//	make age        # 200 seeds of Age; with SEED=7, one seed and the series of all its figures
//	make mutants    # includes the scenarios
//
// Read next: properties.go, sim.go, clients.go, faults.go, damage.go, verify.go, replicaloss.go, recovery.go,
// restore.go. For transactions and compaction, read history.go, transactions.go, compaction.go and script.go.
package simulation
