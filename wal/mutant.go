package wal

// mutant is a set of deliberate bugs, used to verify that the crash tests and the performance gate detect them. Only
// tests can enable a mutant; see mutants_on.go.
type mutant uint32

const (
	mutNoSync      mutant = 1 << iota // the flusher does not fdatasync
	mutNoWatermark                    // recovery ignores durable watermarks and treats all corruption as a torn write
	mutNoDirSync                      // a segment's name is not made durable
	mutNoSeq                          // records from an earlier use of the file are accepted
	mutFreshNoSync                    // no fdatasync after writes to unwritten space
	mutZerosBehind                    // zero-filling overwrites records

	mutShareNoDirSync // the name of a shared segment is not made durable
	mutReuseShared    // a shared segment is reused when it is released
	mutPunchTooMuch   // Punch also frees the first page of a live extent
	mutPackNoSync     // a packed segment is not synced
	mutShareTail      // a segment is shared although no later segment has a durable frame
	mutOpenReuses     // Open reuses the shared segments that were released
	mutTrimInLog      // a shared segment may be trimmed or discarded before its release
	mutPackMoves      // positions are not translated in a packed segment
	mutPackNoDirSync  // the original is removed before the name of the packed segment is durable

	// These mutants only waste resources. The performance gate must detect them with its deterministic counters.
	mutTwoSyncs  // each fdatasync is made twice
	mutTwoWrites // a frame is written in two pieces, unless writes overlap

	// This mutant only wastes time. The performance gate must detect it with a timed benchmark.
	mutLockedSync // nothing can be submitted during a sync
)

func (m mutant) has(x mutant) bool { return m&x != 0 }
