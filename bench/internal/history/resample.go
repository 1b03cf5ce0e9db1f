//go:build linux

package history

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"text/tabwriter"

	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/paired"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// blocksFile stores the measurements of all A/A trials, which compare a commit with itself. These measurements sample
// the noise between equivalent binaries. The file is in the top-level results directory.
const blocksFile = "trial-blocks.jsonl"

const blocksSchema = "dyno.trial-block/1"

// trialBlock is one block of four runs from an A/A trial, which compares a commit with itself.
type trialBlock struct {
	Schema      string  `json:"schema"`
	Lane        string  `json:"lane"`
	Fingerprint string  `json:"fingerprint"`
	Steal       float64 `json:"steal"`   // share of the CPU time that the hypervisor took
	Foreign     float64 `json:"foreign"` // share of the CPU time that other processes used
	// Runs contains the metrics that decide the verdict, for each of the block's four runs, in chronological order. The
	// first and the last run use one binary. The two middle runs use the same commit with a different link order.
	Runs       []map[string]float64 `json:"runs"`
	Sequential *sequentialBlock     `json:"sequential,omitempty"` // nil unless the rule was sequential
}

// countedBlocks returns a comparison's complete blocks of runs, except for blocks that were repeated or discarded.
func countedBlocks(led *paired.Ledger, rule gate.Rule) (blocks []trialBlock) {
	tails := map[paired.Slot][]runTail{}
	runs := map[paired.Slot][]map[string]float64{}
	for _, r := range led.Stored() {
		omitted := func(m gate.Metric) bool { return r.Values[m.Name] == 0 }
		if r.Status != paired.OK || slices.ContainsFunc(rule.Metrics, omitted) {
			continue // the run belongs to a discarded attempt, or has omitted a settled metric
		}
		values := map[string]float64{}
		for _, m := range rule.Metrics {
			values[m.Name], _ = strconv.ParseFloat(strconv.FormatFloat(r.Values[m.Name], 'g', 5, 64), 64)
		}
		runs[r.Slot] = append(runs[r.Slot], values)
		tails[r.Slot] = append(tails[r.Slot], runTail{r.Responses, r.LongestMS, r.Lagged})
	}
	for _, line := range led.Lines {
		c := line.Closed
		accepted := c != nil && len(c.Redo) == 0 && c.Discarded == ""
		if accepted && len(runs[c.Slot]) == benchmark.RunsPerBlock {
			blocks = append(blocks,
				trialBlock{Schema: blocksSchema, Lane: led.Header.Lane, Fingerprint: led.Header.Fingerprint,
					Steal: c.Signals.Steal, Foreign: c.Signals.Foreign, Runs: runs[c.Slot]})
			if rule.Sequential != nil {
				blocks[len(blocks)-1].Sequential = &sequentialBlock{Number: c.Number, Order: c.Order,
					Seconds: c.Signals.Seconds, Tails: tails[c.Slot]}
			}
		}
	}
	return blocks
}

// keepBlocks copies the measurements of an A/A trial from the trial's result directory to the end of blocksFile.
func keepBlocks(root string, opt *lab.Options, v *conclusion.Verdict) error {
	raw, err := os.ReadFile(filepath.Join(opt.Results, v.Result, "ledger.jsonl"))
	var led *paired.Ledger
	if err == nil {
		led, err = paired.ReadLedger(raw)
	}
	if err == nil {
		for _, b := range countedBlocks(led, v.Decision.Rule) {
			if b.Sequential != nil {
				b.Sequential.Work = workText(v.Work)
			}
			err = errors.Join(err, record.AppendLine(filepath.Join(root, blocksFile), b))
		}
	}
	if err != nil {
		return fmt.Errorf("%w: could not save the measurements of result %s: %w", ErrTrials, v.Result, err)
	}
	return nil
}

// readBlocks reads the recorded A/A blocks of runs for a benchmark. The argument taken selects noisy blocks: it is the
// minimum share of CPU time lost to the hypervisor and to other processes. Error: ErrTrials.
func readBlocks(root, check string, taken float64) ([]trialBlock, error) {
	all, err := record.ReadLines(filepath.Join(root, blocksFile), func(b *trialBlock) error {
		return record.WantSchema(b.Schema, blocksSchema)
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrTrials, err)
	}
	return slices.DeleteFunc(all, func(b trialBlock) bool { return b.Lane != check || b.Steal+b.Foreign < taken }), nil
}

// resample judges a simulated comparison. It draws recorded A/A blocks without replacement, and assigns the runs of
// each block to base and head in random order. The map worse holds the relative size of the simulated regression for
// each metric. Without a simulated regression, any FAIL is a false alarm. resample returns ErrTrials if there are too
// few blocks.
func resample(blocks []trialBlock, rule gate.Rule, worse map[string]float64, seed uint64) (*gate.Decision, error) {
	need := rule.Slots(rule.Looks[len(rule.Looks)-1])
	if len(blocks) < need+rule.Confirm {
		return nil, fmt.Errorf("%w: only %d matching blocks are recorded, but resampling requires at least %d; "+
			"run `dyno trials --count 1` to record more",
			ErrTrials, len(blocks), need+rule.Confirm)
	}
	random := rand.New(rand.NewPCG(seed, 0))
	order := random.Perm(len(blocks))
	times := factors(rule, worse)
	e := &gate.Evidence{Base: "base", Head: "head", Seed: random.Uint64(), ConfirmSeed: random.Uint64()}
	for n := range need {
		s := rule.Slot(e.Seed, n, 0)
		e.Blocks = append(e.Blocks, blocks[order[n]].relabelled(n, s, times))
	}
	for n := range rule.Confirm {
		s := gate.Slot{Order: gate.RandomOrder(e.ConfirmSeed, n, 0)}
		e.Confirm = append(e.Confirm, blocks[order[need+n]].relabelled(need+n, s, times))
		e.Confirm[n].Number = n
	}
	d, err := gate.Judge(rule, e)
	if errors.Is(err, gate.ErrEvidence) {
		err = fmt.Errorf("%w: %w", ErrTrials, err)
	}
	return d, err
}

// factors returns the factor by which each metric of the head commit is multiplied.
func factors(rule gate.Rule, worse map[string]float64) map[string]float64 {
	times := map[string]float64{}
	for _, m := range rule.Metrics {
		times[m.Name] = 1 + worse[m.Name]
		if m.Higher {
			times[m.Name] = 1 / times[m.Name]
		}
	}
	return times
}

// ResampleTrials simulates count comparisons from a benchmark's recorded A/A measurements, and prints how often each
// verdict occurred. It first simulates identical binaries. It then simulates a regression of each metric, with the
// relative size given by the argument worse. Each comparison takes about 50 ms. The argument taken is passed to
// readBlocks. Brokers are simulated in the form, default or long, of their latest trial. Error: ErrTrials.
func ResampleTrials(ctx context.Context, w io.Writer, root string, micro bool, taken, worse float64, count int) error {
	rule, check, err := compare.Comparison{Request: compare.Request{Base: "base", Micro: micro}}.Rule()
	if err != nil {
		return err
	}
	blocks, err := readBlocks(root, check, taken)
	if err != nil {
		return err
	}
	if len(blocks) > 0 && blocks[len(blocks)-1].Sequential == nil {
		if rule, _, err = (compare.Comparison{Request: compare.Request{Base: "base", Micro: micro,
			Long: true}}).Rule(); err != nil {
			return err
		}
	}
	blocks = likeLatest(blocks)
	rule.Metrics = slices.DeleteFunc(rule.Metrics, func(m gate.Metric) bool {
		// Older recordings lack the newer metrics.
		return slices.ContainsFunc(blocks, func(b trialBlock) bool { return len(b.Runs) > 0 && b.Runs[0][m.Name] == 0 })
	})
	busy := ""
	if taken > 0 {
		busy = fmt.Sprintf(" in which other work took at least %.0f %% of the CPU time", 100*taken)
	}
	fmt.Fprintf(w, "%d comparisons each, drawn from %d recorded blocks of equivalent binaries%s\n", count, len(blocks),
		busy)
	if rule.Sequential != nil {
		return simulateSequential(ctx, w, blocks, rule, worse, count)
	}
	return simulate(ctx, w, rule, worse, count, func(worse map[string]float64, seed uint64) (*gate.Decision, error) {
		return resample(blocks, rule, worse, seed)
	})
}

// likeLatest keeps the blocks that have the form of the last block and, for the default comparison, its workload.
func likeLatest(blocks []trialBlock) []trialBlock {
	if len(blocks) == 0 {
		return nil
	}
	latest := blocks[len(blocks)-1].Sequential
	return slices.DeleteFunc(blocks, func(b trialBlock) bool {
		return (b.Sequential == nil) != (latest == nil) || latest != nil && b.Sequential.Work != latest.Work
	})
}

// simulate prints the verdicts of count simulated comparisons without a regression, and of count comparisons with a
// regression in each metric. The callback judges one comparison.
func simulate(ctx context.Context, w io.Writer, rule gate.Rule, worse float64, count int,
	judge func(worse map[string]float64, seed uint64) (*gate.Decision, error)) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(t, "worse\tby\tPASS\tFAIL\tINCONCLUSIVE\tchance of FAIL, 95 %%\tblocks, mean\n")
	for i, m := range append([]gate.Metric{{Name: "nothing"}}, rule.Metrics...) {
		by := worse
		verdicts := map[gate.Verdict]int{}
		sum := 0
		if i == 0 {
			by = 0
		}
		for seed := range uint64(count) {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			d, err := judge(map[string]float64{m.Name: by}, seed)
			if err != nil {
				return err
			}
			verdicts[d.Verdict]++
			sum += d.Look
		}
		low, high := stats.ClopperPearson(verdicts[gate.Fail], count, 0.95)
		fmt.Fprintf(t, "%s\t%.0f %%\t%d\t%d\t%d\t%.1f to %.1f %%\t%.1f\n", m.Name, 100*by, verdicts[gate.Pass],
			verdicts[gate.Fail],
			verdicts[gate.Inconclusive]+verdicts[gate.Unmeasurable], 100*low, 100*high,
			float64(sum)/float64(count))
	}
	return t.Flush()
}

// relabelled converts the recorded block b to a block of a simulated comparison. The run order in the slot assigns each
// run to the base or the head commit. Each value of the head commit is multiplied by its metric's entry in the map
// times.
func (b *trialBlock) relabelled(number int, s gate.Slot, times map[string]float64) gate.Block {
	out := gate.Block{Number: number, AA: s.AA, Order: s.Order}
	for i, values := range b.Runs {
		side := int64(s.Order[i] - 'A')
		run := gate.Run{Commit: "base", Program: fmt.Sprint("program ", 2*int64(number)+side), At: int64(i),
			Values: values}
		if side == 1 && !s.AA {
			run.Commit, run.Values = "head", map[string]float64{}
			for name, v := range values {
				run.Values[name] = v * times[name]
			}
		}
		out.Runs = append(out.Runs, run)
	}
	return out
}
