package partition

import "bytes"

// mutant is a set of deliberate bugs, used to verify that a simulation or the performance gate detects them. Only tests
// can enable a mutant; see mutants_on.go.
type mutant uint32

const (
	mutKeepProducers   mutant = 1 << iota // rolled-back batches stay in the producer state
	mutEmptyRestore                       // a snapshot is restored without its state
	mutRestoreAnywhere                    // a restored batch is accepted regardless of its base offset

	mutZombieWrites   // a batch of an older producer epoch is accepted
	mutUnverified     // a transactional batch is accepted although its transaction has ended
	mutLateMarker     // a repeated marker ends the producer's next transaction
	mutShowAborted    // aborted transactions are not listed
	mutShowOpen       // the last stable offset ignores open transactions
	mutCleanOpen      // compaction passes the last stable offset
	mutCleanAborted   // compaction keeps aborted records
	mutDropTombstones // compaction removes tombstones at once
	mutKeepDeleted    // a value of a deleted key stays if its piece has little garbage
	mutForgetGarbage  // a step writes no mask
	mutWidenRound     // a resumed round maps keys beyond its target
	mutRestartRound   // a resumed round begins at the log start again
	mutNoRest         // old timestamps make a round due at any time
	mutServeHollow    // a lagging replica serves a hollow entry as if it had no records
	mutFreeOriginals  // original batches count as obsolete below the horizon
	mutLazyAborted    // transactional batches stay original batches
	mutSketchForgets  // a unit that is not read again has no garbage
	mutSketchDeleted  // a unit is not read again although it may hold values of deleted keys

	// These deliberate bugs only waste resources. The performance gate must detect them with deterministic counters.
	mutAllocate  // Stamp makes one extra allocation per batch
	mutLeak      // every batch that Stamp accepts is leaked
	mutDrip      // 1 KiB is leaked per 1,000 records
	mutCopyReads // every batch that is read is copied forcedCopies times
)

// copied implements the deliberate inefficiency mutCopyReads. It copies b forcedCopies() times, but at least once.
func copied(b []byte) []byte {
	for range max(1, forcedCopies()) {
		b = bytes.Clone(b)
	}
	return b
}

func (m mutant) has(x mutant) bool { return m&x != 0 }
