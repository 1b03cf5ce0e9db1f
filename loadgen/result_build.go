package loadgen

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// result builds the result of the run.
func (s *session) result(v *Verification) *Result {
	cfg := s.cfg
	sum := &s.tally.sum
	totals := s.crew.totals()
	lag, window := s.outcome.Lag, s.window()
	r := &Result{acks: cfg.Acks, system: cfg.System, intervals: s.tally.intervals, begun: s.clk.wallAt(s.start)}
	// The outcomes of a lost agent's last records are unknown.
	r.Report = Report{Schema: JSONSchema, Acked: sum.Acked, Failed: sum.Failed,
		Unknown: max(sum.Unknown, totals.Sent-sum.Acked-sum.Failed)}
	r.Sent = r.Acked + r.Failed + r.Unknown
	for _, m := range s.crew.members {
		r.ClientCPUS += m.cpu()
		r.Throttled = max(r.Throttled, min(m.final.Throttled-m.warm.Throttled, window))
	}
	r.Detail = Detail{
		Schema: detailSchema, Mode: cfg.mode(), Config: cfg.effective(), Partitions: len(s.lead),
		Capacity: s.capacity(),
		Window:   window, Confirmed: s.confirmed(), After: sum.After, Censored: sum.Censored, Overflow: sum.Overflow,
		Backpressure: totals.Full, Unsent: lag.Unsent, Late: lag.Late, Errors: s.errors(totals), Verification: v,
	}
	records := sum.Acked
	if cfg.ConsumeOnly {
		records = sum.Consumed
	}
	r.Detail.Unstored = s.unstored()
	if window > 0 && records > 0 {
		r.MsgsPerS = float64(r.Detail.Confirmed) / window.Seconds()
		r.BytesPerS = r.MsgsPerS * float64(sum.Bytes) / float64(records)
	}
	s.setLatencies(r)
	if cfg.Transactions {
		n := sum.Transactions
		r.Detail.Transactions = &Transactions{Committed: n[committed], Aborted: n[aborted], Unknown: n[undecided],
			Excluded: sum.TimedUncommitted}
		if commits := s.outcome.Commits; commits != nil {
			r.Detail.Transactions.Commit = QuantilesOf(commits.h)
		}
	}
	if v != nil {
		r.Consumed = &v.Read
		r.Lost = &v.Lost
		r.Corrupted = &v.Corrupted
		r.Duplicated = &v.Duplicated
		r.Reordered = &v.Reordered
		r.Unchecked = &v.Unchecked
	}
	if cfg.Consumers > 0 { // report the live consumers' count instead of the verifier's
		r.Detail.Live, r.Consumed = &sum.Consumed, &sum.Consumed
		r.Detail.Consumption = &Consumption{Groups: cfg.Groups, LagMax: s.lagMax, Redelivered: sum.Redelivered,
			Pauses: sum.Pauses, PauseMax: time.Duration(sum.PauseMax), Backlog: s.backlog.result(), Unread: s.unread(),
			FromFuture: sum.FromFuture}
	}
	s.describeSetting(r)
	if cfg.piped() {
		r.Detail.Pipeline = &PipelineResult{cfg.Pipeline.Topic, cfg.Pipeline.Timeout}
	}
	if why := s.stopped.Load(); why != nil {
		r.Detail.Stopped = *why
	}
	r.Detail.Notes = slices.Concat(s.notes, cfg.lingerNotes(), cfg.runNotes())
	if cfg.measuresBrokers() {
		r.Detail.Breakdown = s.breakdown(r)
	}
	if len(cfg.Agents) > 0 {
		r.Detail.Fleet = s.fleet(r)
	}
	s.setBottleneck(r)
	s.testSteadiness(r)
	return r
}

// describeSetting adds the cluster, the clients and the machine to a result.
func (s *session) describeSetting(r *Result) {
	if !s.cfg.Events || s.topics == nil {
		return
	}
	d := &r.Detail
	d.Cluster, d.UnlikeJava = &Cluster{ID: s.topics.Cluster}, s.cfg.unlikeJava()
	for _, id := range slices.Sorted(maps.Keys(s.topics.Brokers)) {
		d.Cluster.Brokers = append(d.Cluster.Brokers, s.topics.Brokers[id])
	}
	d.Pauses = machinePauses(s.tally.pauses, r.Response)
}

// window returns the length of the timed window, which ends with the last acknowledgement. In an open loop, the usual
// response time does not count, unless the throughput would then exceed the scheduled rate. That time is estimated as
// the 10th percentile, because a backlog does not yet affect the fastest responses.
func (s *session) window() time.Duration {
	took, asked := s.ended.Sub(s.warm.at), s.scheduledRate(s.outcome.Lag.Unsent)
	if asked == 0 {
		return took
	}
	usual := time.Duration(s.tally.total[seriesResponse].ValueAtPercentile(10))
	usual = min(max(s.ended.Sub(s.clk.wallAt(s.until)), 0), usual)
	needed := time.Duration(float64(s.confirmed()+s.tally.sum.TimedUncommitted) / asked * 1e9)
	return max(took-usual, min(took, needed))
}

func (s *session) setLatencies(r *Result) {
	for i, h := range s.tally.total {
		if h.TotalCount() > 0 {
			r.hists[i] = h
		}
	}
	if s.cfg.Rate == 0 { // without a schedule, the service time equals the response time
		r.hists[seriesService] = r.hists[seriesResponse]
	}
	r.Response = QuantilesOf(r.hists[seriesResponse])
	r.Service = QuantilesOf(r.hists[seriesService])
	r.Delay = QuantilesOf(r.hists[seriesDelay])
	r.Detail.InBatch, r.Detail.AtCluster = QuantilesOf(r.hists[seriesBatch]), QuantilesOf(r.hists[seriesCluster])
	// Missing records would make the latency look too low.
	if s.cfg.Consumers > 0 && (s.unread() == 0 || s.cfg.ConsumeOnly) {
		r.E2E = QuantilesOf(r.hists[seriesE2E])
	}
	r.Detail.Percentiles = map[string]int64{}
	for kind, q := range map[series]*Quantiles{seriesResponse: r.Response, seriesE2E: r.E2E} {
		for name, percentile := range FurtherQuantiles() {
			if q != nil {
				r.Detail.Percentiles[seriesNames[kind]+"_"+name] = r.hists[kind].ValueAtPercentile(percentile)
			}
		}
	}
}

// capacity returns the total rate at which the first process would reach its own maximum rate, or 0 if it is unknown.
func (s *session) capacity() (least float64) {
	if s.cfg.Capacity > 0 || s.cfg.ConsumeOnly {
		return s.cfg.Capacity
	}
	for i, m := range s.crew.members {
		total := m.capacity * float64(s.cfg.Producers) / float64(m.part.count(s.cfg.Producers))
		if i == 0 || total < least {
			least = total
		}
	}
	return least
}

// errors returns the counts of all errors: failed records, retried batches and connections, and consumer errors.
func (s *session) errors(t totals) map[string]int64 {
	all, sum := addCounts(t.Errors, "tried again: ", t.Retried), &s.tally.sum
	own, _ := s.errs.Snapshot()
	all = addCounts(all, "", own)
	// A live verification reports missing records itself, unless they are missing in a group.
	verificationReports := s.cfg.VerifyLive && s.cfg.Groups <= 0
	unreported := s.unread() > 0 && !verificationReports
	if unreported && s.crew.failure() == nil && !s.cfg.ConsumeOnly {
		what := "stalled"
		if s.unfinished == nil {
			what = "missed records"
		}
		all = addCounts(all, "", map[string]int64{fmt.Sprintf(
			"live consumers %s: %d records consumed of %d acknowledged", what, sum.Consumed,
			sum.Consumed+s.unread()): 1})
	}
	if n := s.unstored(); n > 0 {
		all = addCounts(all, "", map[string]int64{"a record was written at acks 0, but was not stored": n})
	}
	return all
}
