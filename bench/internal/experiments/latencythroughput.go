package experiments

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/ratesearch"
	"dyno/bench/internal/ratesearch/maxrate"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
)

var latencyThroughput = definition{
	purpose: "latency of dyno and NATS JetStream at 10 to 110 % load, and the highest rate with a p99 of 50 ms",
	question: "How does response time grow with the rate, on three brokers that sync every record on a majority? " +
		"dyno and NATS JetStream with sync=always are each offered 10 to 110 % of their own maximum rate. Up to " +
		"which rate does dyno's p99 stay within 50 ms?",
	expectation: "Group commit keeps the response time nearly flat: at any rate, a record waits for the sync in " +
		"progress and then for its own sync. So dyno's p99 at half of its maximum is at most 10 ms. The curve bends " +
		"between 80 and 100 %, when the two cores are saturated. Above that, the backlog grows and the p99 " +
		"approaches the length of the window. The highest rate with a p99 of 50 ms is more than half of the " +
		"maximum. The curve of NATS bends at the same percentage but at a lower rate, because each stream syncs " +
		"separately.",
	build: buildLatency,
}

const (
	latencyP99 = 10 * time.Millisecond
	// kneeP99 is the p99 latency limit (SLO) in the search for the highest rate. On a shared machine, the fsyncs of
	// three nodes can cause a p99 of 10 ms even at a few hundred records/s. A search with an SLO of 10 ms would
	// therefore measure only the disk.
	kneeP99    = 50 * time.Millisecond
	kneeWidth  = 0.05
	kneeBad    = 0.1
	kneeLong   = 12 * time.Second
	kneeTrials = 120 // maximum trials in a rate search; each takes about 6 s
	kneeQuick  = 1   // trials in a quick run, which only checks that the search works
)

var (
	sweepShares      = []int{10, 20, 30, 40, 50, 60, 70, 80, 90, 100, 110} // percent of the maximum rate
	sweepSharesQuick = []int{30, 110}
	kneeSLO          = []ratesearch.Bound{{Quantile: "p99", AtMost: kneeP99}}
)

func buildLatency(cfg lab.ExperimentConfig) lab.Experiment {
	p := scenario.NewPlan(cfg)
	p.E.Units = slices.Concat(conclusion.LoadUnits,
		conclusion.UnitsOf(conclusion.ValueRateLow, conclusion.ValueRateHigh, conclusion.ValueTrials))
	p.E.Columns = conclusion.ColumnsOf("offered", "throughput:achieved/s", "response_p50", "response_p99",
		"response_p999", conclusion.ValueRateLow,
		conclusion.ValueRateHigh, conclusion.ValueTrials, "fsyncs", "broker_cpu", "client_cpu", "lost")
	shares := sweepShares
	if cfg.Quick {
		shares = sweepSharesQuick
	}
	p.E.Config["shares_percent"] = fmt.Sprint(shares)
	p.E.Config["maximum_is"] = "the median throughput of the system's probe configuration, which runs first"
	p.E.Config["slo"] = ratesearch.SloText(kneeSLO)
	p.E.Config["slo_width"] = kneeWidth
	p.E.Config["slo_bad"] = kneeBad
	s := scenario.Shape{SizeBytes: conclusion.Kib, Partitions: process.DefaultPartitions}
	p.Dyno(probeName("dyno"), "probe", s, cfg.Plain(), nil).First = true
	p.Nats(probeName("nats"), "probe", scenario.NatsAlways, s, cfg.Plain()).First = true
	for _, share := range shares {
		block, reps := "sweep-"+strconv.Itoa(share), cfg.Plain()
		if share == 50 {
			reps = p.Headline()
		}
		offerShare(p.Dyno(shareName("dyno", share), block, s, reps, nil), "dyno", share)
		offerShare(p.Nats(shareName("nats", share), block, scenario.NatsAlways, s, reps), "nats", share)
	}
	planKnee(p, s)
	if !cfg.Quick {
		p.Usually("p99 of dyno at half of its maximum", "response_p99", shareName("dyno", 50), float64(latencyP99))
	}
	p.E.Answer = latencyAnswer
	return p.E
}

func probeName(system string) string            { return system + "/probe" }
func shareName(system string, share int) string { return fmt.Sprintf("%s/%d", system, share) }

// offerShare sets a configuration's rate to a percentage of the maximum throughput that was measured for its system.
func offerShare(c *lab.Cell, system string, share int) {
	offerShareOf(c, probeName(system), share)
	c.Params[conclusion.ParamShare], c.Params["load"] = strconv.Itoa(share), "share-of-maximum"
}

// offerShareOf sets a configuration's rate to a percentage of the throughput of the configuration named reference.
// Overload is an expected outcome for such a configuration, so overload does not invalidate the measurement.
func offerShareOf(c *lab.Cell, reference string, share int) {
	measure := c.Measure
	c.Measure = func(ctx context.Context, b *lab.CellEnv) error {
		most, ok := b.Earlier(reference, "throughput")
		if !ok {
			b.Rep.Status = record.Invalid
			b.Rep.Problem = "no repetition of " + reference + " was valid, so its maximum is not known"
			return nil
		}
		b.Overload, b.Offer = true, math.Round(most*float64(share)/100)
		return measure(ctx, b)
	}
}

// planKnee adds the search for the highest rate that meets the SLO. Each repetition is one complete search.
func planKnee(p *scenario.Plan, s scenario.Shape) {
	spec := p.Spec(s)
	spec.Warmup, spec.Window = min(p.Warmup, scenario.SlowWarmup), lab.WindowMin
	c := p.Add(lab.Cell{Arm: "knee/dyno", Block: "knee", Repetitions: p.Cfg.Once(1), Params: scenario.Params(s),
		NeedsDyno: true,
		Measure: func(ctx context.Context, b *lab.CellEnv) error {
			return searchKnee(ctx, b, s.Brokers(), spec, p.Cfg.Quick)
		}})
	c.Params["load"] = "search"
}

// searchKnee searches for the highest rate that meets the latency SLO, using fresh brokers.
func searchKnee(ctx context.Context, b *lab.CellEnv, nodes int, spec lab.LoadSpec, quick bool) error {
	cfg := maxrate.Config{Width: kneeWidth, Bad: kneeBad, Seed: b.Seed, TrialsMax: kneeTrials}
	if most, ok := b.Earlier(probeName("dyno"), "throughput"); ok {
		cfg.Start = max(most/2, 10)
	}
	if quick {
		cfg.TrialsMax = kneeQuick
	}
	plan, err := maxrate.New(cfg)
	if err != nil {
		return err
	}
	spec.Seed = b.Seed
	s := &ratesearch.Trials{Plan: plan, Slo: kneeSLO, Spec: spec, Long: kneeLong, Load: ratesearch.Embedded(b, nodes)}
	for t, more := plan.Next(); more; t, more = plan.Next() {
		made, err := s.Try(ctx, t)
		if err != nil {
			return err
		}
		s.Take(made)
		if made.Rep.Status == record.Failed {
			break
		}
	}
	a, v := plan.Answer(), s.Verdict()
	b.Rep.Values = map[string]float64{conclusion.ValueTrials: float64(a.Trials), conclusion.ValueRateLow: a.Low,
		conclusion.ValueRateHigh: a.High}
	if v.Result != record.OK {
		b.Rep.Status, b.Rep.Problem = v.Result, v.Text
	}
	return nil
}

// latencyAnswer summarizes each system's latency curve and the result of the rate search.
func latencyAnswer(run *record.Run) (string, []record.Factor) {
	var words []string
	for _, system := range []string{"dyno", "nats"} {
		most := conclusion.Median(run, probeName(system), "throughput")
		var curve []string
		for _, share := range sweepShares {
			if p99 := conclusion.Median(run, shareName(system, share), "response_p99"); p99 > 0 {
				curve = append(curve, fmt.Sprintf("%d %% %.1f", share, p99/1e6))
			}
		}
		if len(curve) > 0 {
			words = append(words, fmt.Sprintf("%s reaches at most %.0f records/s; p99 in ms at %s", system, most,
				strings.Join(curve, ", ")))
		}
	}
	if low := conclusion.Median(run, "knee/dyno", conclusion.ValueRateLow); low > 0 {
		words = append(words, fmt.Sprintf("dyno meets %s at %.0f records/s but not at %.0f",
			ratesearch.SloText(kneeSLO), low, conclusion.Median(run, "knee/dyno", conclusion.ValueRateHigh)))
	}
	return conclusion.Join(words...), nil
}
