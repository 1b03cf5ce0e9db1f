// Package replay runs a fixed workload on a deterministic in-process cluster and counts exactly the work that the
// broker does: fsyncs, writes, log bytes, Raft messages and bytes, and allocations. The counts are the same in every
// run, so the counter gate (bench/gate) can detect even one additional call.
//
// The replay does not measure time or show how the work is scheduled under real load. It injects no faults;
// engine/enginetest does that.
//
// Main is the entry point of a replay process, and counters.Run starts such a process.
//
// # Workloads
//
// A counter is named workload/phase/metric. The phase "whole" stands for an entire workload, and "soak" for a run of a
// million small records.
//
//   - "three" and "one" send batches of mixed sizes to 9 partitions, on three nodes and on a single node (workload.go).
//     Their phases are produce, fetch, move (the offloader empties the WAL) and fetch-moved.
//   - "large" and "small" keep one node in the steady state (steady.go), with cycles of the phases produce, reclaim
//     (the offloader), fetch and retention. "large" sends batches of 16 KiB to 2 partitions, which stay in shared
//     segments. "small" sends batches of 1 KiB to 128 partitions, which the offloader copies. The write amplification
//     is the sum of disk-bytes over all phases, divided by the record size of 1,024 bytes.
//   - "everyday" sends bursts that exceed the cache of the newest entries to one of 24 partitions on three nodes. Its
//     phases are grow, second-consumer and session (a fetch session follows the partition). Most counts should be 0.
//
// Each node runs the real broker code:
//
//	encoded requests → kafka.Server (decode, checks, encode) → hosting.Replica.Append
//	→ multiraft worker → replica → wal.Log → apply → encoded responses
//	frames of transport/tcp from node to node, encoded and decoded
//	Fetch from memory, from the log and from partition files
//	rounds of reclaim.Offloader and of reclaim.Retention
//
// These parts are omitted and therefore not counted: sockets and their goroutines, the control loops of package engine
// (in-sync replicas, and the scheduling of the offloader and of retention), the metadata group, gossip, and the real
// disk (disk.go is in memory). The replay does not use engine.Open, which starts all of these parts. Their timers would
// add enough noise to hide a regression of one allocation per record.
//
// The replay fails unless every record is acknowledged and read back unchanged.
//
// # Determinism
//
// As in engine/enginetest, the cluster runs in a testing/synctest bubble, each node has one Raft worker, and each input
// affects one node. An input is a burst of requests, the messages of a frame, or a tick. The replay puts the input into
// the worker's mailbox while the worker is paused (node.withWorkerPaused). Appends reach the log one at a time, when
// the replay releases them (enginetest.HeldLog). Messages are queued until the replay delivers them (endpoint). After
// each of these steps, synctest.Wait blocks until every goroutine is idle. The scheduler therefore cannot affect how
// work is batched by the Raft worker, the log and the network. The bubble's fake clock advances only when the replay
// sleeps.
//
// If the cluster is idle but a response or another result is missing, a broker is waiting for a timer. The replay then
// advances the clock until the result arrives (waiting.go). It counts the work, and not the delay. The replay fails if
// a result takes a simulated minute, or if the clock cannot advance for 20 real seconds.
//
// Allocations are counted for the whole process between two idle points, with one processor and the garbage collector
// disabled. The replay itself allocates little: the disk and the network use preallocated memory, and pausing a worker
// costs two allocations. Retained memory (kept-bytes) is the growth of the live heap between the start and the end of a
// workload.
//
// Read next: workload.go, cluster.go, node.go, then meter.go for how each metric is counted.
package replay
