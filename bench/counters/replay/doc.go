// Package replay plays a fixed workload on a cluster in one process where nothing
// happens by itself, and counts exactly what the broker does for it: fsyncs, writes,
// bytes of the log, Raft's messages and bytes, allocations. The counts are the same
// each time, so the counter gate (bench/gate) blocks on a single one more.
//
// It measures no time, says nothing of how the same work is scheduled under load,
// and knows no faults: engine/enginetest has those.
//
// Main is the whole life of a process that does so; counters.Run starts one.
//
// # What is played
//
// A mixed workload runs on three nodes and on one node (workload.go). Two more workloads keep one
// node in the steady state, with the offloader and retention at work (steady.go). Each node runs the
// code of a broker:
//
//	requests as bytes → kafka.Server (decode, checks, encode) → hosting.Replica.Append
//	→ multiraft worker turn → replica → wal.Log → apply → answer as bytes
//	frames of transport/tcp from node to node, encoded and decoded
//	Fetch from memory, from the log and from partition files
//	rounds of reclaim.Offloader and of reclaim.Retention
//
// These parts are left out, and so not counted: sockets and their goroutines, the control loops of
// package engine (in-sync replicas, the schedule of the offloader and of retention), the metadata
// group, gossip, and the system's disk (disk.go is memory). engine.Open would bring all of them
// along, with timers whose work would hide one more allocation for a record.
//
// Everything that was sent must be acknowledged and read back unchanged, or there
// are no counts.
//
// # Why it is the same each time
//
// As in engine/enginetest: the process is a bubble of testing/synctest, a node has one
// worker, and a stimulus touches one node. A burst of requests, a frame's messages or a
// tick are put into the worker's mailbox while it is held (node.atOnce), appends reach
// the log one by one when the replay passes them on (enginetest.HeldLog), and messages wait on a
// lane until it delivers them (wires). After each synctest.Wait returns when
// every goroutine waits for the replay. So what one drain, one sync and one frame hold
// is not up to the scheduler. Time is the bubble's, and moves when the replay says so.
//
// Allocations are those of the whole process between two such moments, with one
// processor and no garbage collection. The replay's own are few: disk and network
// use memory that was made before; holding a worker costs two. What is kept is what
// the heap holds after collections at the end, beyond what it held after the start.
//
// Read next: workload.go, cluster.go, node.go, then meter.go for how each metric is counted.
package replay
