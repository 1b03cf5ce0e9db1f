package conclusion

import (
	"fmt"
	"path/filepath"
)

// What results call their arms, parameters, values and files.
const (
	BaseProfile = "base.pprof" // the merged profiles of an attribution
	HeadProfile = "head.pprof"
	RepsDir     = "reps" // has the files of each repetition

	ParamBlock  = "block"  // names an arm's block
	ParamSystem = "system" // of arms that are offered a share of what it takes at most: the line of a plot
	ParamShare  = "share"  // percent

	// ConfigAsked is how often cells were asked to run; it is missing where that was left to
	// the experiment.
	ConfigAsked = "repetitions_asked"
	VersionOf   = "version_" // begins the names of the versions of peers

	ValueRateLow  = "rate_low" // of a search as one repetition
	ValueRateHigh = "rate_high"
	ValueTrials   = "trials"
	SearchName    = "maxrate"

	ArmSaturate = "saturate" // of the suite `produce`: as fast as the cluster takes it
	ArmHalf     = "half"     // an open loop at half of what saturate reached
)

// These values describe a load past the WAL budget.
const (
	ValueDiskWrite   = "disk_write_rate" // raw sequential rate of the disk, measured just before the load
	ValueDiskRead    = "disk_read_rate"
	ValueDiskTraffic = "disk_traffic"    // bytes that the disk wrote and read, per payload byte and replica
	ValueReclaimed   = "wal_reclaimed"   // WAL segments that the brokers released per second
	ValueFreed       = "retention_freed" // bytes that retention deleted, per payload byte and replica
	ValueUnchecked   = "unchecked"       // acknowledged records that retention deleted before they were verified
	ValueSteady      = "steady"          // 1 if the timed window was level, 0 if not; missing if too short to tell
)

// PlainReps is how often other cells run; a quick run does them once.
const PlainReps = 3

// SuiteProducers is how many there are unless somebody asks for others.
const SuiteProducers = 2

// RepDir is where a repetition of an arm keeps its files below root.
func RepDir(root, arm string, number int) string {
	return filepath.Join(root, fmt.Sprintf("%s-%d", arm, number))
}
