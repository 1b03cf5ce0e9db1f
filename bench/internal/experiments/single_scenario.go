package experiments

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
)

// FindScenario returns an experiment that is reduced to the one configuration of dyno that s selects. The duration is
// ExperimentConfig.Duration. FindScenario adapts the options as Run does, for example by setting the default disk.
// Error: ErrUsage.
func FindScenario(s lab.Scenario, duration time.Duration, opt *lab.Options) (*lab.Experiment, error) {
	if s.Experiment == "" {
		return nil, fmt.Errorf("%w: --only %s names a scenario: add --experiment NAME", process.ErrUsage, s.Only)
	}
	if err := checkName(s.Experiment); err != nil {
		return nil, err
	}
	cfg := lab.ExperimentConfig{Duration: duration, Seed: 1}
	if s.Only != "" {
		cfg.Only = strings.Split(s.Only, ",")
	}
	e := Plan(s.Experiment, cfg)
	if err := e.Select(cfg); err != nil {
		return nil, err
	}
	e.Cells = slices.DeleteFunc(e.Cells, func(c lab.Cell) bool { return !c.NeedsDyno || c.NeedsPeers })
	if err := requireOneCell(&e, s); err != nil {
		return nil, err
	}
	if prepare := experiments[s.Experiment].prepare; prepare != nil {
		cfg.Only = []string{e.Cells[0].Arm}
		if err := prepare(&e, opt, cfg); err != nil {
			return nil, err
		}
	}
	e.DiskNeed = max(e.DiskNeed, e.Cells[0].DiskNeed)
	return &e, nil
}

// requireOneCell returns ErrUsage, with the names to choose from, unless the experiment has exactly one configuration.
func requireOneCell(e *lab.Experiment, s lab.Scenario) error {
	selection := "--experiment " + s.Experiment
	if s.Only != "" {
		selection += " --only " + s.Only
	}
	var names []string
	for _, c := range e.Cells {
		names = append(names, c.Arm)
	}
	switch len(names) {
	case 1:
		return nil
	case 0:
		return fmt.Errorf("%w: %s starts no broker of dyno, so it cannot compare two commits", process.ErrUsage,
			selection)
	}
	return fmt.Errorf("%w: %s has %d configurations of dyno, but a comparison takes one: give --only one of %s",
		process.ErrUsage, selection, len(names), strings.Join(names, ", "))
}
