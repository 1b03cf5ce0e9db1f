// Package variants implements the deliberately slow produce paths of the rwlock and batching experiments. They
// faithfully reproduce the design of an earlier broker. A node uses a variant only if its configuration sets
// OnlyToMeasure. Otherwise no code in this package runs, and the production path pays one nil check per batch. The
// variants are settings of the same binary, so that two configurations differ in nothing but the setting.
//
// The package knows nothing about Raft or Kafka and measures nothing. It only keeps counters (Stats), so that an
// experiment can check that a variant behaved as intended.
//
// The settings of Config are independent:
//
//	Lock      the lock that a request holds while it is passed to its group (lock.go)
//	Batch     how requests become proposals (batcher.go; for "single", replica.Config.ProposeSeparately)
//	Poll      when a worker reads its mailbox (multiraft.Config.Poll)
//	Sync      how many entries share a sync (sync.go)
//	Nested    whether each response waits for a commit in the metadata group (produce.go)
//	SyncWait  a delay added to each sync of the log (vfs.Slow); it simulates a slower disk
//	          and is not part of these two experiments
//
// A slow path really does the work that it models. It waits for a timer only if the timer is part of the modelled
// design: Batch timer and window, Poll, SyncWait, and the writer of Lock read-writer. The experiments compare all
// replicas byte for byte after each measurement window (GET /checksum on the admin page), which verifies that the slow
// paths are also correct.
//
// A request passes through these steps:
//
//	Append   lock.enter
//	         buffer the request, or propose it immediately
//	         lock.proposed                (releases the read and mutex locks)
//	  ...the entry is committed and applied...
//	Reply    nested commit
//	         lock.answered                (releases the exclusive and partition locks)
//	         the Kafka front end's own Reply
//
// The caller calls Check and then New, wraps the log in EachSync if Sync requires it, and creates one Interceptor per
// partition. It calls Close after the last append. Close waits for the package's goroutines: the writer of Lock
// read-writer, the nested commits, and the goroutine of EachSync.
package variants
