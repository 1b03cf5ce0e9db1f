// Package variants implements the deliberately slow produce paths of the rwlock and batching experiments. These paths
// faithfully reproduce the design of an earlier broker. A node uses a variant only if its configuration sets
// OnlyToMeasure. Otherwise no code in this package runs, and the only cost to the production path is one nil check per
// batch. All variants are built into one binary, so that two configurations differ only in the setting under test.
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
//	          and is not part of the rwlock or batching experiment
//
// A slow path really does the work that it models. It waits for a timer only if the timer is part of the modelled
// design. That is the case for BatchTimer, BatchWindow, Poll, SyncWait, and the writer goroutine of LockReadWriter. The
// experiments compare all replicas byte for byte after each measurement window (GET /checksum on the admin page), which
// verifies that the slow paths are also correct.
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
// The caller calls Check and then New, wraps the log in EachSync if Config.Sync requires it, and creates one
// Interceptor per partition. It calls Close after the last append. Close waits for the package's goroutines: the writer
// of LockReadWriter, the nested commits, and the goroutine of EachSync.
package variants
