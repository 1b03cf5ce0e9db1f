package experiments

import (
	"context"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
)

var againstFloor = definition{
	purpose: "three dyno brokers vs. the simplest program that syncs three copies",
	question: "How much more than the job itself does a record cost? The floor is a single thread for each node, " +
		"which forwards, writes and syncs the batches, and serves them from memory. The same client loads dyno and " +
		"the floor, and consumes the records meanwhile.",
	expectation: "At 500 single records/s, dyno needs at most twice the floor's CPU time and 1.5x its p50. It has " +
		"at most 3x the p99 at 50,000 records/s and at half of its own full rate, and at saturation 0.8x the rate. " +
		"The floor keeps no index, checks no batch and reclaims no space, so dyno cannot reach it.",
	build: buildFloor,
}

const (
	floorWALBudget  = 512 << 20 // as in `dyno bench`
	floorLightRate  = 500
	floorMediumRate = 50_000
	// floorHalfShare is the percentage of dyno's full rate that `dyno bench` calls its medium load.
	floorHalfShare = 50
	floorFullDyno  = "full/dyno"
)

func buildFloor(cfg lab.ExperimentConfig) lab.Experiment {
	p := scenario.NewPlan(cfg)
	p.E.Units = conclusion.SustainedUnits
	p.E.Columns = conclusion.ColumnsOf("throughput", "response_p50", "response_p99", "broker_cpu",
		conclusion.ValueSwitches, "client_cpu", "disk_bytes", "lost")
	budget := int64(floorWALBudget)
	if cfg.Quick {
		budget /= 8
	}
	storage := lab.NewStorage(budget, process.DefaultNodes, process.DefaultPartitions, process.DefaultNodes)
	p.E.DiskNeed = storage.DiskNeed()
	for _, load := range []struct {
		name  string
		rate  float64
		share int // instead of a rate, a percentage of dyno's full rate
	}{
		{name: "light", rate: floorLightRate}, {name: "medium", rate: floorMediumRate},
		{name: "half", share: floorHalfShare}, {name: "full"},
	} {
		shape := scenario.Shape{SizeBytes: conclusion.Kib, Partitions: process.DefaultPartitions, Rate: load.rate}
		spec := p.Spec(shape)
		spec.Live = true
		add := func(system string, measure func(context.Context, *lab.CellEnv) error) {
			params := scenario.Params(shape)
			params[conclusion.ParamSystem], params["verified"] = system, "live"
			c := p.Add(lab.Cell{Arm: load.name + "/" + system, Block: load.name, Repetitions: p.Headline(),
				Params: params, NeedsDyno: system == "dyno", Measure: measure})
			c.First = load.name == "full"
			if load.share > 0 {
				offerShareOf(c, floorFullDyno, load.share)
				c.Params["load"] = "share-of-dyno"
			}
		}
		add("dyno", func(ctx context.Context, b *lab.CellEnv) error {
			t := b.Trial(shape.Brokers(), spec)
			if err := t.PastBudget(storage, ""); err != nil {
				return err
			}
			return b.Run(ctx, t)
		})
		add("floor", func(ctx context.Context, b *lab.CellEnv) error {
			return b.Run(ctx, b.FloorTrial(shape.Brokers(), spec, budget))
		})
	}
	p.AtMost("broker CPU per record, light load", "broker_cpu", "light/dyno", "light/floor", 2)
	p.Usually("context switches per record, light load", conclusion.ValueSwitches, "light/dyno", 18)
	p.AtMost("p50, light load", "response_p50", "light/dyno", "light/floor", 1.5)
	p.AtMost("p99, medium load", "response_p99", "medium/dyno", "medium/floor", 3)
	p.AtMost("p99, half of dyno's full load", "response_p99", "half/dyno", "half/floor", 3)
	p.AtLeast("throughput, full load", "throughput", floorFullDyno, "full/floor", 0.8)
	return p.E
}
