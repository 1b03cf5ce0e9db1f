// Package enginetest runs a deterministic cluster in one process. The test controls the network, disks, clocks and
// power, and nothing happens unless the test triggers it. So a fault scenario can be played step by step
// (testdata/*.txt), and a seed fully determines a simulation (Simulate).
//
// Everything above the disk is production code. Each Node is a real multiraft.Manager on a real wal.Log. Its replicas
// come from package hosting, and its offloader and retention come from package reclaim. The disk is an in-memory file
// system (wal/vfs) that loses unsynced data in a power cut, and the network is a transport.Network. There is no
// metadata group and no Kafka front end. Replica placement is kept in one metadata.State that is always available.
// Reassign moves replicas, and Wipe erases a node's disks and readmits the node. The test decides when each node sees
// these changes (moves.go).
//
// Unlike package simulation, this package does not create nodes with engine.Open. To do so, the engine would need hooks
// for pausing workers and holding back appends, and every record would pass through those hooks.
//
// # The caller's duties, in order
//
//  1. Call testing/cryptotest.SetGlobalRandom, because Raft draws its election jitter from crypto/rand. Then start a
//     testing/synctest bubble and stay on its root goroutine.
//  2. Call New, then trigger one event at a time. Each call returns when the cluster is idle again.
//  3. Check Violations. The invariants are checked continuously.
//  4. Call Close, which lets every goroutine exit.
//
// # Why a seed determines a run
//
// A node has one worker. Each test event affects one node: it delivers one batch of messages, ticks the node, writes
// one append to disk, or makes one Raft proposal. After an event, synctest.Wait returns once every goroutine is blocked
// on something that only the test can provide. Only then is the next event chosen. So goroutines of different nodes
// never race, and the shared random sources (the network's and crypto/rand) are used in a fixed order. If an event adds
// several items to a worker's mailbox, the worker is paused meanwhile (Node.atOnce). Otherwise the scheduler would
// decide how many of the items the worker takes at once.
//
// A wrapper around each node's log (heldLog) holds back every append until the test lets it through. So the test can
// simulate a slow disk, a crash before the sync, or a power cut in the middle of a write (Node.Tear).
//
// # Invariants that are checked continuously
//
//   - A committed entry is the same on every node and in every incarnation of that node. An incarnation lasts from a
//     node's start until it stops.
//   - A term has at most one leader, and only one incarnation of the leader's node leads in that term.
//   - A batch that is acknowledged with acks=all is committed. It is durable on a majority of the voters and on at
//     least min.insync.replicas voters. During a joint change, both the old and the new voters need a majority. A batch
//     that is acknowledged with acks=1 is in the leader's log.
//   - Each replica's membership matches the membership that the checker derives independently from the committed
//     entries (members.go). A replica that is far behind is never promoted to voter.
//   - A group goes quiet (stops its heartbeats) only when every member has all entries.
//   - A high watermark never decreases within an incarnation and never exposes uncommitted records.
//   - A linearizable read sees every entry that any node applied before the read started.
//   - No replica is damaged, no log is corrupt, and no waiter is notified twice.
//
// # Running it
//
//	go test ./engine/enginetest -run TestTranscripts -rewrite
//	DYNO_SIM_SEEDS=1000 go test ./engine/enginetest -run 'TestSim$' -v -timeout 60m
//	DYNO_SIM_SEED=7 DYNO_SIM_TRACE=300 go test ./engine/enginetest -run 'TestSim$' -v
//	go test -tags mutants ./engine/enginetest -run TestSimMutants -v
//
// The first command regenerates the transcripts. The second runs 1000 seeds. The third runs one seed and, if that seed
// fails, prints the last 300 lines of its trace. Add DYNO_SIM_ONLY='p3 .*voters|plan|wipe' to limit the trace to
// matching lines. The fourth command checks that the simulation detects deliberate bugs.
//
// TestLongSimVariants reads the same environment variables as TestSim. Its variants cover other cluster sizes, small
// queues, offloading to files, shared segments (enabled at the start or midway), record deletion and snapshots, replica
// moves, min.insync.replicas above the majority, and leases with the maximum clock drift.
//
// The history of client operations in each run is also checked for linearizability (linearizable_test.go).
//
// Read next: testdata/basic.txt and new-member.txt, then cluster.go, node.go, replicas.go, checker.go, moves.go,
// files.go, sim.go.
package enginetest
