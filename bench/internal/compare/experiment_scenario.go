package compare

import (
	"fmt"

	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
)

// prepareScenario makes the scenario of the request the benchmark of the comparison. The experiment may change the
// options, for example by setting its default disk. Error: ErrUsage.
func (c *Comparison) prepareScenario(opt *lab.Options) error {
	if c.FindScenario == nil {
		return fmt.Errorf("%w: only dyno compare and dyno bisect take the scenario of an experiment", process.ErrUsage)
	}
	e, err := c.FindScenario(c.Scenario, c.Window, opt)
	if err != nil {
		return err
	}
	if conflict := c.scenarioConflict(); conflict != "" {
		return fmt.Errorf("%w: --experiment defines the load and the settings of dyno's brokers, and takes no "+
			"profiles, so it cannot be combined with %s", process.ErrUsage, conflict)
	}
	figure, err := benchmark.FigureOf(e, c.Metric)
	if err != nil {
		return err
	}
	c.experiment = e
	if c.Attribute == "" || c.Attribute == AttributeFail {
		c.Attribute = AttributeNever
	}
	c.Benchmark = func(l *lab.Lab) benchmark.Benchmark {
		return &benchmark.Scenario{Lab: l, Experiment: e, Figure: figure}
	}
	return nil
}

// scenarioConflict names an option of the request that does not apply to a scenario, or returns "".
func (c *Comparison) scenarioConflict() string {
	for _, option := range []struct {
		name  string
		given bool
	}{
		{"clusters or images", c.Clusters != nil},
		{"the project of another broker", c.Project != ""},
		{"--workload", c.Workload != ""},
		{"--rate", c.Rate != ""},
		{"--micro", c.Micro},
		{"--long", c.Long},
		{"--config", c.Config != ""},
		{"--warmup", c.Warmup != 0},
		{"--attribute", c.Attribute == AttributeAlways},
	} {
		if option.given {
			return option.name
		}
	}
	return ""
}

// scenarioRule returns the rule of the long form with as few blocks as one metric allows. A scenario is often examined
// because its figure is noisy, so an undecided comparison always gets its second analysis.
func (c *Comparison) scenarioRule() gate.Rule {
	r := gate.Default()
	r.Metrics = c.Benchmark(nil).Metrics()
	r.Nulls = c.Nulls
	r.ByNoise = false
	r.Looks = []int{benchmark.ScenarioBlocks, 2 * benchmark.ScenarioBlocks}
	r.Confirm = benchmark.ScenarioConfirm
	if len(c.Looks) > 0 { // Noise that needs many blocks also needs a longer retest.
		r.Confirm = max(r.Confirm, c.Looks[len(c.Looks)-1]/3)
	}
	return r
}
