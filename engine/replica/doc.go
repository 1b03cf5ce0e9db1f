// Package replica implements one member of one Raft group as a pure state machine around go.etcd.io/raft's RawNode. The
// caller passes in events and gets back one Output with everything that must be persisted or sent.
//
// The package has no goroutines, clock, randomness or I/O of its own. (Raft draws its election jitter from crypto/rand,
// so a test that must be reproducible uses testing/cryptotest.) It knows nothing about WAL files, sockets or Kafka.
// Raft's protobuf types stay inside replica, multiraft and transport.
//
// A Replica belongs to one goroutine, called its owner. The owner repeats these steps:
//
//  1. Pass events to the replica, in any number and order: Step (a message from a peer), Stored (an append became
//     durable), Tick, Propose and ReadIndex.
//  2. Call Process, which fills an Output.
//  3. Send Output.Messages to the peers immediately. They need not wait for the local sync.
//  4. Write Output.Records to the log in one append. Once these records and all earlier ones are durable, pass each
//     element of Output.Stored to Replica.Stored. These elements carry the votes and acknowledgements that must not be
//     sent before the sync. The owner must pass back every element, in order, unless the group stops.
//
// # Life of a proposal
//
//	Propose -> queue -> Stamp -> MsgProp -> Process: Records, Messages
//	                                          | durable
//	   WaitDurable answered  <-  Stored  <----+
//	   WaitCommit answered   <-  Process: commit -> Apply
//
// The replica passes the queued proposals to Raft in one MsgProp, as far as the size limits allow. So a batch consists
// of the proposals that arrived while the replica's goroutine was busy. There is no batching timer.
//
// A leader that is the only member of its group follows the same steps but bypasses Raft, because Raft would allocate 4
// to 5 objects for each batch.
//
// # Invariants
//
//   - applied <= commit <= last. An entry is applied only after it is also durable locally (AsyncStorageWrites).
//
//   - Each proposal's waiter is notified exactly once. The waiter is bound to its entry's index and term as soon as
//     Raft assigns them. All pending waiters fail when the replica stops being the leader of that term.
//
//   - StateMachine.Stamp runs only between the calls of Lead and Follow, that is, after the leader has applied the
//     first entry of its own term. Earlier proposals wait in a bounded queue, so clients see no error if the replica
//     wins the election.
//
//   - The term and vote are written in the first append that depends on them. A change of the commit index alone causes
//     no append, and is written with the next append. This is safe because Raft recovers the commit index: a restarted
//     replica learns it from its leader, or commits its whole log as the leader. See Flush.
//     Each append has the index, although that adds 56 bytes, because repairs and the detection of conflicting logs
//     rely on the stored index after a crash.
//
//   - A leader serves reads locally only while a majority has promised not to vote for another candidate. See lease.go.
//
//   - Failure detection is only a hint. A closed connection or an unresponsive node makes a follower campaign earlier
//     (PeerDown). Voters that still hear from the leader reject the pre-vote, so a wrong hint is harmless.
//
// # Leases are off by default
//
// A leader lease relies on the voters' promise not to vote for a fixed time, and therefore on their clocks. Leases are
// unsafe if a virtual machine is frozen together with its clock. Raft's built-in lease is not used because it counts
// ticks, which arrive in bursts and stop in an idle group. Each voter must keep its promise across restarts, so leases
// are enabled or disabled when the cluster is formatted.
//
// # Why v3.6.0, and its pitfalls
//
// Version 3.7.0 of the Raft library copies each proposal, so a 64 KiB proposal takes 17 times as long as with version
// 3.6.0 (see results/20261127.15-raft-version). Upgrading requires a version without that copy. Version 3.6.0 has these
// pitfalls:
//
//   - If a ReadIndex context is reused, Raft can confirm the read with acknowledgements from the first use, which
//     results in a stale read. Each attempt therefore has a unique context. TestReusedReadContextIsStale demonstrates
//     the problem.
//   - A sole voter answers ReadIndex from its commit index even before it has committed an entry in its term. After a
//     restart that index may be behind the acknowledged writes. So until StateMachine.Lead has been called, the replica
//     delays its own reads and drops read requests from learners.
//   - With AsyncStorageWrites a candidate requests votes before its own vote is durable, and two other voters can elect
//     it. The candidate may then lose power, forget the term, and win the same term again with a different log. So
//     MsgVote is held back until the candidate's vote is durable; see ready_commit_apply.go.
//   - RawNode panics on errors from its Storage. Process and Step convert a panic that follows a storage error into
//     ErrDamaged.
//   - RawNode panics, or acknowledges a log that it does not have, if a member has lost synced writes. Step checks each
//     message first; see diskrollback.go.
//
// Read next: ready_commit_apply.go, then propose.go, then package multiraft. A leader sends snapshots in
// snapshotsend.go, and a follower installs them in snapshotinstall.go.
package replica
