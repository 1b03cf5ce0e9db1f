package gate

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"dyno/bench/stats"
)

// Sequential makes a Rule analyse the measurements after every block, from Looks[0] to Looks[1]. It suits many short
// runs on brokers that keep running. The rule then has neither A/A blocks nor a confirmation stage.
type Sequential struct {
	// PerStart is the number of blocks for which the same binaries and brokers are used. It is 0 if the brokers never
	// restart.
	PerStart int `json:"per_start,omitempty"`
	// PassFrom is the number of blocks that a PASS needs at least, so that a rare stall has time to occur.
	PassFrom int `json:"pass_from"`
	// Seconds ends an undecided comparison once its blocks have taken this long, but not before Patience blocks.
	Seconds  float64 `json:"seconds"`
	Patience int     `json:"patience"`
	// Tails adds the tests of verdict_latency_tails.go.
	Tails bool `json:"tails,omitempty"`
	// LinkSeconds is added to the time of the blocks for each start of the brokers.
	LinkSeconds float64 `json:"link_seconds,omitempty"`
	// Narrows leaves the remaining time to the undecided metrics. From PassFrom blocks on, each restart of the brokers
	// settles the metrics that are within their bounds. Later runs may omit these metrics.
	Narrows bool `json:"narrows,omitempty"`
	// Luck is the largest standard deviation between the starts of a broker that Rule.Totals expects, as a share of
	// Metric.Bound. A verdict needs the fewer starts, the smaller it is. The error rates hold up to this value.
	Luck float64 `json:"luck,omitempty"`
}

const (
	// sequentialBlocksMin blocks are enough to prove a regression that is much larger than the noise.
	sequentialBlocksMin = 14
	sequentialBlocksMax = 256
	// freshBlocksMin is the number of blocks that fresh brokers must contribute before a FAIL.
	freshBlocksMin = 2
)

// SequentialRule returns the rule that stops as soon as the verdict is clear. A block is expected to take the given
// time. If the caller can restart the brokers, the rule makes it do so about once a minute.
func SequentialRule(metrics []Metric, blockSeconds float64, restarts bool) Rule {
	perMinute := max(1, min(sequentialBlocksMax/8, int(math.Round(60/blockSeconds))))
	r := Default()
	r.Metrics = metrics
	r.ByNoise = false
	r.Confirm = 0
	r.PassConfidence = 0.98
	r.Looks = []int{sequentialBlocksMin, sequentialBlocksMax}
	r.Sequential = &Sequential{PassFrom: max(sequentialBlocksMin, 2*perMinute), Seconds: 420, Patience: 32,
		Tails: true}
	if restarts {
		r.Sequential.PerStart, r.Sequential.Luck = perMinute, 1
		r.Sequential.Patience = max(r.Sequential.Patience, 4*perMinute) // fewer starts can hardly rule out their luck
		r.Looks[0] = max(r.Looks[0], perMinute+freshBlocksMin)
	}
	return r
}

// Start returns the number of the first block that runs on the same binaries and brokers as the given block.
func (r Rule) Start(block int) int {
	if r.Sequential == nil || r.Sequential.PerStart == 0 {
		return block
	}
	return block - block%r.Sequential.PerStart
}

// validateSequential checks what only a sequential rule requires.
func (r Rule) validateSequential() error {
	s := r.Sequential
	blocksMin := max(sequentialBlocksMin, s.PerStart+freshBlocksMin)
	rangeFits := len(r.Looks) == 2 && r.Looks[0] >= blocksMin && r.Looks[1] >= s.PassFrom
	badRestarts := s.PerStart < 0 || s.Narrows && s.PerStart == 0
	unsupported := r.Nulls != 0 || r.PassConfidence > 0.99
	if !rangeFits || badRestarts || unsupported {
		return fmt.Errorf("%w: a sequential rule needs a range of at least %d blocks that spans a restart, no A/A "+
			"blocks, and a pass_confidence of at most 0.99", ErrRule, sequentialBlocksMin)
	}
	return nil
}

// metricShare returns the share of Alpha that the test of one metric gets.
func (r Rule) metricShare() float64 {
	if r.Sequential.Tails {
		return (1 - stallShare - pooledShare) / float64(len(r.Metrics))
	}
	return 1 / float64(len(r.Metrics))
}

// sequentialJudge holds the running tests of a sequential rule.
type sequentialJudge struct {
	*judge
	worse, better, within []stats.ShiftBet // by metric
	tails                 tailTests
	seconds               float64
	whole                 int // blocks before a metric was settled; later blocks are short, and excuse no stall
}

// decideSequentially replays the blocks in order, and stops at the first block after which the verdict is clear.
// Error: ErrEvidence.
func (j *judge) decideSequentially(d *Decision) error {
	bets := func() []stats.ShiftBet { return make([]stats.ShiftBet, len(j.Metrics)) }
	s := &sequentialJudge{judge: j, worse: bets(), better: bets(), within: bets()}
	undecided := *d
	d.Findings = slices.Clone(d.Findings)
	for n, b := range j.main.accepted {
		if err := s.add(d, n, b); err != nil {
			return err
		}
		if n+1 >= j.Looks[0] && s.conclude(d, n+1) {
			s.describe(d)
			return nil
		}
		s.settle(d, n+1)
	}
	for i := range d.Findings {
		undecided.Findings[i].SettledAt = d.Findings[i].SettledAt
	}
	*d = undecided
	d.Verdict, d.Need.Blocks = Continue, max(1, j.Looks[0]-len(j.main.accepted))
	d.Reason = fmt.Sprintf("the verdict is not clear after %d blocks", len(j.main.accepted))
	return nil
}

// narrowed reports whether the runs of the given block may omit settled metrics.
func (r Rule) narrowed(block int) bool {
	return r.Sequential != nil && r.Sequential.Narrows && block >= r.Sequential.PassFrom
}

// settle implements Sequential.Narrows. It does nothing while a regression awaits its confirmation or the tails are
// suspicious, because their cause may be in the load of any metric.
func (s *sequentialJudge) settle(d *Decision, blocks int) {
	maySettle := s.narrowed(blocks) && s.Start(blocks) == blocks && d.Verdict == Inconclusive
	if !maySettle {
		return
	}
	suspiciousTails := d.Tails.Text(Inconclusive) != ""
	awaitsConfirmation := slices.ContainsFunc(d.Findings, func(f Finding) bool { return f.Candidate })
	allBounded := !slices.ContainsFunc(d.Findings, func(f Finding) bool { return !f.Bounded })
	if suspiciousTails || awaitsConfirmation || allBounded {
		return
	}
	for i := range d.Findings {
		if f := &d.Findings[i]; f.Bounded && f.SettledAt == 0 {
			f.SettledAt = blocks
		}
	}
}

// Settled returns the metrics that further runs need not measure.
func (d *Decision) Settled() (metrics []string) {
	for _, f := range d.Findings {
		if f.SettledAt > 0 {
			metrics = append(metrics, f.Metric)
		}
	}
	return metrics
}

// add passes the block with the given index to all tests.
func (s *sequentialJudge) add(d *Decision, n int, b *Block) error {
	s.seconds += b.Seconds
	if s.Start(n) == n {
		s.seconds += s.Sequential.LinkSeconds
	}
	if len(d.Settled()) == 0 {
		s.whole++
	}
	s.tails.add(b)
	var base []Run
	for i, run := range b.Runs {
		if b.side(i) == 0 {
			base = append(base, run)
		}
	}
	for i, m := range s.Metrics {
		y := s.compared[i][n]
		if d.Findings[i].SettledAt > 0 {
			continue
		}
		if math.IsNaN(y) || math.IsInf(y, 0) {
			return fmt.Errorf("%w: block %d lacks the metric %s, which is not settled", ErrEvidence, n+1, m.Name)
		}
		s.worse[i].Add(y)
		s.better[i].Add(-y)
		s.within[i].Add(math.Log1p(m.Bound) - y)
		if s.Control { // the two runs of base serve as an A/A block of half the size
			f := &d.Findings[i]
			f.Nulls = append(f.Nulls, math.Log(base[1].Values[m.Name]/base[0].Values[m.Name])/math.Sqrt2)
		}
	}
	return nil
}

// conclude analyses the given number of blocks, and reports whether they end the comparison.
func (s *sequentialJudge) conclude(d *Decision, blocks int) bool {
	last := blocks == s.Looks[1] || blocks >= s.Sequential.Patience && s.seconds >= s.Sequential.Seconds
	d.Look = blocks
	for i := range s.Metrics {
		if f := &d.Findings[i]; f.SettledAt == 0 {
			s.analyse(f, i, blocks, last)
		}
	}
	worse := []string{d.metricNames(func(f *Finding) bool { return f.Confirmed })}
	open := []string{d.undecided()}
	if s.Sequential.Tails {
		d.Tails = s.tails.finding(s.Alpha, s.whole, last)
		worse = append(worse, d.Tails.Text(Fail))
		open = append(open, d.Tails.Text(Inconclusive))
	}
	base, head := countInvalid(s.main.rejected, blocks)
	switch lag := s.hiddenByLag(blocks); {
	case joined(worse) != "":
		d.Verdict, d.Reason = Fail, fmt.Sprintf("worse after %d blocks: %s", blocks, joined(worse))
		return true
	case lag != "" && d.Tails.Text(Inconclusive) == "" && head <= base+invalidSurplusMax:
		d.Verdict, d.Reason = Unmeasurable, lag
	case joined(open) != "":
		d.Verdict = Inconclusive
		d.Reason = fmt.Sprintf("after %d blocks, a regression is neither shown nor ruled out for %s", blocks,
			joined(open))
	case head > base+invalidSurplusMax:
		d.Verdict, d.Reason = Inconclusive, tooManyInvalid(blocks, base, head)
	default:
		d.Verdict, d.Reason = Pass, d.withinBounds(blocks)
		return last || blocks >= s.Sequential.PassFrom
	}
	return last
}

// joined lists the parts that are not empty.
func joined(parts []string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(parts), func(s string) bool { return s == "" }), ", ")
}

// analyse sets the part of a finding that determines the verdict. A metric whose estimate would justify a FAIL is
// not bounded while more blocks may follow, because these blocks may prove the regression.
func (s *sequentialJudge) analyse(f *Finding, metric, blocks int, last bool) {
	m, y := s.Metrics[metric], s.compared[metric][:blocks]
	f.P = min(1, s.worse[metric].P()/s.metricShare())
	f.Change = math.Expm1(stats.TrimmedMean(y))
	f.Candidate = f.P <= s.Alpha && f.Change >= m.Effect
	withinBound := s.within[metric].P() <= 1-s.PassConfidence
	cannotFailLater := last || f.Change < m.Effect
	f.Bounded = withinBound && !f.Candidate && cannotFailLater
	at := withinStart
	if last {
		at = atEnd
	} else if s.Start(blocks) == blocks {
		at = afterStart
	}
	proven := s.Totals && s.analyseTotal(f, metric, blocks, at)
	if s.Control {
		f.applyControl(m)
	}
	f.Confirmed = false
	f.ConfirmP = 0
	f.ConfirmChange = 0
	if !f.Candidate {
		return
	}
	f.ConfirmP = f.P
	f.ConfirmChange = math.Expm1(s.withoutWorstStart(y))
	f.Confirmed = proven
	if f.OnlyInTotal {
		f.ConfirmChange = f.Total
	}
	if !s.Totals { // the rule of an older result
		// Two starts can both be unlucky, so they confirm only a large regression.
		thirdStart := blocks >= 2*(s.Sequential.PerStart+freshBlocksMin)
		large := f.ConfirmChange >= 2*m.Bound
		enoughStarts := thirdStart || last
		f.Confirmed = large || f.ConfirmChange >= m.Effect && enoughStarts
	}
}

// withoutWorstStart returns the lowest estimate that remains if the blocks of one start of the brokers are left out.
// Brokers can be slow for their whole life by chance, for example through their link order or their place on the disk.
func (s *sequentialJudge) withoutWorstStart(y []float64) float64 {
	lowest, size := stats.TrimmedMean(y), s.Sequential.PerStart
	for from := 0; size > 0 && from < len(y); from += size {
		lowest = min(lowest, stats.TrimmedMean(slices.Concat(y[:from], y[min(from+size, len(y)):])))
	}
	return lowest
}

// describe adds the statistics that are reported but do not affect the verdict.
func (s *sequentialJudge) describe(d *Decision) {
	mirrored, outside := s.firstValues(d.Look, -1), 1-s.PassConfidence
	for i, m := range s.Metrics {
		f := &d.Findings[i]
		y := s.compared[i][:cmp.Or(f.SettledAt, d.Look)]
		mirrored[i] = mirrored[i][:len(y)]
		f.Upper = math.Expm1(stats.SequentialBound(y, outside))
		f.Low = math.Expm1(-stats.SequentialBound(mirrored[i], outside/2))
		f.High = math.Expm1(stats.SequentialBound(y, outside/2))
		f.PBetter = min(1, s.better[i].P()/s.metricShare())
		f.Improved = f.PBetter <= s.Alpha && s.withoutWorstStart(mirrored[i]) >= math.Log1p(max(m.Effect, f.Control))
		_, f.Sigma = stats.MeanDeviation(y)
		// A suspicious comparison would have continued, so its power is that of all blocks that it had time for.
		f.Detectable = s.Detectable(m, f.Sigma, s.blocksAllowed(d.Look))
		if s.Totals {
			better := s.typical(m, mirrored[i])
			f.Improved = f.Improved && s.provesShift(m, better, afterStart)
			f.Detectable = max(f.Detectable, s.provable(better, s.blocksAllowed(d.Look)))
			s.describeTotal(f, i, len(y))
		}
	}
}

// blocksAllowed estimates after how many blocks an undecided comparison ends, from the duration of the blocks so far.
func (s *sequentialJudge) blocksAllowed(blocks int) int {
	inTime := float64(blocks) * s.Sequential.Seconds / max(s.seconds, 1)
	return min(s.Looks[1], max(s.Sequential.Patience, int(inTime)))
}
