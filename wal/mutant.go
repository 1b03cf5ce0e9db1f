package wal

// mutant names guarantees that are switched off, to show that the crash tests and the gate
// detect it. Nothing outside tests can set one: see mutants_on.go.
type mutant uint32

const (
	mutNoSync      mutant = 1 << iota // the flusher does not fdatasync
	mutNoWatermark                    // recovery ignores durable watermarks and takes every damage for a tear
	mutNoDirSync                      // a segment's name is not made durable
	mutNoSeq                          // a record of an older use of the file counts
	mutFreshNoSync                    // no fdatasync where space is only allocated
	mutZerosBehind                    // zeros are written over what the log wrote

	mutShareNoDirSync // the name of a shared segment is not made durable
	mutReuseShared    // a shared segment is reused when it is released
	mutPunchTooMuch   // a hole covers the first page of a live extent
	mutPackNoSync     // a packed segment is not synced
	mutShareTail      // a segment is shared although no later segment has a durable frame
	mutOpenReuses     // Open reuses the shared segments that were released
	mutTrimInLog      // a shared segment may be trimmed or discarded before its release
	mutPackMoves      // positions are not translated in a packed segment
	mutPackNoDirSync  // the original is removed before the name of the packed segment is durable

	// These cost resources only; the exact counters of the gate must detect them.
	mutTwoSyncs  // each fdatasync is made twice
	mutTwoWrites // a frame is written in two pieces, unless writes overlap

	// This one costs time only; the benchmark of the gate must detect it.
	mutLockedSync // nothing can be submitted during a sync
)

func (m mutant) has(x mutant) bool { return m&x != 0 }
