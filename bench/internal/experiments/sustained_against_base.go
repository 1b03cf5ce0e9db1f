package experiments

import (
	"context"
	"fmt"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
)

// This file adds the scenarios of the sustained experiment that compare dyno with an earlier dyno binary, called the
// base. Their targets are those for the base b6b370f.

// systemBase is the name of the base in configurations, and also of the set of these scenarios.
const systemBase = "base"

var sparseAgainstBase = everydayRow{name: "sparse-cpu", title: "200 records/s on 2,000 partitions", set: systemBase,
	load: scenario.Everyday.Paced, partitions: 2000, keyed: true, client: scenario.Client{Producers: 1}, rate: 200,
	consumers: 2}

// checkBase returns ErrUsage if the experiment cannot use the base that cfg names.
func checkBase(e *lab.Experiment, cfg lab.ExperimentConfig) error {
	switch {
	case cfg.BaseDyno == "":
		return nil
	case e.Config[conclusion.ConfigBaseDyno] == nil:
		return fmt.Errorf("%w: experiment %s does not take --base-dyno", process.ErrUsage, e.Name)
	case process.CheckDyno([]string{cfg.BaseDyno}) != nil:
		return fmt.Errorf("%w: --base-dyno %s is missing or not executable", process.ErrUsage, cfg.BaseDyno)
	}
	return nil
}

// againstBase adds the scenarios and their targets.
func (p *sustainedPlan) againstBase() {
	source := record.SourceOf(p.Cfg.BaseDyno)
	if source.Dirty {
		source.Hash += "+changes"
	}
	p.E.Config[conclusion.ConfigBaseDyno] = source.Hash
	row, fixtures := sparseAgainstBase, map[scenario.Setup]*lab.Fixture{}
	p.E.Config["title_"+row.name] = row.title
	p.addEveryday(row, "dyno", fixtures)
	p.addEveryday(row, systemBase, fixtures)
	p.AtMost(row.title+", brokers' CPU vs. the base", "broker_cores", row.name+"/dyno", row.name+"/base", 0.55)
	p.halfLoad()
}

// halfLoad adds the scenario that runs both binaries at half of the base's sustained rate, on the cluster of make
// bench.
func (p *sustainedPlan) halfLoad() {
	const row, title = "half-load", "half of the base's sustained rate"
	setup := eightPartitions(3)
	setup.BudgetBytes, setup.SegmentBytes = gib/2, 32*conclusion.Mib
	dyno := p.load(setup, time.Minute, usualClient)
	base := dyno
	base.Binary = p.Cfg.BaseDyno
	reference := p.add(row, "base-rate", base, 0, base.Saturate)
	reference.Set = systemBase
	reference.First = true
	reference.Repetitions = 1
	for i, s := range []scenario.Sustained{dyno, base} {
		c := p.add(row, []string{"dyno", systemBase}[i], s, 0, func(ctx context.Context, b *lab.CellEnv) error {
			return s.HalfLoad(ctx, b, row+"/base-rate")
		})
		c.Set, c.Repetitions = systemBase, p.Cfg.Once(3)
	}
	p.E.Config["title_"+row] = title
	p.AtMost(title+", p99 vs. the base", "response_p99", row+"/dyno", row+"/base", 0.5)
}
