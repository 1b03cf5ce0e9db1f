package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"dyno/internal/sleep"
	"dyno/internal/textfile"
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
	c.Faults = slices.SortedStableFunc(slices.Values(c.Faults), func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
	if c.Client.RetryBackoff+c.Client.RetryBackoffMax == 0 { // Many producers together must not flood the cluster.
		each := time.Duration(c.Producers) * time.Millisecond / 2
		c.RetryEvery = cmp.Or(c.RetryEvery, min(max(each, retryEveryMin), javaBackoffMax))
	}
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

// startFaults schedules the faults, once the start of the load is known.
func (s *session) startFaults() {
	if len(s.cfg.Faults) == 0 {
		return
	}
	for _, f := range s.cfg.Faults {
		s.faultTimes = append(s.faultTimes, s.start+int64(f.At))
	}
	s.meter = fault.NewMeter(s.faultTimes)
	s.faults.Start(func() time.Duration { return time.Duration(s.clk.now() - s.start) })
}

// undoAtEnd ends the faults once the load is to stop sending. It does not wait for the senders, because the fault may
// block them.
func (s *session) undoAtEnd(ctx context.Context) {
	for !s.draining.Load() && s.clk.now() < cmp.Or(s.end.Load(), never) && sleep.For(s.sending, sleepMax) {
	}
	if !s.renews(ctx) {
		s.faults.Finish()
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
		Busy: s.faults.Busy()}
	if s.backlog != nil { // the consumers are behind on purpose
		sec.E2E, sec.Unread = newHist(), 0
	}
	s.meter.Add(sec)
}

// faultResults ends the faults, and returns their results. The verification may be nil.
func (s *session) faultResults(v *Verification) []FaultResult {
	results := s.faults.Finish()
	if s.meter != nil {
		s.meter.Fill(results, s.cfg.Acks != AcksNone && !s.cfg.ConsumeOnly)
	}
	if v != nil {
		fault.Apportion(results, v.harms, fault.Harm{Lost: v.Lost, Duplicated: v.Duplicated})
	}
	return results
}

// notePassed remembers, for each fault, the last record that was read and belongs to the fault's period. It counts a
// duplicate for its fault.
func (a *auditor) notePassed(p *partitionAudit, seat int, seq uint64, intended int64, duplicate bool) {
	n := len(a.load.cfg.Faults)
	if n == 0 || a.load.timedFrom.Load() == never { // The times of the faults arrive with the window.
		return
	}
	i := a.load.win.faults.Blame(intended)
	if duplicate {
		a.v.harm(i).Duplicated++
		return
	}
	if p.passed == nil {
		p.passed = make([]uint64, n*len(p.seen))
	}
	p.passed[seat*n+i] = max(p.passed[seat*n+i], seq)
}

// noteLost counts a lost record for the fault in whose period the next record was sent.
func (a *auditor) noteLost(p *partitionAudit, seat int, seq uint64) {
	if n := len(a.load.cfg.Faults); p.passed != nil {
		if i := slices.IndexFunc(p.passed[seat*n:][:n], func(last uint64) bool { return last > seq }); i >= 0 {
			a.v.harm(i).Lost++
		}
	}
}

// harm returns the counts of one fault.
func (v *Verification) harm(i int) *fault.Harm {
	for len(v.harms) <= i {
		v.harms = append(v.harms, fault.Harm{})
	}
	return &v.harms[i]
}

// writeFaults writes the table of the faults, and the output of each command that has failed.
func writeFaults(w io.Writer, list []FaultResult) {
	or := func(d *time.Duration, format func(int64) string) string {
		if d == nil {
			return "-"
		}
		return format(int64(*d))
	}
	count := func(n *int64) string {
		if n == nil {
			return "-"
		}
		return fmt.Sprint(*n)
	}
	seconds := func(ns int64) string { return fmt.Sprintf("%.3f s", float64(ns)/1e9) }
	if len(list) > 0 {
		fmt.Fprintln(w, "\nfault at\toutage\tp99 before\tp99 during\trecovery\tlost\tduplicated\tcommand")
	}
	for _, f := range list {
		at, recovery := fmt.Sprintf("%g s", f.At.Seconds()), or(f.Recovery, seconds)
		if f.Undo {
			at = "undo"
		} else if !f.Ran {
			recovery = "did not run"
		} else if f.Recovery == nil {
			recovery = "NOT recovered"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%.100s\n", at, or(f.Outage, seconds), or(f.Before, ms),
			or(f.During, ms), recovery, count(f.Lost), count(f.Duplicated), textfile.PrintableLine(f.Command))
	}
	for _, f := range list {
		if f.Failure == "" {
			continue
		}
		fmt.Fprintf(w, "The command %.100q FAILED: %s\n", f.Command, textfile.PrintableLine(f.Failure))
		lines := strings.FieldsFunc(f.Output, func(r rune) bool { return r == '\n' })
		for _, line := range lines[max(0, len(lines)-5):] {
			fmt.Fprintf(w, "  | %.200s\n", textfile.PrintableLine(line))
		}
	}
}
