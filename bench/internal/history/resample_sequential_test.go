//go:build linux

package history

import (
	"errors"
	"math"
	"testing"

	"dyno/bench/gate"
)

// In each recorded start, head was 30 % slower. Resampling must keep that effect whole, on either side, or it would
// report fewer false alarms than real comparisons have.
func TestResamplingKeepsUnluckyStarts(t *testing.T) {
	rule := gate.SequentialRule([]gate.Metric{{Name: "cost", Effect: 0.05, Bound: 0.1}}, 5, true)
	var blocks []trialBlock
	for n := range 10*rule.Sequential.PerStart + 5 {
		b := trialBlock{Sequential: &sequentialBlock{n, gate.RandomOrder(1, n, 0), 5, make([]runTail, 4), ""}}
		for _, side := range b.Sequential.Order {
			b.Runs = append(b.Runs, map[string]float64{"cost": 1 + 0.3*float64(side-'A')})
		}
		blocks = append(blocks, b)
	}
	if _, err := wholeStarts(blocks[1:], rule); !errors.Is(err, ErrTrials) {
		t.Errorf("nine whole starts gave %v, want ErrTrials", err)
	}
	starts, err := wholeStarts(blocks, rule)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[float64]bool{}
	for seed := range uint64(20) {
		d, err := resampleSequential(starts, rule, nil, seed)
		if err != nil {
			t.Fatal(err)
		}
		seen[math.Round(100*d.Findings[0].Change)] = true
	}
	if !seen[30] || !seen[-23] {
		t.Errorf("the estimates are %v, want both 30 %% and -23 %%", seen)
	}
}

func TestResamplingUsesTheLatestWorkload(t *testing.T) {
	old, latest := trialBlock{Sequential: &sequentialBlock{}}, trialBlock{Sequential: &sequentialBlock{Work: "new"}}
	got := likeLatest([]trialBlock{latest, {}, old, latest})
	if len(got) != 2 || got[1].Sequential != latest.Sequential {
		t.Errorf("kept %+v, want the two blocks of the latest workload", got)
	}
	if got = likeLatest([]trialBlock{old, {}}); len(got) != 1 || got[0].Sequential != nil {
		t.Errorf("kept %+v, want only the block of the long form", got)
	}
}
