// Package partition implements a Kafka partition on top of a replicated log: offsets, high watermark, leader epochs,
// idempotent producers, transactions, log start, retention and compaction. A Partition is the state machine that a
// replica drives and that the Kafka layer reads.
//
// The package does not elect leaders, replicate, write files, read the clock or start goroutines. It looks beyond a
// batch's header only to validate its records, to look up timestamps, to recompress and to compact.
//
// # Duties of the caller, in order
//
//  1. Call New with the cold tier and the state of its last checkpoint, then Attach with a reader for the log. Pass the
//     Partition to the replica as its StateMachine, with Applied as the index to resume from.
//  2. For each produced batch, call ParseBatch and, if the topic requires it, Recompress and SetAppendTime. Fill in an
//     Append with Data, Wait and Reply, and propose the result of Bind. The Append is its own Waiter even with acks=0,
//     so that Stamp can find the Append as p.Waiter.(*Append), without an allocation or a lookup table. Call Refused
//     for every rejected batch, no matter which component rejected it. Propose the result of KeepCommand too.
//  3. To advance the log start or the replicated clock, propose the encoded command with any Waiter.
//  4. To move entries to the cold tier, write them there, call State, checkpoint the entries with that state, and call
//     Moved. Only then may the log drop the entries.
//  5. Every few minutes on the leader, call Housekeep and propose the commands it returns. On every replica, call
//     ExpireRefusals.
//  6. Every few seconds on the leader, run a Round if RoundDue, and append the result of AbortedList. Call Clean
//     instead of BeginRound unless CleansInSteps. On every replica, call SpareRecent, and free the entries that
//     Obsolete covers. Delete leading entries only together with a checkpoint of the current State.
//  7. Call ReleaseBudget when the replica is closed.
//
// Only the group's worker may call Stamp, Unstamp, Lead, Follow, Apply and Applied. All other methods may be called
// from any goroutine. Only Read, ByTime, MaxTime, Housekeep and the methods of compaction may read the disk, and they
// hold no lock while doing so.
//
// # Cost of validating a batch
//
// Validation runs on the connection's reader goroutine. At most one compressed batch per processor is validated at a
// time. The table shows the microseconds needed for one batch of 1,000-byte JSON lines, on a 2 GHz Xeon that had other
// load. Each figure is the best of eight runs of go test -run '^$' -bench Check -count 8 ./engine/partition.
//
//	records        16 KiB    1 MiB
//	uncompressed        3      160
//	lz4                23    2,700
//	snappy             49    4,900
//	zstd               93    9,200
//	gzip              310   14,000
//
// Memory use depends on the actual data, not on the sizes that headers claim. A decoder initially gets 1 MiB (for lz4,
// one block of up to 4 MiB). It gets more memory only as it decodes records. The limits are 128 MiB for the
// decompression window and 256 MiB for all decompressed records.
//
// # Why the leader replicates the surviving records
//
// Compaction could replicate either its result or only its decision, after which each replica rewrites its own files.
//
//	            the records (chosen)                the decision
//	network     the rewritten pieces                about one bit per record
//	repair      copies an entry, as for any batch   needs a second kind of copy, by range and version
//	verify      compares the same bytes             depends on equal output of all releases' compressors
//	snapshot    the state; the entries follow       must transfer files, while steps keep replacing them
//	full disk   needs reserved WAL segments         needs a reserved file
//
// The records keep everything in the one log that Raft, repair and verify already handle. The price is that needed and
// obsolete entries alternate in that log; hollowentries.go says how the obsolete entries are freed.
//
// # Invariants
//
//   - Offsets are dense: each batch begins where the previous one ends, regardless of any entries without records in
//     between. Apply checks this. Only the batches inside a compacted generation have gaps.
//   - Offsets always returns LogStart <= LastStable <= HighWatermark <= LogEnd.
//   - The state that Apply builds (producers, epochs, log start, index) depends only on the entries, so it is the same
//     on every replica. A leader also tracks the batches that are stamped (given offsets) but not yet applied, and it
//     can discard this leader-only state at any time.
//   - The hot index is the in-memory index of the batches that are not in the cold tier. Batches below its first offset
//     are read from the cold tier, and later batches are read from the log. Moved advances this boundary, and a read
//     that races with Moved repeats its lookup.
//
// Read next: assignoffsets.go and highwatermark.go (the life of a batch), pendingproposals.go (why a rollback restores
// the exact previous state), checkpoint.go (why the replay after a restart is correct), transactions.go (why no
// transaction hangs), compaction_generation.go and compaction_round.go (compaction), producerbudget.go (why no recent
// producer is forgotten).
package partition
