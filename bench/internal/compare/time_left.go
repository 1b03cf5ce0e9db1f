package compare

import (
	"time"

	"dyno/bench/gate"
	"dyno/bench/paired"
)

// forecastMargin is the share by which a forecast is widened, because later blocks may be faster or slower.
const forecastMargin = 0.1

// withTimeLeft wraps a judge, which is called before each block. It times the blocks, and reports the time until the
// earliest and the latest end that the rule allows. Neither time depends on which side is faster so far.
func withTimeLeft(judge paired.Judge, report func(least, most time.Duration)) paired.Judge {
	var timer blockTimer
	return func(rule gate.Rule, e *gate.Evidence) (*gate.Decision, error) {
		timer.note(rule, e)
		d, err := judge(rule, e)
		if err != nil || d.Verdict != gate.Continue {
			report(0, 0)
			return d, err
		}
		least := timer.least(rule, d.Need).Seconds() * (1 - forecastMargin)
		most := timer.most(rule, e, d.Need).Seconds() * (1 + forecastMargin)
		report(durationOf(least), durationOf(most))
		return d, nil
	}
}

func durationOf(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

// blockTimer measures the blocks of one invocation. A block that links the binaries and starts the brokers takes far
// longer than a block on running brokers, so each kind has its own mean.
type blockTimer struct {
	starting, running blockTimes
	accepted          int       // the accepted blocks of both stages at the time since
	since             time.Time // when the current block began, including its rejected attempts
}

// blockTimes sums up the accepted blocks of one kind.
type blockTimes struct {
	count   int
	elapsed time.Duration
	charged float64 // the seconds that count towards gate.Sequential.Seconds
}

// note adds the block that was accepted since the last call, if any.
func (t *blockTimer) note(rule gate.Rule, e *gate.Evidence) {
	accepted := gate.Counted(e.Blocks) + gate.Counted(e.Confirm)
	switch {
	case t.since.IsZero(): // The blocks of an earlier invocation were not timed.
	case accepted == t.accepted:
		return
	default:
		times := &t.running
		if t.starting.count == 0 || rule.Start(t.accepted) == t.accepted {
			times = &t.starting
		}
		times.count++
		times.elapsed += time.Since(t.since)
		times.charged += charged(rule, e.Blocks[len(e.Blocks)-1])
	}
	t.accepted, t.since = accepted, time.Now()
}

// charged returns the seconds that a sequential rule counts for a block.
func charged(rule gate.Rule, b gate.Block) float64 {
	switch {
	case rule.Sequential == nil || b.Redo != "":
		return 0
	case rule.Start(b.Number) == b.Number:
		return b.Seconds + rule.Sequential.LinkSeconds
	}
	return b.Seconds
}

// expect returns the mean duration of the blocks that resemble the block with the given number, and their mean charge.
// Both are 0 before the first block has ended.
func (t *blockTimer) expect(rule gate.Rule, block int) (elapsed time.Duration, charge float64) {
	times := t.running
	if times.count == 0 || rule.Start(block) == block {
		times = t.starting
	}
	count := max(1, times.count)
	return times.elapsed / time.Duration(count), times.charged / float64(count)
}

// sum returns the expected duration of the given number of further blocks.
func (t *blockTimer) sum(rule gate.Rule, blocks int) (total time.Duration) {
	for n := range blocks {
		elapsed, _ := t.expect(rule, t.accepted+n)
		total += elapsed
	}
	return total
}

// least returns the time until the next analysis, or 0 while only the slower kind of block has been timed.
func (t *blockTimer) least(rule gate.Rule, need gate.Need) time.Duration {
	if s := rule.Sequential; s != nil && s.PerStart > 1 && t.running.count == 0 {
		return 0
	}
	return t.sum(rule, need.Blocks+need.Confirm)
}

// most returns the time until the rule ends a comparison that stays undecided, or has confirmed a late regression.
func (t *blockTimer) most(rule gate.Rule, e *gate.Evidence, need gate.Need) time.Duration {
	last := rule.Slots(rule.Looks[len(rule.Looks)-1])
	switch {
	case need.Confirm > 0:
		return t.sum(rule, need.Confirm)
	case rule.Sequential == nil:
		return t.sum(rule, last-t.accepted+rule.Confirm)
	}
	var spent float64
	for _, b := range e.Blocks {
		spent += charged(rule, b)
	}
	end := t.accepted
	for ; end < last && (end < rule.Sequential.Patience || spent < rule.Sequential.Seconds); end++ {
		_, charge := t.expect(rule, end)
		spent += charge
	}
	return t.sum(rule, end-t.accepted)
}
