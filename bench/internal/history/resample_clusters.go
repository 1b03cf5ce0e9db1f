//go:build linux

package history

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"dyno/bench/gate"
	"dyno/bench/internal/compare"
	"dyno/bench/paired"
)

// recordedBlocksMin is the number of blocks that a result needs to represent the noise of a comparison.
const recordedBlocksMin = 10

// ResampleResult is like ResampleTrials, but draws the blocks from a recorded comparison of a cluster with itself. Any
// real difference between the recorded sides counts as noise. The simulated comparisons measure the given number of
// blocks, or as many as the noise requires if that number is 0. Error: ErrTrials.
func ResampleResult(ctx context.Context, w io.Writer, dir string, blocks int, worse float64, count int) error {
	raw, err := os.ReadFile(filepath.Join(dir, "ledger.jsonl"))
	var led *paired.Ledger
	if err == nil {
		led, err = paired.ReadLedger(raw)
	}
	var config struct{ Rule gate.Rule }
	if err == nil {
		err = json.Unmarshal(led.Header.Config, &config)
	}
	if err == nil && !config.Rule.Control {
		err = errors.New("it compares commits")
	}
	if err != nil {
		return fmt.Errorf("%w: %s is not a recorded comparison of clusters: %w", ErrTrials, dir, err)
	}
	recorded := countedBlocks(led, config.Rule)
	if len(recorded) < recordedBlocksMin {
		return fmt.Errorf("%w: %s has %d valid blocks, but resampling requires at least %d", ErrTrials, dir,
			len(recorded), recordedBlocksMin)
	}
	if config.Rule.Sequential != nil && blocks == 0 {
		if err := config.Rule.Reachable(); err != nil {
			return fmt.Errorf("%w: %w", ErrTrials, err)
		}
		fmt.Fprintf(w, "%d comparisons each, drawn from %d recorded blocks\n", count, len(recorded))
		return simulateSequential(ctx, w, recorded, config.Rule, worse, count)
	}
	var looks []int
	if blocks != 0 {
		looks = []int{blocks}
	}
	for i, m := range config.Rule.Metrics { // an older result does not mark its percentiles
		for _, p := range []int{50, 99} {
			if strings.Contains(m.Name, fmt.Sprint("_p", p, "_")) {
				config.Rule.Metrics[i].Percentile = p
			}
		}
	}
	rule := compare.LoadRule(config.Rule.Metrics, looks, true)
	if err := rule.Reachable(); err != nil {
		return fmt.Errorf("%w: %w", ErrTrials, err)
	}
	fmt.Fprintf(w, "%d comparisons each, drawn with replacement from %d recorded blocks\n", count, len(recorded))
	return simulate(ctx, w, rule, worse, count, func(worse map[string]float64, seed uint64) (*gate.Decision, error) {
		return resample(withReplacement(recorded, rule, seed), rule, worse, seed)
	})
}

// withReplacement draws as many blocks as the rule can need.
func withReplacement(recorded []trialBlock, rule gate.Rule, seed uint64) []trialBlock {
	random := rand.New(rand.NewPCG(seed, 1))
	drawn := make([]trialBlock, rule.Slots(rule.Looks[len(rule.Looks)-1])+rule.Confirm)
	for n := range drawn {
		for _, run := range recorded[random.IntN(len(recorded))].Runs {
			drawn[n].Runs = append(drawn[n].Runs, madeUnique(run, n))
		}
	}
	return drawn
}

// madeUnique scales the values of a run by a factor that is unique to a block, because package gate rejects a block
// that repeats an earlier block. The factor cancels out in the block's ratio.
func madeUnique(run map[string]float64, block int) map[string]float64 {
	scaled := map[string]float64{}
	for name, v := range run {
		scaled[name] = v * (1 + float64(block)*1e-9)
	}
	return scaled
}
