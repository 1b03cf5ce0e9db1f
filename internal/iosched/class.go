package iosched

// Class names the work that an operation belongs to.
type Class uint8

// The classes. The first two never wait, and the last three are idle work.
const (
	Commit     Class = iota // writes and syncs of the WAL's frames, and reads that a commit waits for
	Metadata                // small files that describe the node, and the names of WAL segments
	Checkpoint              // writes that let segments leave the WAL
	Consumer                // reads for fetches
	CatchUp                 // reads for a replica that lags, and that replica's writes
	Compaction              // reads and writes of log compaction
	Reclaim                 // frees or erases the space of deleted records
	Repair                  // verifies or replaces data on request
	Sort                    // sorts shared segments by partition
	Scrub                   // verifies all data in the background
	Zeros                   // fills new WAL segments with zeros
	Classes                 // the number of classes
)

// classes holds the name of each class, and the share of the disk's limit that is guaranteed to it.
var classes = [Classes]struct {
	name  string
	share float64
}{
	Commit: {"commit", 1}, Metadata: {"metadata", 1},
	Checkpoint: {"checkpoint", 1.0 / 16}, Consumer: {"consumer", 1.0 / 8}, CatchUp: {"catch_up", 1.0 / 8},
	Compaction: {"compaction", 1.0 / 8}, Reclaim: {"reclaim", 1.0 / 16}, Repair: {"repair", 1.0 / 16},
	Sort: {"sort", 1.0 / 512}, Scrub: {"scrub", 1.0 / 128}, Zeros: {"zeros", 1.0 / 512},
}

// behindShare is guaranteed to a class that is fully behind; see Scheduler.SetBehind.
const behindShare = 0.5

// compactionShare is guaranteed to compaction that is fully behind. It exceeds the limit, because compaction must keep
// up with the producers, and on a noisy disk the learned limit can be little more than their rate. The share grows with
// the square of the lag, so that an ordinary round stays within the spare bandwidth.
const compactionShare = 2

// wellBehind is how far checkpoints must be behind to compete for the tokens of a disk with a known limit.
const wellBehind = 0.25

// String returns the name of the class in metrics.
func (c Class) String() string { return classes[c].name }

// Idle reports whether the class gets only the disk time that no other class wants.
func (c Class) Idle() bool { return c >= Sort }

func (c Class) immediate() bool { return c <= Metadata }

// probes reports whether the class may exceed a known limit, to find out whether the disk has become faster. Each probe
// of a real limit stalls the commits, and nobody waits for sorting or for zeros.
func (c Class) probes() bool { return c != Sort && c != Zeros }
