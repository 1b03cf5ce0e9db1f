// Package wire holds what the latency check and its probe share: the model, the jobs and their outcomes.
package wire

import (
	"fmt"
	"time"
)

// These constants model the disk and the network of each machine. Each time varies evenly by Jitter.
const (
	Sync      = time.Millisecond
	Access    = 100 * time.Microsecond // the time of a read or a write, without the transfer of its bytes
	DiskRate  = 250e6                  // bytes per second
	RoundTrip = 500 * time.Microsecond
	LinkRate  = 125e6     // bytes per second that a machine can send
	Window    = 256 << 10 // unread bytes at which a connection blocks its writer
	Jitter    = 0.1
)

// Version must change with the model and with the scenarios, so that the history begins new trends.
const Version = "4"

// Model describes the model in a sentence.
var Model = fmt.Sprintf("a sync takes %v, a disk access %v at %.0f MB/s, and a round trip %v at %.0f MB/s",
	Sync, Access, DiskRate/1e6, RoundTrip, LinkRate/1e6)

// Scenarios lists the names of the scenarios.
var Scenarios = []string{
	"lone", "clients", "keyed", "past-budget", "full-speed", "slow-follower", "leader-dies", "group", "transaction",
	"bulk", "wide", "limited-disk",
}

// JobVariable is the environment variable from which the probe reads its Job, as JSON.
const JobVariable = "DYNO_PROBE"

// Job is one run of a scenario.
type Job struct {
	Scenario string
	Seed     uint64
	Explain  bool // fill in Figure.Waits
}

// Outcome is what the probe prints.
type Outcome struct {
	Figures []Figure
	Failure string // why the scenario did not finish
}

// The statistics of an operation. Rate is in operations per second, and the other statistics are in milliseconds.
const (
	Mean = "mean"
	P50  = "p50"
	P99  = "p99"
	Max  = "max"
	Rate = "rate"
)

// Tolerance is the usual value of Figure.Tolerance. WideTolerance is for figures that vary much between seeds.
const Tolerance, WideTolerance = 0.05, 0.5

// Figure is one statistic of one kind of operation.
type Figure struct {
	Operation, Statistic string
	Value                float64
	Tolerance            float64 // the regression that may pass; a PASS rules out twice as much
	Bound                float64 // the lowest latency that the model allows; set only for the mean
	// Waits splits the latency of the operations that determine the statistic, in milliseconds per operation.
	Waits map[string]float64 `json:",omitempty"`
}
