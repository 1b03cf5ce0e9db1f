package loadgen

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"dyno/internal/timeseries"
)

// Bottleneck is what limited a run.
type Bottleneck string

const (
	BottleneckNone      Bottleneck = "none"
	BottleneckGenerator Bottleneck = "generator"
	BottleneckCluster   Bottleneck = "cluster"
	BottleneckDisk      Bottleneck = "disk"
)

const (
	// capacityShareMax is the share of the generator's own capacity (null-sink probe) above which its numbers are not the
	// cluster's: half, the rule of the lab.
	capacityShareMax = 0.5
	// closedShareMax is the same for a closed loop. Its capacity is one round trip after another against nothing, client CPU and all,
	// so on cores that it shares with the brokers even a fast cluster comes close to it: half would call every such run the generator.
	closedShareMax = 0.9
	// blockedShareMin is the share of its time that a saturating sender waits for answers, for
	// the cluster to be the limit, where there is no probe that shows it.
	blockedShareMin = 0.5
	// lateShareMax is the share of late records above which a generator counts as behind: fortio's alarm.
	lateShareMax = 0.05
	// finalLagMax is how far behind, in ns, a generator may be at its last record.
	finalLagMax = 100_000_000
	// missedShareMin is the share of the window by which the records of a schedule may take longer than it asked, beyond finalLagMax.
	missedShareMin = 0.01
	// diskShareMin is the share of the window in which tasks of this machine waited for a disk, for the disk to be named.
	diskShareMin = 0.5
)

// evidence is what the naming rests on.
type evidence struct {
	mode          string        // of the load: open, closed or saturating
	rate          float64       // acknowledged records/s
	asked         float64       // of the schedule, records/s
	window, late  time.Duration // the timed window, and how much longer than its schedule it took
	held          time.Duration // of it, throttled by the cluster
	capacity      float64       // of the generator; 0: not probed
	sent          int64
	lag           lag // summed over the senders; final is the largest
	storageErrors bool
	ioShare       float64       // -1: unknown or not this machine's
	senders       time.Duration // for which all senders ran together, where there is no probe of the generator; else 0
}

// bottleneck names what limited the run, and why.
//
//  1. A generator above half of its own capacity (a closed loop: nine tenths) is the generator:
//     what it reports is partly itself.
//  2. An open loop is behind when records were never sent, more than 5 % went out over 10 ms
//     late, or the last one was over 100 ms late. It was waiting for a free slot (so for
//     answers) most of that time: the cluster. It was not: the generator, for the cluster had
//     nothing to answer.
//  3. An open loop that sent in time has missed its rate where the acknowledgements took over
//     100 ms and 1 % longer than the schedule, the usual response aside: what waits is in the
//     client's buffer or in the cluster. That is the cluster.
//  4. Saturating always has a limit; if it is not the generator it is the cluster. Without a
//     probe it is the generator unless its senders waited for answers at least half of the
//     time. A closed loop has one in a quota that throttles it.
//  5. The cluster is named disk where brokers answered with storage errors, or where all
//     brokers are on this machine and tasks on it waited for a disk for at least half of the
//     window.
func (e *evidence) bottleneck() (Bottleneck, string) {
	share := capacityShareMax
	if e.mode == "closed" {
		share = closedShareMax
	}
	if e.capacity > 0 && e.rate >= e.capacity {
		return BottleneckGenerator, fmt.Sprintf(
			"%s records/s, and the generator alone reached no more than %s against a null sink: it, or other work on its machine, is the limit", formatRate(e.rate, 0), formatRate(e.capacity, 0))
	}
	if e.capacity > 0 && e.rate > share*e.capacity {
		return BottleneckGenerator, fmt.Sprintf("%s records/s is %.0f %% of the %s the generator reaches against a null sink",
			formatRate(e.rate, 0), 100*e.rate/e.capacity, formatRate(e.capacity, 0))
	}
	var why string
	switch e.mode {
	case "open":
		why = e.behind()
		if why != "" && 2*e.lag.blocked < e.lag.lateFor && !e.missed() {
			return BottleneckGenerator, why + "; it had free slots most of that time"
		}
		if e.missed() {
			why = strings.TrimPrefix(fmt.Sprintf("%s, %s records/s of %s asked for", why, formatRate(e.rate, 0), formatRate(e.asked, 0)), ", ")
		}
		if why == "" {
			return BottleneckNone, ""
		}
	case "closed":
		if float64(e.held) <= missedShareMin*float64(e.window) {
			return BottleneckNone, ""
		}
		why = "waiting"
	default:
		why = "saturating"
		if e.senders > 0 {
			share := float64(e.lag.blocked) / float64(e.senders)
			why += fmt.Sprintf("; the producers waited for answers %.0f %% of the time", 100*share)
			if share < blockedShareMin {
				return BottleneckGenerator, why
			}
		}
	}
	if e.held > 0 {
		why += fmt.Sprintf("; a quota of the cluster throttled the load for %v", e.held.Round(time.Millisecond))
	}
	switch {
	case e.storageErrors:
		return BottleneckDisk, why + "; brokers answered with storage errors"
	case e.ioShare >= diskShareMin:
		return BottleneckDisk, fmt.Sprintf("%s; tasks waited for a disk %.0f %% of the time", why, 100*e.ioShare)
	}
	return BottleneckCluster, cmp.Or(why, "behind")
}

// missed says that the cluster took less than the schedule asked for: the records took longer, and not for being sent late or never.
func (e *evidence) missed() bool {
	late := e.late - time.Duration(e.lag.final)
	if e.lag.unsent > 0 && e.asked > 0 {
		late -= time.Duration(float64(e.lag.unsent) / e.asked * 1e9)
	}
	return late > finalLagMax && float64(late) > missedShareMin*float64(e.window)
}

// behind says how an open loop fell behind its schedule; empty if it kept up.
func (e *evidence) behind() string {
	var why []string
	if e.lag.unsent > 0 {
		why = append(why, fmt.Sprintf("%d scheduled records were never sent", e.lag.unsent))
	}
	if float64(e.lag.late) > lateShareMax*float64(e.sent) {
		why = append(why, fmt.Sprintf("%.0f %% of the records were sent over 10 ms late", 100*float64(e.lag.late)/float64(e.sent)))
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

// nameBottleneck judges a result that is complete but for that.
func (s *session) nameBottleneck(r *Result, lag lag) {
	e := evidence{
		asked: s.asked(lag.unsent), late: s.backlogDelay(r), held: r.Throttled, window: r.Detail.Window,
		mode: r.Detail.Mode, rate: r.MsgsPerS, capacity: s.capacity, sent: r.Sent, lag: lag,
		storageErrors: strings.Contains(fmt.Sprint(r.Detail.Errors), "KAFKA_STORAGE_ERROR"), ioShare: s.io,
	}
	if l := s.load; s.cfg.System != nil && l.until > 0 {
		e.senders = time.Duration(s.cfg.Producers) * time.Duration(l.until-l.win.start)
	}
	r.Saturated, r.Detail.Why = e.bottleneck()
}

// asked is the rate, in records/s, that the schedule asked for in the timed window; 0 without one.
func (s *session) asked(unsent int64) float64 {
	sum, l := &s.load.tally.sum, s.load
	due := sum.timed + sum.censored
	if s.cfg.Acks == AcksNone { // no response to censor
		due = sum.timed + unsent
	}
	if long := l.until - l.win.warmEnd; s.cfg.Rate > 0 && long > 0 && due > 0 {
		return float64(due) / float64(long) * 1e9
	}
	return s.cfg.Rate
}

// backlogDelay is how much longer the confirmed records took than their schedule, beside the usual response: one of the first tenth, which no
// backlog has delayed yet.
func (s *session) backlogDelay(r *Result) time.Duration {
	asked := s.asked(r.Detail.Unsent)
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

// Steady says whether the rate had a warm-up transient that ended in the first half of the timed window, by the MSER
// rule. Report.Steady and Report.Steadiness say more: they cover shifts, drifts and latency.
type Steady struct {
	Checked    bool `json:"checked"`     // false where the window is too short to decide
	Stable     bool `json:"stable"`      // the transient ends before the middle of the window
	TransientS int  `json:"transient_s"` // seconds at the start that do not belong to the steady state
}

const (
	steadyBatch   = 5  // MSER-5: means of five 1 s intervals
	steadyAtLeast = 10 // intervals; below 50 they are taken one by one, for five per batch would leave too few batches
)

// steadyState applies MSER-5 to a series of 1 s intervals, below 50 of them one by one; a
// cut in the second half says that the run never settled.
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
