// Package wire holds what the latency check and its probe share: the model, the workloads, the jobs, their
// outcomes and the thresholds.
package wire

import (
	"fmt"
	"time"
)

// These constants model the disk and the network of each machine. Each time varies evenly by Jitter.
const (
	Sync     = time.Millisecond
	Access   = 100 * time.Microsecond // the time of a read or a write, without the transfer of its bytes
	DiskRate = 250e6                  // bytes per second
	// DiscardRate is in bytes per second. The page cache is small because the nodes hold only megabytes.
	DiscardRate, PageCache, ReadAhead = 1e9, 32 << 20, 128 << 10

	RoundTrip = 500 * time.Microsecond
	LinkRate  = 125e6     // bytes per second that a machine can send, and receive
	Window    = 256 << 10 // unread bytes at which a connection blocks its writer
	Jitter    = 0.1
	Cores     = 8 // decides only how many workers a node starts, because code takes no time
)

// Version must change with the model and with the scenarios, so that the history begins new trends.
const Version = "10"

// Model describes the model in a sentence.
var Model = fmt.Sprintf("a sync takes %v, a disk access %v at %.0f MB/s, and a round trip %v at %.0f MB/s",
	Sync, Access, DiskRate/1e6, RoundTrip, LinkRate/1e6)

// JobVariable is the environment variable from which the probe reads its Job, as JSON.
const JobVariable = "DYNO_PROBE"

// Job is one run of a workload.
type Job struct {
	Scenario string
	Seed     uint64
	Explain  bool // fill in Figure.Parts
}

// Outcome is what the probe prints.
type Outcome struct {
	Figures []Figure
	Failure string   // why the workload did not finish
	Called  []string // the functions of the broker that have run
	// HasRoles says that the commit tells the roles of its goroutines and the classes of its I/O.
	HasRoles bool
	Waits    []Wait
	Taken    []byte  // see Took
	Blocks   []Block `json:",omitempty"` // only for ListBlocks
}

// ListBlocks is the Job.Scenario that runs nothing, and lists the blocks of the broker.
const ListBlocks = "list-blocks"

// Block is a sequence of statements without a branch.
type Block struct {
	Function, File string
	From, To       Position
}

// Position is a place in a file. Both numbers begin at 1.
type Position struct{ Line, Column int }

// Took reports whether a block has run. The number is an index of the Blocks of the same probe.
func (o *Outcome) Took(number int) bool {
	return number/8 < len(o.Taken) && o.Taken[number/8]&(1<<(number%8)) != 0
}

// Figure is one statistic of one kind of operation.
type Figure struct {
	Operation, Statistic string
	Value                float64
	Threshold
	// Coarse lets the figure pass if its estimate is within the tolerance. Otherwise a PASS must rule out twice the
	// tolerance.
	Coarse bool
	// NeedsRoles says that the figure is valid only with Outcome.HasRoles.
	NeedsRoles bool    `json:",omitempty"`
	Bound      float64 // the lowest latency that the model allows; set only for the mean
	// Largest holds the functions with at least LargestShare of a count that varies much between seeds.
	Largest map[string]float64 `json:",omitempty"`
	// Parts splits a count by function, by stack or by node. It splits a latency by the waits of the operations
	// that determine the statistic.
	Parts map[string]float64 `json:",omitempty"`
}
