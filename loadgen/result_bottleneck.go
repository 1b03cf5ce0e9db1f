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
	// BottleneckConsumers means that the producers kept their rate, but the consumers fell behind.
	BottleneckConsumers Bottleneck = "consumers"
)

const (
	// capacityShareMax is the largest share of the load generator's maximum rate (its capacity) that a run is allowed
	// to use. Above that share, the results partly measure the generator instead of the cluster. The capacity is
	// measured against a null sink, a fake broker that stores nothing. The benchmark lab uses the same limit of one
	// half.
	capacityShareMax = 0.5
	// closedShareMax is the largest share of the load generator's capacity that a closed-loop run is allowed to use.
	// That capacity depends on the round-trip time to a fake broker, which includes the client's CPU time. If the
	// generator shares its cores with the brokers, a fast cluster comes close to that capacity. A limit of one half
	// would report the generator as the bottleneck of every such run.
	closedShareMax = 0.9
	// In a saturating run, the cluster counts as the bottleneck only if the senders wait for responses for at least
	// blockedShareMin of the time. This rule applies only if the generator's capacity was not measured.
	blockedShareMin = 0.5
	// lateShareMax is the share of late records above which the load generator counts as behind schedule. The load
	// tester fortio uses the same limit.
	lateShareMax = 0.05
	// finalLagMax is how late, in ns, the load generator may send its last record and still count as on schedule.
	finalLagMax = 100_000_000
	// An open-loop run has missed its target rate if it overruns its schedule by more than finalLagMax, and also by
	// more than the fraction missedShareMin of the timed window.
	missedShareMin = 0.01
	// The disk counts as the bottleneck if tasks on this machine wait for I/O for at least diskShareMin of the timed
	// window.
	diskShareMin = 0.5
)

// evidence holds the measurements from which the bottleneck is determined.
type evidence struct {
	mode          string        // open, closed or saturating
	rate          float64       // acknowledged records/s
	scheduled     float64       // scheduled records/s
	window, late  time.Duration // length of the timed window, and its overrun beyond the schedule
	throttled     time.Duration // time within the window during which the cluster throttled the load
	capacity      float64       // the load generator's maximum records/s; 0 if not measured
	sent          int64
	lag           lag // how far the senders fell behind
	storageErrors bool
	rejected      int64         // records that the brokers rejected, or did not store at acks 0
	tooLarge      bool          // a batch or a record exceeded a broker's limit
	ioShare       float64       // share of the window spent waiting for I/O; -1 if unknown or brokers are remote
	senders       time.Duration // total running time of all senders; set only if Config.System is set
}

// bottleneck returns the component that limited the run, and the reason. The rules are:
//
//  1. If the rate exceeds half of the generator's capacity (nine tenths in a closed loop), the generator is the
//     bottleneck, because the results partly measure the generator.
//  2. An open loop is behind if some records were never sent, more than 5 % were sent over 10 ms late, or the last
//     record was over 100 ms late. The cluster is then the bottleneck if the senders, while late, were mostly waiting
//     for responses to free a record buffer. Otherwise the generator is the bottleneck.
//  3. An open loop that sent on time can still miss its rate. The rate is missed if the acknowledgements overran the
//     schedule by both 100 ms and 1 %, not counting the usual response time. The backlog is then in the client's buffer
//     or in the cluster, and the cluster is the bottleneck.
//  4. A saturating run always has a bottleneck, which is the cluster unless rule 1 applies. If the generator's capacity
//     was not measured, the generator is the bottleneck unless the senders waited for responses at least half of the
//     time. In a closed loop, the cluster is the bottleneck if a quota throttles the load.
//  5. The disk is reported instead of the cluster if brokers returned storage errors, or if all brokers are on this
//     machine and its tasks waited for I/O for at least half of the window.
//
// Rejected records say nothing about speed. If more than 1 % of the records were rejected, the reason says so. If their
// batches were too large, the generator is at fault.
func (e *evidence) bottleneck() (Bottleneck, string) {
	if float64(e.rejected) <= missedShareMin*float64(e.sent) {
		return e.speedLimit()
	}
	why := fmt.Sprintf("%d of %d records were rejected or not stored, so the rate is not the cluster's limit",
		e.rejected, e.sent)
	switch {
	case e.tooLarge:
		return BottleneckGenerator, why + "; they exceeded max.message.bytes: lower --batch-bytes or --size"
	case e.storageErrors:
		return BottleneckDisk, why + "; brokers returned storage errors"
	}
	return BottleneckCluster, why
}

// speedLimit applies the five rules of the bottleneck method.
func (e *evidence) speedLimit() (Bottleneck, string) {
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
		if why != "" && 2*e.lag.Blocked < e.lag.LateFor && !e.missed() {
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
			share := float64(e.lag.Blocked) / float64(e.senders)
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

// missed reports whether the cluster accepted records more slowly than scheduled. It ignores the part of the delay that
// comes from records that the generator sent late or never sent.
func (e *evidence) missed() bool {
	late := e.late - time.Duration(e.lag.Final)
	if e.lag.Unsent > 0 && e.scheduled > 0 {
		late -= time.Duration(float64(e.lag.Unsent) / e.scheduled * 1e9)
	}
	return late > finalLagMax && float64(late) > missedShareMin*float64(e.window)
}

// behind describes how an open-loop run fell behind its schedule, or returns "" if it kept up.
func (e *evidence) behind() string {
	var why []string
	if e.lag.Unsent > 0 {
		why = append(why, fmt.Sprintf("%d scheduled records were never sent", e.lag.Unsent))
	}
	if float64(e.lag.Late) > lateShareMax*float64(e.sent) {
		why = append(why,
			fmt.Sprintf("%.0f %% of the records were sent over 10 ms late", 100*float64(e.lag.Late)/float64(e.sent)))
	}
	if e.lag.Final > finalLagMax {
		why = append(why, fmt.Sprintf("the last record was %.0f ms late", float64(e.lag.Final)/1e6))
	}
	return strings.Join(why, ", ")
}

// setBottleneck determines the bottleneck and stores it in r, whose other fields must already be set.
func (s *session) setBottleneck(r *Result) {
	r.Saturated = BottleneckNone
	if s.cfg.ConsumeOnly {
		return
	}
	lag, errs := s.outcome.Lag, fmt.Sprint(r.Detail.Errors)
	e := evidence{
		scheduled: s.scheduledRate(lag.Unsent), late: s.backlogDelay(r), throttled: r.Throttled,
		window: r.Detail.Window, mode: r.Detail.Mode, rate: r.MsgsPerS, capacity: r.Detail.Capacity, sent: r.Sent,
		lag:           lag,
		storageErrors: strings.Contains(errs, "KAFKA_STORAGE_ERROR"), ioShare: s.io, rejected: r.Failed + s.unstored(),
		tooLarge: strings.Contains(errs, "MESSAGE_TOO_LARGE") || strings.Contains(errs, "RECORD_LIST_TOO_LARGE"),
	}
	if s.cfg.Transactions { // The records that are due while a transaction ends are always late.
		e.lag.Late, e.rate = 0, r.acceptedRate()
	}
	if s.cfg.System != nil && s.until > 0 {
		e.senders = time.Duration(s.cfg.Producers) * time.Duration(s.until-s.start)
	}
	r.Saturated, r.Detail.Why = e.bottleneck()
	if why := s.consumersBehind(r); why != "" && r.Saturated == BottleneckNone {
		r.Saturated, r.Detail.Why = BottleneckConsumers, why
	}
}

// The consumers have not kept up if they need more than catchUpMin, and more than the share catchUpShare of the window,
// to read what is left when the last record has been acknowledged.
const catchUpMin, catchUpShare = 5 * time.Second, 0.1

// consumersBehind describes how the consumers have fallen behind, or returns "". Only consumers that were working
// through a backlog count, because a last fetch or a rebalance can take seconds too.
func (s *session) consumersBehind(r *Result) string {
	if s.cfg.Consumers == 0 || s.cfg.Backlog > 0 || s.cfg.piped() {
		return ""
	}
	backlog := s.lagAtEnd
	long := s.caughtUpIn > max(catchUpMin, time.Duration(catchUpShare*float64(r.Detail.Window)))
	large := float64(backlog) > catchUpShare*float64(s.cfg.readsEach()*r.Acked)
	if !long || !large {
		return ""
	}
	return fmt.Sprintf("the consumers were %d records behind when the load ended, and were awaited for %.0f s more",
		backlog, s.caughtUpIn.Seconds())
}

// scheduledRate returns the scheduled records/s in the timed window, or 0 if there is no schedule.
func (s *session) scheduledRate(unsent int64) float64 {
	sum := &s.tally.sum
	due := sum.Timed + sum.Censored
	if s.cfg.Acks == AcksNone { // at acks 0, unsent records are not included in Detail.Censored
		due = sum.Timed + unsent
	}
	if long := s.until - s.warmEnd; s.cfg.Rate > 0 && long > 0 && due > 0 {
		return float64(due) / float64(long) * 1e9
	}
	return s.cfg.Rate
}

// backlogDelay returns how much longer than scheduled the cluster took to accept the records in Detail.Confirmed.
func (s *session) backlogDelay(r *Result) time.Duration {
	asked := s.scheduledRate(r.Detail.Unsent)
	if asked == 0 {
		return 0
	}
	return r.Detail.Window - time.Duration(float64(r.Detail.Confirmed+s.tally.sum.TimedUncommitted)/asked*1e9)
}

// Steady says whether the throughput finished warming up in the first half of the timed window, according to the MSER
// truncation rule. Report.Steady and Report.Steadiness come from a broader test that also covers level shifts, drifts
// and latency.
type Steady struct {
	Checked    bool `json:"checked"`     // false if the run is too short to decide
	Stable     bool `json:"stable"`      // true if the warm-up ends in the first half
	TransientS int  `json:"transient_s"` // seconds at the start that do not belong to the steady state
}

const (
	steadyBatch   = 5  // MSER-5: means of five 1 s intervals
	steadyAtLeast = 10 // minimum number of 1 s intervals for the test
)

// steadyState finds the end of the warm-up by applying the MSER-5 rule to a series of 1 s intervals. With fewer than 50
// intervals, it uses batches of one interval so that there are enough batches. If the warm-up extends into the second
// half of the series, the run never settled.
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
