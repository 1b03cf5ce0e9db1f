package compare

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"math"
	"time"

	"dyno/bench/gate"
	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
	"dyno/loadgen"
)

// LoadRule returns the decision rule for a comparison with a user's workload. Such workloads differ widely in their
// noise, so the number of blocks has a wide range. A list of block counts, if given, replaces that range. With the
// argument control, blocks that compare the first side with itself serve as a control.
func LoadRule(metrics []gate.Metric, looks []int, control bool) gate.Rule {
	r := gate.Default()
	r.Metrics, r.Looks = metrics, []int{12, 24, 48}
	if len(looks) > 0 {
		r.Looks, r.ByNoise = looks, false
	}
	r.Confirm = max(r.Confirm, r.Looks[len(r.Looks)-1]/3) // noise that needs many blocks also needs a longer retest
	if control {
		r.Nulls, r.Control = max(controlBlocksMin, r.Looks[len(r.Looks)-1]/blocksPerControl), true
	}
	return r
}

const (
	// controlBlocksMin is the lowest number of A/A blocks. Their median is then not affected by one disturbed block.
	controlBlocksMin = 3
	// blocksPerControl gives a long comparison more A/A blocks. The median of three blocks is so noisy that it
	// withheld one in six findings of a 10 % regression (resampled from 20261226.17-compare-clusters).
	blocksPerControl = 5
)

// prepareLoad validates a user's workload and builds the decision rule for it. Error: ErrUsage.
// The durations are the defaults for a long run.
func (c *Comparison) prepareLoad(opt *lab.Options, load *anybroker.Load, warmup, window time.Duration) (err error) {
	// A switch command and a pause take long, and may leave the brokers cold, so short runs would save little.
	load.Sequential, load.Agents = c.Sequential(), opt.Agents.Count
	switchesOrPauses := c.Clusters != nil && (c.Clusters.Switch != "" || c.Clusters.Pause > 0)
	if load.Sequential && !switchesOrPauses {
		warmup, window = load.ShortRun()
	}
	c.Warmup, c.Window = cmp.Or(c.Warmup, warmup), cmp.Or(c.Window, window)
	altersDyno := c.Config != "" || c.Mutant != ""
	altersMeasurement := c.Micro || c.Attribute == AttributeAlways || c.Limits.Foreign != 0
	if altersDyno || altersMeasurement {
		return fmt.Errorf(
			"%w: --micro, --config, --mutant, --attribute and --foreign-max apply only to commits of dyno "+
				"without --workload",
			process.ErrUsage)
	}
	if err := cmp.Or(load.Prepare(c.Warmup, c.Window, opt.Err), c.prepareBlocks()); err != nil {
		return err
	}
	control := load.Lane == anybroker.LaneClusters // these brokers cannot be restarted
	rule := LoadRule(load.Metrics(), c.Looks, control)
	if load.Sequential {
		rule = gate.SequentialRule(load.Metrics(), benchmark.RunsPerBlock*load.RunTime().Seconds(), !control)
		rule.Control = control
		if load.Lane == anybroker.LaneImages {
			rule.Sequential.LinkSeconds, rule.Sequential.Seconds = c.Clusters.startTime().Seconds(), imageTime.Seconds()
		}
	}
	c.plan.Rule, err = c.restrict(rule)
	load.Deciding = c.plan.Rule.Metrics
	return err
}

// loadDuration estimates how long the blocks take, given the pause before each run.
func (c *Comparison) loadDuration(pause time.Duration) string {
	const overhead = 100 * time.Millisecond // for connecting, and for the last responses
	return c.estimate(func(blocks int) int {
		return int(math.Ceil((c.Warmup + c.Window + pause +
			overhead).Minutes() * float64(benchmark.RunsPerBlock*blocks)))
	})
}

// sequence is a paired.Environment that performs one run after another, and has nothing to link between blocks.
type sequence struct {
	lab  *lab.Lab
	load *anybroker.Load
	// measure performs one run. The side is the side to measure, which is the base in every run of an A/A block.
	measure func(ctx context.Context, t paired.Turn, side paired.Side) (paired.Outcome, error)

	labels map[paired.Side]string // stand for the binaries of the current block in the ledger
}

func (s *sequence) Probe(context.Context, uint64) (map[string]float64, error) { return nil, nil }
func (s *sequence) Ahead(context.Context, paired.Slot, paired.Assignment)     {}
func (s *sequence) Rest(context.Context, paired.Slot) error                   { return nil }
func (s *sequence) Look() paired.Reading                                      { return paired.Look() }

func (s *sequence) Link(_ context.Context, _ paired.Slot, a paired.Assignment) (map[paired.Side]string, error) {
	s.labels = map[paired.Side]string{}
	for side, unique := range a.Layouts {
		s.labels[side] = fmt.Sprintf("%s-%08x", side, unique)
	}
	return s.labels, nil
}

func (s *sequence) Run(ctx context.Context, turns []paired.Turn) iter.Seq2[paired.Outcome, error] {
	return func(yield func(paired.Outcome, error) bool) {
		for _, t := range turns {
			r := s.lab.Progress
			side := t.Side
			began := time.Now()
			r.Done, r.Total = benchmark.RunsPerBlock*t.Done+t.Place-1, benchmark.RunsPerBlock*t.Of
			if s.load.Sequential { // The rule asks for one block at a time, so the total is unknown.
				r.Total = 0
			}
			if t.Place == 1 {
				r.Say(t.Slot.String(), "measure", "")
			}
			if t.Null {
				side = paired.Base
			}
			out, err := s.measure(ctx, t, side)
			s.lab.Work.Next++
			out.Program, out.Dir = s.labels[t.Side], fmt.Sprintf("%06d", s.lab.Work.Next)
			out.Began, out.Seconds = began, time.Since(began).Seconds()
			if !yield(out, err) || err != nil {
				return
			}
		}
	}
}

// seeded gives all runs of a block the same records and the same schedule, and each block different ones.
func seeded(cfg loadgen.Config, t paired.Turn) loadgen.Config {
	cfg.Seed = max(cfg.Seed, 1) + uint64(t.Number)
	return cfg
}
