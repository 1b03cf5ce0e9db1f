package loadgen

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"dyno/internal/timeseries"
)

// Bottleneck identifies the component that limited a run.
type Bottleneck string

const (
	BottleneckNone      Bottleneck = "none"
	BottleneckGenerator Bottleneck = "generator"
	BottleneckCluster   Bottleneck = "cluster"
	BottleneckDisk      Bottleneck = "disk"
)

const (
	// capacityShareMax is the share of the generator's capacity, as measured by the null-sink probe, above which the
	// results reflect the generator and not only the cluster. The lab's rule is one half.
	capacityShareMax = 0.5
	// closedShareMax replaces capacityShareMax in a closed loop. A closed loop's capacity is set by round trips to the
	// null sink, including the client's CPU time. On cores shared with the brokers, a fast cluster comes close to that
	// rate, so a limit of one half would blame the generator for every such run.
	closedShareMax = 0.9
	// blockedShareMin is the minimum share of time that saturating senders must wait for responses for the cluster to
	// count as the bottleneck. It applies only if the generator was not probed.
	blockedShareMin = 0.5
	// lateShareMax is the share of late records above which the generator counts as behind. fortio uses the same limit.
	lateShareMax = 0.05
	// finalLagMax is how late, in ns, the generator may send its last record.
	finalLagMax = 100_000_000
	// missedShareMin is the overrun, as a share of the window, above which an open loop has missed its rate. The
	// overrun must also exceed finalLagMax.
	missedShareMin = 0.01
	// diskShareMin is the minimum share of the window in which tasks on this machine must wait for I/O for the disk to
	// count as the bottleneck.
	diskShareMin = 0.5
)

// evidence holds the measurements from which the bottleneck is determined.
type evidence struct {
	mode          string        // open, closed or saturating
	rate          float64       // acknowledged records/s
	scheduled     float64       // scheduled records/s
	window, late  time.Duration // length of the timed window, and by how much it overran the schedule
	throttled     time.Duration // time within the window during which the cluster throttled the load
	capacity      float64       // generator capacity in records/s; 0 if not probed
	sent          int64
	lag           lag // summed over the senders, except that final is the maximum
	storageErrors bool
	ioShare       float64       // share of the window spent waiting for I/O; -1 if unknown or brokers are remote
	senders       time.Duration // total running time of all senders; set only when a System is loaded
}

// bottleneck returns the component that limited the run, and the reason. The rules are:
//
//  1. If the rate exceeds half of the generator's capacity (nine tenths in a closed loop), the generator is the
//     bottleneck, because the results partly measure the generator.
//  2. An open loop is behind if some records were never sent, more than 5 % were sent over 10 ms late, or the last
//     record was over 100 ms late. If the senders spent most of that time waiting for a free slot, and thus for
//     responses, the cluster is the bottleneck. Otherwise the generator is.
//  3. An open loop that sent on time has missed its rate if the acknowledgements took over 100 ms and over 1 % longer
//     than the schedule, not counting the usual response time. The backlog is then in the client's buffer or in the
//     cluster, and the cluster is the bottleneck.
//  4. A saturating run always has a bottleneck, which is the cluster unless rule 1 applies. Without a probe, it is the
//     generator unless the senders waited for responses at least half of the time. In a closed loop, the cluster is the
//     bottleneck if a quota throttles the load.
//  5. The disk is reported instead of the cluster if brokers returned storage errors, or if all brokers are on this
//     machine and its tasks waited for I/O for at least half of the window.
func (e *evidence) bottleneck() (Bottleneck, string) {
	share := capacityShareMax
	if e.mode == "closed" {
		share = closedShareMax
	}
	if e.capacity > 0 && e.rate >= e.capacity {
		return BottleneckGenerator, fmt.Sprintf(
			"the run reached %s records/s, but the generator reached only %s against a null sink: the generator, or "+
				"other work on its machine, is the limit", formatRate(e.rate, 0), formatRate(e.capacity, 0))
	}
	if e.capacity > 0 && e.rate > share*e.capacity {
		return BottleneckGenerator,
			fmt.Sprintf("%s records/s is %.0f %% of the %s the generator reaches against a null sink",
				formatRate(e.rate, 0), 100*e.rate/e.capacity, formatRate(e.capacity, 0))
	}
	var why string
	switch e.mode {
	case "open":
		why = e.behind()
		if why != "" && 2*e.lag.blocked < e.lag.lateFor && !e.missed() {
			return BottleneckGenerator, why + "; the generator had free buffers most of that time"
		}
		if e.missed() {
			why = strings.TrimPrefix(fmt.Sprintf("%s, reached %s of the requested %s records/s", why,
				formatRate(e.rate, 0), formatRate(e.scheduled, 0)), ", ")
		}
		if why == "" {
			return BottleneckNone, ""
		}
	case "closed":
		if float64(e.throttled) <= missedShareMin*float64(e.window) {
			return BottleneckNone, ""
		}
		why = "waiting"
	default:
		why = "saturating"
		if e.senders > 0 {
			share := float64(e.lag.blocked) / float64(e.senders)
			why += fmt.Sprintf("; the producers waited for responses %.0f %% of the time", 100*share)
			if share < blockedShareMin {
				return BottleneckGenerator, why
			}
		}
	}
	if e.throttled > 0 {
		why += fmt.Sprintf("; a cluster quota throttled the load for %v", e.throttled.Round(time.Millisecond))
	}
	switch {
	case e.storageErrors:
		return BottleneckDisk, why + "; brokers returned storage errors"
	case e.ioShare >= diskShareMin:
		return BottleneckDisk, fmt.Sprintf("%s; tasks waited for a disk %.0f %% of the time", why, 100*e.ioShare)
	}
	return BottleneckCluster, cmp.Or(why, "behind")
}

// missed reports whether the cluster accepted records more slowly than scheduled. It discounts the overrun caused by
// records that were sent late or never.
func (e *evidence) missed() bool {
	late := e.late - time.Duration(e.lag.final)
	if e.lag.unsent > 0 && e.scheduled > 0 {
		late -= time.Duration(float64(e.lag.unsent) / e.scheduled * 1e9)
	}
	return late > finalLagMax && float64(late) > missedShareMin*float64(e.window)
}

// behind describes how an open loop fell behind its schedule, or returns "" if it kept up.
func (e *evidence) behind() string {
	var why []string
	if e.lag.unsent > 0 {
		why = append(why, fmt.Sprintf("%d scheduled records were never sent", e.lag.unsent))
	}
	if float64(e.lag.late) > lateShareMax*float64(e.sent) {
		why = append(why,
			fmt.Sprintf("%.0f %% of the records were sent over 10 ms late", 100*float64(e.lag.late)/float64(e.sent)))
	}
	if e.lag.final > finalLagMax {
		why = append(why, fmt.Sprintf("the last record was %.0f ms late", float64(e.lag.final)/1e6))
	}
	return strings.Join(why, ", ")
}

// sumLag adds up the senders' lags.
func sumLag(producers []*producer) (sum lag) {
	for _, p := range producers {
		sum.late += p.lag.late
		sum.lateFor += p.lag.lateFor
		sum.blocked += p.lag.blocked
		sum.unsent += p.lag.unsent
		sum.final = max(sum.final, p.lag.final)
	}
	return sum
}

// setBottleneck sets the bottleneck of an otherwise complete result.
func (s *session) setBottleneck(r *Result, lag lag) {
	e := evidence{
		scheduled: s.scheduledRate(lag.unsent), late: s.backlogDelay(r), throttled: r.Throttled,
		window: r.Detail.Window, mode: r.Detail.Mode, rate: r.MsgsPerS, capacity: s.capacity, sent: r.Sent, lag: lag,
		storageErrors: strings.Contains(fmt.Sprint(r.Detail.Errors), "KAFKA_STORAGE_ERROR"), ioShare: s.io,
	}
	if l := s.load; s.cfg.System != nil && l.until > 0 {
		e.senders = time.Duration(s.cfg.Producers) * time.Duration(l.until-l.win.start)
	}
	r.Saturated, r.Detail.Why = e.bottleneck()
}

// scheduledRate returns the scheduled records/s in the timed window, or 0 if there is no schedule.
func (s *session) scheduledRate(unsent int64) float64 {
	sum, l := &s.load.tally.sum, s.load
	due := sum.timed + sum.censored
	if s.cfg.Acks == AcksNone { // responses are not measured, so unsent records were not censored
		due = sum.timed + unsent
	}
	if long := l.until - l.win.warmEnd; s.cfg.Rate > 0 && long > 0 && due > 0 {
		return float64(due) / float64(long) * 1e9
	}
	return s.cfg.Rate
}

// backlogDelay returns how much longer the confirmed records took than their schedule. It subtracts the usual response
// time, taken as the 10th percentile, which a backlog has not yet affected.
func (s *session) backlogDelay(r *Result) time.Duration {
	asked := s.scheduledRate(r.Detail.Unsent)
	if asked == 0 {
		return 0
	}
	took := r.Detail.Window
	if h := r.hists[seriesResponse]; h != nil {
		over := s.ended.Sub(s.load.clk.wallAt(s.load.until))
		took -= min(max(over, 0), time.Duration(h.ValueAtPercentile(10)))
	}
	return took - time.Duration(float64(r.Detail.Confirmed)/asked*1e9)
}

// Steady reports whether the rate's warm-up transient ended in the first half of the timed window, by the MSER rule.
// Report.Steady and Report.Steadiness also cover shifts, drifts and latency.
type Steady struct {
	Checked    bool `json:"checked"`     // false if the window is too short to decide
	Stable     bool `json:"stable"`      // the transient ends before the middle of the window
	TransientS int  `json:"transient_s"` // seconds at the start that do not belong to the steady state
}

const (
	steadyBatch   = 5  // MSER-5: means of five 1 s intervals
	steadyAtLeast = 10 // minimum number of intervals
)

// steadyState applies MSER-5 to a series of 1 s intervals. With fewer than 50 intervals it uses batches of one, so that
// there are enough batches. A cut in the second half means that the run never settled.
func steadyState(perSecond []float64) Steady {
	if len(perSecond) < steadyAtLeast {
		return Steady{}
	}
	size := steadyBatch
	if len(perSecond) < steadyBatch*steadyAtLeast {
		size = 1
	}
	cut, stable := timeseries.MSER(perSecond, size)
	return Steady{Checked: true, Stable: stable, TransientS: cut}
}
