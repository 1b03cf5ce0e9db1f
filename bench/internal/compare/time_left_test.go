package compare

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
)

// pace holds the durations of the parts of a simulated comparison.
type pace struct{ link, start, block time.Duration }

// forecast holds the ends that were reported after a number of blocks.
type forecast struct {
	blocks           int
	earliest, latest time.Time
}

// playComparison feeds the gate with blocks whose log ratios have the given noise and shift, until it has a verdict.
func playComparison(t *testing.T, rule gate.Rule, p pace, noise, shift float64) (*gate.Decision, []forecast) {
	e := &gate.Evidence{Base: "base", Head: "head", Seed: 1, ConfirmSeed: 2}
	var forecasts []forecast
	judge := withTimeLeft(gate.Judge, func(least, most time.Duration) {
		if most > 0 {
			now := time.Now()
			forecasts = append(forecasts, forecast{len(e.Blocks) + len(e.Confirm), now.Add(least), now.Add(most)})
		}
	})
	random := rand.New(rand.NewPCG(1, 2))
	for {
		d, err := judge(rule, e)
		if err != nil {
			t.Fatal(err)
		}
		if d.Verdict != gate.Continue {
			return d, forecasts
		}
		stage, seed := &e.Blocks, e.Seed
		if d.Need.Confirm > 0 {
			stage, seed = &e.Confirm, e.ConfirmSeed
		}
		n := len(*stage)
		b := gate.Block{Number: n, Order: gate.RandomOrder(seed, n, 0), Seconds: p.block.Seconds()}
		if rule.Start(n) == n {
			time.Sleep(p.link)
			b.Seconds += p.start.Seconds()
		}
		time.Sleep(durationOf(b.Seconds))
		for i, side := range b.Order {
			run := gate.Run{Commit: e.Base, At: int64(i), Program: fmt.Sprint(seed, side, rule.Start(n))}
			cost := math.Exp(noise * random.NormFloat64())
			if side == 'B' {
				run.Commit = e.Head
				cost *= math.Exp(shift)
			}
			run.Values = map[string]float64{rule.Metrics[0].Name: cost}
			b.Runs = append(b.Runs, run)
		}
		*stage = append(*stage, b)
	}
}

// Every forecast contains the real end. If the comparison takes as long as the rule allows, the latest end is also
// close to the real end, as soon as both kinds of block have been timed.
func TestTimeLeftHolds(t *testing.T) {
	fast := pace{link: 20 * time.Second, start: 15 * time.Second, block: 7 * time.Second}
	slowDisk := pace{link: 5 * time.Second, start: 40 * time.Second, block: 25 * time.Second}
	for name, c := range map[string]struct {
		request      Request
		pace         pace
		noise, shift float64
		want         gate.Verdict
		longest      bool
	}{
		"an early PASS":         {Request{}, fast, 0.001, 0, gate.Pass, false},
		"an early FAIL":         {Request{}, slowDisk, 0.001, 1, gate.Fail, false},
		"ended by time":         {Request{}, fast, 1, 0, gate.Inconclusive, true},
		"ended by patience":     {Request{}, slowDisk, 1, 0, gate.Inconclusive, true},
		"a noisy long form":     {Request{Long: true}, slowDisk, 1, 0, gate.Inconclusive, false},
		"with its confirmation": {Request{Looks: []int{12}}, slowDisk, 0.001, 1, gate.Fail, true},
	} {
		t.Run(name, func(t *testing.T) {
			c.request.Base, c.request.Metric = "base", benchmark.ValueConsumeCPU
			rule, _, err := Comparison{Request: c.request}.Rule()
			if err != nil {
				t.Fatal(err)
			}
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				d, forecasts := playComparison(t, rule, c.pace, c.noise, c.shift)
				end := time.Now()
				if d.Verdict != c.want || len(forecasts) < 10 || forecasts[0].blocks != 1 {
					t.Fatalf("got %s after the forecasts %v, want %s and a forecast after each block", d.Verdict,
						forecasts, c.want)
				}
				for _, f := range forecasts {
					loose := c.longest && f.blocks > 1 && f.latest.Sub(end) > end.Sub(began)/5
					if f.earliest.After(end) || f.latest.Before(end) || loose {
						t.Errorf("after %d blocks, the end was expected between %v and %v, but came at %v", f.blocks,
							f.earliest.Sub(began), f.latest.Sub(began), end.Sub(began))
					}
				}
			})
		})
	}
}
