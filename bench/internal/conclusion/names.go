package conclusion

import (
	"fmt"
	"path/filepath"
)

// These constants name the configurations, parameters, values and files in benchmark results.
const (
	BaseProfile = "base.pprof" // merged CPU profile of the base commit
	HeadProfile = "head.pprof"
	ResponseLog = "response.hlog" // response times of both sides of a comparison
	RepsDir     = "reps"          // directory with the files of each benchmark repetition

	ParamBlock  = "block"  // the group of configurations that are compared with each other
	ParamSystem = "system" // the system under test; a plot has one line per system
	ParamShare  = "share"  // the offered rate, in percent of the system's maximum

	// ConfigAsked is the config key for the number of repetitions that the user requested. The key is absent if the
	// experiment's default was used.
	ConfigAsked = "repetitions_asked"
	// ConfigBaseDyno is the config key for the commit of the earlier dyno binary that an experiment compares with.
	ConfigBaseDyno = "base_dyno"
	// ConfigCommand is the config key for the command that repeats a comparison of clusters.
	ConfigCommand = "command"
	VersionOf     = "version_" // prefix of the config keys that record the versions of other systems

	ValueRateLow  = "rate_low" // the highest rate that passed in a rate search
	ValueRateHigh = "rate_high"
	ValueTrials   = "trials"
	SearchName    = "maxrate"

	// FamilyHeadline is the name prefix of the configurations from which rwlock and batching compute their answers.
	FamilyHeadline = "headline"

	ArmSaturate = "saturate" // the benchmark suite's saturating load
	ArmHalf     = "half"     // an open-loop load at half of the saturated rate
	ArmLight    = "light"    // an open-loop load at a rate at which records rarely queue
)

// These values are measured after the WAL has reached its size budget.
const (
	ValueDiskWrite   = "disk_write_rate" // raw sequential write rate of the disk, measured before the load
	ValueDiskRead    = "disk_read_rate"
	ValueDiskTraffic = "disk_traffic"    // bytes that the disk wrote and read, per payload byte and replica
	ValueReclaimed   = "wal_reclaimed"   // WAL segments that the brokers released per second
	ValueFreed       = "retention_freed" // bytes that retention deleted, per payload byte and replica
	ValueUnchecked   = "unchecked"       // acknowledged records that retention deleted before they were verified
	ValueSteady      = "steady"          // 1 if throughput was stable, 0 if not; absent if too short to judge
)

// These values of the faults experiment let a report draw a fault.
const (
	// SeriesP99 holds the p99 of the records that were sent in each second, from the start of the quiet phase.
	SeriesP99      = "second_p99"
	ValueQuietTime = "quiet_time" // the length of the quiet phase, after which the fault begins
	ValueFaultTime = "fault_time" // the length of the fault
	ValueQuietP99  = "quiet_p99"
	ValueFaultP99  = "fault_p99"
)

// PlainReps is how many times a configuration is measured if it is not part of the experiment's main comparison. A
// quick run measures it once.
const PlainReps = 3

// SuiteProducers is the default number of producers in a benchmark suite.
const SuiteProducers = 2

// RepDir returns the directory below root for the files of one repetition of a configuration.
func RepDir(root, arm string, number int) string {
	return filepath.Join(root, fmt.Sprintf("%s-%d", arm, number))
}
