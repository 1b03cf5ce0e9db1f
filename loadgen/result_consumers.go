package loadgen

import (
	"fmt"
	"io"
	"time"
)

// Consumption describes how the live consumers kept up with the producers.
type Consumption struct {
	Groups int `json:"groups"` // consumer groups per topic; 0 if the consumers formed no group
	// LagMax is the highest number of acknowledged records that were unread, summed over all groups. It is sampled once
	// a second.
	LagMax int64 `json:"lag_max"`
	// Unread is the lag at the end of the run.
	Unread int64 `json:"unread,omitempty"`
	// FromFuture counts the records of other clients whose timestamps were later than their arrival.
	FromFuture int64 `json:"from_future,omitempty"`
	// Redelivered counts the records that a group received again after a rebalance.
	Redelivered int64 `json:"redelivered"`
	// Pauses counts how often a member stopped consuming for a rebalance, and PauseMax is the longest such pause.
	Pauses   int64         `json:"rebalance_pauses"`
	PauseMax time.Duration `json:"rebalance_pause_max_ns"`
	// Backlog is nil without Config.Backlog.
	Backlog *Backlog `json:"backlog,omitempty"`
}

// Backlog describes how a backlog was built and drained.
type Backlog struct {
	Records int64         `json:"records"`  // unread records when the consumers resumed
	Build   time.Duration `json:"build_ns"` // how long the consumers were paused
	Drain   time.Duration `json:"drain_ns"` // how long the consumers worked on the backlog
	// Drained is false if the run ended before the consumers had caught up.
	Drained bool `json:"drained"`
	// ReadPerS is the number of records that the consumers read per second while they drained the backlog.
	ReadPerS float64 `json:"read_per_s"`
}

// write writes the lines of the result table that describe the consumers.
func (c *Consumption) write(w io.Writer) {
	if c == nil {
		return
	}
	fmt.Fprintf(w, "consumer lag\tat most %d records\n", c.LagMax)
	if c.FromFuture > 0 {
		fmt.Fprintf(w, "clocks\t%d records had a timestamp in the future, so their latencies are wrong\n", c.FromFuture)
	}
	if c.Groups > 0 {
		fmt.Fprintf(w, "groups\t%d per topic; %d pauses for a rebalance, the longest %v; %d records redelivered\n",
			c.Groups, c.Pauses, c.PauseMax.Round(time.Millisecond), c.Redelivered)
	}
	if b := c.Backlog; b != nil {
		outcome := "drained in"
		if !b.Drained {
			outcome = "NOT drained after"
		}
		fmt.Fprintf(w, "backlog\t%d records built up in %.0f s, %s %.0f s at %s records/s\n", b.Records,
			b.Build.Seconds(), outcome, b.Drain.Seconds(), formatRate(b.ReadPerS, 0))
	}
}
