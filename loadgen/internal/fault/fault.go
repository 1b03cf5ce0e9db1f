// Package fault runs commands during a load, and measures what each command does to the load.
//
// A command's period lasts until the next command. The clients note their outages and their slowest records in a
// Signs. Once a second, a Meter takes these signs and the second's latencies. All times are ns on the run's clock.
package fault

import (
	"context"
	"fmt"
	"sort"
	"time"
)

// Command is an action that is to disturb the cluster, or to undo a disturbance.
type Command struct {
	At   time.Duration // since the start of the warm-up; ignored for an undo command
	Text string        // describes the command in the result
	// AfterSync makes At count from when all earlier commands have ended, and all replicas are in sync again.
	AfterSync bool
	// Run performs the action, and returns its last output. It must return soon after ctx has ended.
	Run func(ctx context.Context) (output string, err error)
}

// Result describes a command and its effect. A nil figure was not measured.
type Result struct {
	Command   string        `json:"command"`
	Undo      bool          `json:"undo,omitempty"` // an undo command has no effect that is measured
	At        time.Duration `json:"at_ns"`
	AfterSync bool          `json:"after_sync,omitempty"` // unless the command ran, At is only its pause
	Ran       bool          `json:"ran"`                  // false if the load ended first
	Took      time.Duration `json:"took_ns"`
	Failure   string        `json:"failure,omitempty"`
	Stopped   bool          `json:"stopped,omitempty"` // the failure is that the load ended first
	Output    string        `json:"output,omitempty"`  // the end of the output
	Roles     string        `json:"roles,omitempty"`   // the variables that the command uses, as NAME=VALUE

	// ClientOutage is the longest time for which a partition acknowledged nothing while a record was waiting. Outage is
	// the same without the time in which the partition had a new leader that the client had not tried yet.
	Outage       *time.Duration `json:"outage_ns"`
	ClientOutage *time.Duration `json:"client_outage_ns"`
	// ClientDelay names the client's setting that explains a difference between the two.
	ClientDelay string `json:"client_delay,omitempty"`
	// OutageCutOff and ClientOutageCutOff mean that an outage lasted until the load ended, so it is a lower bound.
	OutageCutOff       bool `json:"outage_cut_off,omitempty"`
	ClientOutageCutOff bool `json:"client_outage_cut_off,omitempty"`
	// InSync is the time from the command until all replicas were in sync. If it is nil, NotInSync may say why.
	InSync    *time.Duration `json:"in_sync_ns"`
	NotInSync string         `json:"not_in_sync,omitempty"`
	// Before is the p99 of the response time in up to 30 undisturbed seconds before the command. During is the p99
	// from the command until the recovery.
	Before *time.Duration `json:"p99_before_ns"`
	During *time.Duration `json:"p99_during_ns"`
	// Recovery is the time from the command until the load was back to normal. It is nil if that did not happen
	// while the load ran.
	Recovery   *time.Duration `json:"recovery_ns"`
	Lost       *int64         `json:"lost"`
	Duplicated *int64         `json:"duplicated"`
}

// Remarks returns the statements that a reader needs beside the figures.
func (r Result) Remarks() (list []string) {
	if r.Roles != "" {
		list = append(list, "the command had "+r.Roles)
	}
	if r.ClientDelay != "" && r.Outage != nil && r.ClientOutage != nil {
		list = append(list, fmt.Sprintf("the clients waited %.1f s longer than necessary, because of %s",
			(*r.ClientOutage-*r.Outage).Seconds(), r.ClientDelay))
	}
	if r.NotInSync != "" {
		list = append(list, "the time until all replicas were in sync is not known, because "+r.NotInSync)
	}
	return list
}

// Times holds the times of the commands in ascending order. A command that has no time yet has math.MaxInt64.
type Times []int64

// period returns the last command whose period has begun at a time, or the first command. A period begins up to the
// given lead before its command, because a fault also hits the records that were sent just before it.
func (t Times) period(at int64, lead time.Duration) int {
	return sort.Search(len(t)-1, func(i int) bool {
		later := sort.Search(len(t), func(k int) bool { return t[k] >= t[i+1] })
		if later == 0 {
			return false
		}
		return at < t[i+1]-min(int64(lead), (t[i+1]-t[later-1])/2)
	})
}

// Blame returns the command that explains a lost or duplicated record. The argument is the scheduled time of the
// duplicated record, or of the first record after the loss.
func (t Times) Blame(at int64) int { return t.period(at, time.Second) }

// Harm counts the records that a command has cost.
type Harm struct{ Lost, Duplicated int64 }

// Apportion stores the harm in the results of the commands that ran. The last of them gets the part of the total that
// has no known time.
func Apportion(results []Result, harms []Harm, total Harm) {
	var last *Result
	for i := range results {
		if r := &results[i]; r.Ran && !r.Undo {
			var h Harm
			if i < len(harms) {
				h = Harm{min(harms[i].Lost, total.Lost), min(harms[i].Duplicated, total.Duplicated)}
			}
			total = Harm{total.Lost - h.Lost, total.Duplicated - h.Duplicated}
			r.Lost = &h.Lost
			r.Duplicated = &h.Duplicated
			last = r
		}
	}
	if last != nil {
		*last.Lost += total.Lost
		*last.Duplicated += total.Duplicated
	}
}
