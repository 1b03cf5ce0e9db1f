// Package simulation runs a cluster of nodes as they ship, in one process: engine.Open on a disk,
// a network and a clock in memory, with franz-go as its clients. Power is cut, links break, clocks
// jump, replicas move, a node joins and leaves, members of groups come, go and are cut off, as a seed
// says; then everything is mended, and the cluster must agree with all that clients were told. At last
// most nodes are lost for ever, or a backup is restored into another cluster under the same faults.
//
// It has what package enginetest leaves out: the metadata group, in-sync replicas, moves, the Kafka
// protocol, consumer groups, gossip. It cannot do what enginetest can: stop a node between two steps
// of the log, and look at each entry that is committed.
//
// # Why a seed is a run
//
// Nothing in a node is made for this. All goroutines live in a bubble of testing/synctest, whose
// clock moves when all of them wait. What would still be left to chance is the order of what
// happens at the same moment: package overlay builds a runtime that draws it from the seed. Such a
// process has one processor, no garbage collection, and one run: then even addresses in memory are
// the same, and with them the order of maps. Where the system starts a thread late one process in
// some ten differs: a seed that failed once and then passes is worth another try.
//
// # What must hold
//
//   - Each record that an idempotent producer sends is acknowledged, in the end. It is found at the
//     offset that the answer named, once, after those that its producer had sent before.
//   - All replicas of a partition hold the same bytes.
//   - An offset that the coordinator accepted is never followed by a lower one, whoever asks.
//   - In one generation of a group a partition has one member that commits.
//   - Each group processes every acknowledged record at least once.
//   - The cluster's level never falls.
//   - After the last fault every node serves, every move ends, and every replica is in sync.
//   - One plan makes replicas and leaders even, also where a node loses its power meanwhile.
//   - A backup has all that was acknowledged or committed before it began. A restore brings that back
//     at the same offsets, and no client gets in before.
//
// # Running it
//
//	make sim                 # 1,000 seeds
//	make sim SEED=7          # one of them; what happened is in bin/sim-7.txt
//
// Read next: sim.go, clients.go, faults.go, verify.go, restore.go.
package simulation
