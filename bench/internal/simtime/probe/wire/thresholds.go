package wire

// The statistics of an operation's latency, in milliseconds, and its rate per second.
const (
	Mean = "mean"
	Min  = "min"
	P50  = "p50"
	P99  = "p99"
	Max  = "max"
	Rate = "rate"
)

// The statistics of the work of all nodes, per operation.
const (
	Statements      = "statements"
	Allocations     = "allocations"
	AllocatedBytes  = "allocated-bytes"
	Messages        = "messages"
	SentBytes       = "sent-bytes"
	DiskOperations  = "disk-operations"
	DiskBytes       = "disk-bytes"
	ReadBytes       = "read-bytes"       // a part of DiskBytes, which the writes would hide
	SystemCalls     = "system-calls"     // the reads and writes of a real process
	FullSyncs       = "full-syncs"       // its statements in fsync, which also commits the file system's journal
	MovedPartitions = "moved-partitions" // between the members of a group
	Elections       = "elections"
)

// The statistics of the largest single call of a class, in bytes.
const LargestTransfer, LargestFree = "largest-transfer", "largest-free"

// The statistics of what all nodes hold at one time.
const (
	Heap       = "heap"
	Objects    = "objects" // on the heap
	Goroutines = "goroutines"
	OpenFiles  = "open-files"
	DiskSpace  = "disk-space"
	// SlowOptions counts socket options, once for each kind of connection.
	SlowOptions = "slow-options"
)

// Held lists the statistics of what the nodes hold in a simulation.
var Held = []string{Heap, Objects, Goroutines, OpenFiles, DiskSpace}

// Growth is appended to a statistic of work. It stands for the difference between two sizes of a workload.
const Growth = "-growth"

// Tolerance is the tolerance of the scenarios' latencies. WideTolerance is for figures that vary much between seeds.
const Tolerance, WideTolerance = 0.05, 0.5

// Threshold says which regression of a figure may pass. The slack of a coarse latency is 0.5 ms for most calls, up to
// 140 ms beside a disturbance, and up to 3 s for an event. With a slack of 70 ms and a tolerance of 50 %, a mean may
// therefore rise by 35 ms even if it was 2 ms.
type Threshold struct {
	Tolerance float64 // as a share of the base's value plus Slack
	Slack     float64 // is added to both values before they are compared, so that tiny values do not decide
}

// Regularity says how much the figures of a part of a workload vary between seeds.
type Regularity int

const (
	Steady    Regularity = iota // hundreds of similar operations
	Single                      // the cheapest of a few calls
	Irregular                   // an event, or background work that depends on the phases of timers
	Grown                       // the comparison of two sizes
)

// tolerances holds the tolerances of all coarse figures by Regularity, and the slack of a whole part of a workload.
var tolerances = map[string]struct {
	by    [4]float64
	slack float64
}{
	Mean:            {[...]float64{0.15, 0, 0.5, 0}, 0.5},
	Min:             {[...]float64{0, 0.3, 0, 0}, 0.5},
	P50:             {[...]float64{0.1, 0, 0.5, 0}, 0},
	Statements:      {[...]float64{0.07, 0.25, 0.3, 0.3}, 200},
	Allocations:     {[...]float64{0.15, 0, 0.4, 0.4}, 2000},
	AllocatedBytes:  {[...]float64{0.25, 0, 0.5, 0.5}, 4 << 20},
	Messages:        {[...]float64{0.1, 0, 0.5, 0.3}, 50},
	SentBytes:       {[...]float64{0.1, 0, 0.5, 0.3}, 64 << 10},
	DiskOperations:  {[...]float64{0.1, 0, 0.5, 0.5}, 100},
	DiskBytes:       {[...]float64{0.1, 0, 0.5, 0.5}, 1 << 20},
	ReadBytes:       {[...]float64{0.3, 0, 0.4, 0.5}, 1 << 20},
	Heap:            {[...]float64{0.15, 0, 0, 0.3}, 512 << 10},
	Objects:         {[...]float64{0, 0, 0, 0.1}, 200},
	Goroutines:      {[...]float64{0.2, 0, 0, 0.4}, 30},
	OpenFiles:       {[...]float64{0.3, 0, 0, 0.5}, 30},
	DiskSpace:       {[...]float64{0.2, 0, 0, 0.3}, 1 << 20},
	MovedPartitions: {[...]float64{0.3, 0, 0, 0}, 3},
	Elections:       {[...]float64{0.5, 0, 0, 0}, 4},
	SlowOptions:     {[...]float64{0.1, 0, 0, 0}, 1},
}

// The noise of a count spreads over many functions, or comes and goes with the seed. If functions of the changed
// packages need ConcentratedFactor times their work in every seed, the count therefore has ConcentratedTolerance.
const ConcentratedFactor, ConcentratedTolerance, LargestShare = 3, 0.1, 0.01

// ClassThresholds are for the I/O of one class of the scheduler in a whole workload.
var ClassThresholds = map[string]Threshold{DiskOperations: {0.5, 300}, DiskBytes: {0.5, 2 << 20},
	LargestTransfer: {1, 512 << 10}, LargestFree: {0.5, 256 << 10}}

// RealThresholds allow for the pages of the program, for the kernel's read-ahead, and for the timing of real sockets.
var RealThresholds = map[string]Threshold{DiskBytes: {0.5, 16 << 20}, SystemCalls: {1, 5000}, FullSyncs: {1, 100}}

// ScalingThreshold returns the threshold for the part of a call's work that grows with the size. Beyond the base's
// growth, it allows 0.75 statements, 40 allocated bytes or 9 sent bytes for each added item, and for at least 200
// items. It also allows about a tenth of the call's constant work.
func ScalingThreshold(statistic string, items int, constant float64) Threshold {
	perItem := map[string]float64{Statements: 2.5, AllocatedBytes: 80, SentBytes: 30}[statistic]
	return Threshold{tolerances[statistic].by[Grown], perItem*float64(max(items, 200)) + constant/4}
}

// GrownCallThreshold is for the statements of a call at the larger size of a growth.
var GrownCallThreshold = Threshold{0.4, 3000}

// ThresholdOf returns the threshold of a coarse figure whose value is divided by the given number of operations.
func ThresholdOf(statistic string, r Regularity, operations int) Threshold {
	t := tolerances[statistic]
	return Threshold{t.by[r], t.slack / float64(operations)}
}
