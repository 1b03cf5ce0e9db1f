package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/fault"
)

// Fault is an action that a run performs at a set time; see Config.Faults.
type Fault = fault.Command

// FaultResult describes a fault and its effect on the load, or an undo command.
type FaultResult = fault.Result

const (
	faultsMax = 1000
	// faultSweep is how soon a producer returns to each partition in a run with faults, if its rate allows. An outage
	// shows only once a record waits.
	faultSweep = 20 * time.Millisecond
)

// setFaultDefaults makes the producers retry so often that their pauses do not lengthen an outage.
func (c *Config) setFaultDefaults() {
	if len(c.Faults) == 0 {
		return
	}
	c.Events = true
	c.Faults = slices.SortedStableFunc(slices.Values(c.Faults), func(a, b Fault) int {
		return cmp.Compare(plannedTime(a), plannedTime(b))
	})
	if c.Client.RetryBackoff+c.Client.RetryBackoffMax == 0 { // Many producers together must not flood the cluster.
		each := time.Duration(c.Producers) * time.Millisecond / 2
		c.RetryEvery = cmp.Or(c.RetryEvery, min(max(each, retryEveryMin), javaBackoffMax))
	}
}

// plannedTime returns the time of a fault since the start of the load, or never if the time depends on the replicas.
func plannedTime(f Fault) time.Duration {
	if f.AfterSync {
		return never
	}
	return f.At
}

func (c *Config) validateFaults() error {
	if len(c.Faults)+len(c.Undo) > faultsMax {
		return usage("a load can have at most %d commands", faultsMax)
	}
	end := c.Warmup + c.Duration
	if c.Records > 0 && c.Rate > 0 && c.Profile.Arrivals == Uniform {
		end += time.Duration(min(float64(c.Records)/c.Rate*1e9, float64(forever)))
	}
	for _, f := range c.Faults {
		switch {
		case c.UntilSteady:
			return usage("until-steady could end the load before its commands: give --duration")
		case f.AfterSync && (c.Faults[0].AfterSync || c.System != nil):
			return usage("a command that waits for the replicas needs Kafka brokers, and an earlier command " +
				"with a time")
		case f.AfterSync:
		case f.At < c.Warmup:
			return usage("the command at %v falls into the warm-up, in which nothing is measured: times count from "+
				"the start of the load, so give %v or more", f.At, c.Warmup)
		case end > c.Warmup && c.Backlog == 0 && f.At >= end:
			return usage("the command at %v would never run, because the load ends at %v: load for longer", f.At, end)
		}
	}
	return nil
}

// faultNotes warns if the records of a partition are too far apart to measure an outage precisely.
func (c *Config) faultNotes(partitions int) []string {
	if len(c.Faults) == 0 || c.Rate == 0 {
		return nil
	}
	records := float64(partitions) // between two records of a partition
	if run := c.Spread / c.sizes.buffer; run > 1 && !c.Workload.keyed() {
		records *= float64(run)
	}
	if gap := max(time.Duration(records/c.Rate*1e9), c.Linger); gap > 50*time.Millisecond {
		return []string{fmt.Sprintf("a partition gets records only about every %v, so an outage can be off by that "+
			"much: raise the rate, or lower linger and sticky-bytes", gap.Round(time.Millisecond))}
	}
	return nil
}

// scheduleFaults sets the times of the faults, once the start of the load is known.
func (s *session) scheduleFaults() {
	var times fault.Times
	for _, f := range s.cfg.Faults {
		times = append(times, s.start+min(int64(plannedTime(f)), never-s.start))
	}
	s.faultTimes.Store(&times)
}

// startFaults starts the faults, once the crew knows their times.
func (s *session) startFaults() {
	if len(s.cfg.Faults) > 0 {
		s.meter = fault.NewMeter(len(s.cfg.Faults), s.events.replicas.HandedOver)
		s.faults.Start(faultedLoad{s})
	}
}

// undoAtEnd ends the faults once the load is to stop sending. It does not wait for the senders, because the fault may
// block them.
func (s *session) undoAtEnd(ctx context.Context) {
	for !s.draining.Load() && s.clk.now() < cmp.Or(s.end.Load(), never) && sleep.For(s.sending, sleepMax) {
	}
	if !s.renews(ctx) {
		s.finishFaults()
	}
}

// measureFaults passes an interval to the meter.
func (s *session) measureFaults(iv *interval) {
	if s.meter == nil {
		return
	}
	t := s.tally
	sec := &fault.Second{Span: fault.Span{From: iv.StartNs, To: iv.EndNs}, Signs: t.signs, Sending: s.running(iv),
		Response: t.scratch[seriesResponse], E2E: t.scratch[seriesE2E], Waiting: t.oldest, Unread: s.live.unreadAge(),
		Busy: s.faults.Busy(), Commands: *s.faultTimes.Load(), Ended: s.sendingEnded(iv)}
	if s.backlog != nil { // the consumers are behind on purpose
		sec.E2E, sec.Unread = newHist(), 0
	}
	s.meter.Add(sec)
}

// faultResults ends the faults, and returns their results. The verification may be nil.
func (s *session) faultResults(v *Verification) []FaultResult {
	results := s.finishFaults()
	if s.meter != nil {
		s.meter.Fill(results, s.cfg.Acks != AcksNone && !s.cfg.ConsumeOnly)
		s.fillInSync(results)
	}
	for i, r := range results {
		// A smaller difference is within the precision of the polls.
		if r.Outage != nil && *r.ClientOutage-*r.Outage > max(watchEveryMin, *r.Outage/10) {
			results[i].ClientDelay = s.cfg.clientDelay(*r.ClientOutage - *r.Outage)
		}
	}
	if v != nil {
		fault.Apportion(results, v.result().Harms(), fault.Harm{Lost: v.Lost, Duplicated: v.Duplicated})
	}
	return results
}
