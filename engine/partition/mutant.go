package partition

import "bytes"

// mutant names guarantees that are switched off, to show that a simulation, or the gate,
// detects it. Nothing outside tests can set one: see mutants_on.go.
type mutant uint32

const (
	mutKeepProducers   mutant = 1 << iota // rolled-back batches stay in the producer state
	mutEmptyRestore                       // a snapshot is taken without its state
	mutRestoreAnywhere                    // a restored batch is taken wherever the log ends

	// These cost resources only; the exact counters of the gate must detect them.
	mutAllocate  // one more allocation for each batch that is stamped
	mutLeak      // a batch that was stamped is kept
	mutDrip      // so is 1 KiB for each 1,000 records
	mutCopyReads // what is read is copied, so many times
)

// copied is a copy of a copy.
func copied(b []byte) []byte {
	for range max(1, forcedCopies()) {
		b = bytes.Clone(b)
	}
	return b
}

func (m mutant) has(x mutant) bool { return m&x != 0 }
