package wal

// mutant is a set of deliberate bugs, used to verify that the crash tests and the performance gate detect them. Only
// tests can enable a mutant; see mutants_on.go.
type mutant uint32

const (
	mutNoSync      mutant = 1 << iota // the flusher does not fdatasync
	mutNoWatermark                    // recovery ignores durable watermarks and treats all corruption as a torn write
	mutNoDirSync                      // a segment's directory entry is not synced
	mutNoSeq                          // recovery accepts stale records in a recycled file
	mutFreshNoSync                    // no fdatasync after writes to unwritten space
	mutZerosBehind                    // zero-filling overwrites records

	mutShareNoDirSync // the rename of a shared segment is not synced
	mutReuseShared    // a shared segment is reused when it is released
	mutPunchTooMuch   // Punch also frees the first page of a live extent
	mutPackNoSync     // a packed segment is not synced
	mutShareTail      // a segment is shared although no later segment has a durable frame
	mutOpenReuses     // Open recycles the files of released shared segments
	mutTrimInLog      // a shared segment may be trimmed or discarded before its release
	mutPackMoves      // positions are not translated in a packed segment
	mutPackNoDirSync  // Pack removes the original file before the packed file is durably renamed

	mutSkipUncovered // a salvage skips damaged records that no catalog describes
	mutAnyCopy       // Restore accepts any data as the copy of an entry
	mutIgnoreCatalog // recovery accepts a log that ends before the catalog's position
	mutIgnoreNewest  // recovery accepts a log whose newest segment is missing

	// These mutants only waste resources. The performance gate must detect them by counting syncs and writes.
	mutTwoSyncs  // each fdatasync is called twice
	mutTwoWrites // a frame takes two writes, unless it is written while being encoded

	// This mutant only wastes time. The performance gate must detect it with a timed benchmark.
	mutLockedSync // Submit blocks while a sync is running
)

func (m mutant) has(x mutant) bool { return m&x != 0 }
