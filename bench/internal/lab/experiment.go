package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/process"
	"dyno/bench/record"
)

// Experiment defines a benchmark that tests a hypothesis. It lists the configurations to measure, their performance
// targets, and the expected outcome.
type Experiment struct {
	Name        string
	Question    string
	Expectation string
	Units       []record.Unit
	Cells       []Cell
	Targets     []conclusion.Goal
	Columns     []conclusion.Column // columns of the printed table
	DiskNeed    int64               // peak disk usage in bytes
	Peers       []string            // external systems that dyno-peers must find installed on this machine
	Config      map[string]any
	// Anew disables resuming: an interrupted run keeps nothing, and the next run starts from the beginning.
	Anew bool
	// Fresh is the maximum age at which an interrupted run is still resumed. If Fresh is 0, there is no limit.
	Fresh time.Duration
	// Derive, if set, computes values that depend on two configurations and adds them to the repetitions. It is called
	// after the run is complete and before the performance targets are evaluated.
	Derive func(run *record.Run)
	// Answer, if set, summarizes an evaluated run. It returns the conclusion as text, and the measured ratios behind
	// it. Semicolons separate the statements of the text, and the terminal shows one statement per line.
	Answer func(run *record.Run) (string, []record.Factor)
	// Long marks an experiment whose configurations each run once, for minutes. Its performance targets are evaluated
	// on that single measurement (long_run_targets.go). Only such an experiment accepts ExperimentConfig.Duration and
	// can include configurations from earlier results (reuse_results.go).
	Long bool
	// Alternatives maps the name of a performance target to an alternative goal. The target counts as met if its
	// alternative is met. Only an experiment with Long set has alternatives.
	Alternatives map[string]conclusion.Goal
	// LeftOut says which configurations this machine cannot run, and why. LeaveOut adds to it.
	LeftOut []string

	reusedSource record.Commit // commit of the last result that supplied copied dyno measurements
}

// Cell is one configuration of an experiment. A cell is measured either by running a fixed amount of work, with one
// process per job, or by calling its Measure function.
type Cell struct {
	Arm         string // name of the configuration, in the form "family/name"
	Block       string // configurations with the same Block run consecutively
	Params      map[string]string
	Repetitions int
	// RecordsPerSyncMax, if set, is the highest number of records per sync at which a measurement is valid. Above this
	// limit, the configuration does less work than the configuration that it is compared with.
	RecordsPerSyncMax float64
	Jobs              func(dir string, seed uint64) []Task
	// Measure, if set, measures the configuration once. It is used instead of the Jobs field.
	Measure func(ctx context.Context, b *CellEnv) error
	// Fixture, if set, is shared with the other configurations that have the same pointer.
	Fixture *Fixture
	// Set, if not empty, is a further name under which ExperimentConfig.Only selects the configuration.
	Set string
	// First makes this configuration run before the other configurations, which depend on its results.
	First bool
	// NeedsDyno and NeedsPeers declare which executables Measure starts.
	NeedsDyno, NeedsPeers bool
	// DiskNeed is this configuration's peak disk usage in bytes, if it exceeds the experiment's DiskNeed.
	DiskNeed int64

	reused bool // the repetitions are copied from an earlier result
}

// named reports whether the list contains the configuration's full name, its Set or its family, which is the part
// before the slash.
func (c *Cell) named(list []string) bool {
	setNamed := c.Set != "" && slices.Contains(list, c.Set)
	return setNamed || slices.Contains(list, c.family()) || slices.Contains(list, c.Arm)
}

func (c *Cell) family() string {
	family, _, _ := strings.Cut(c.Arm, "/")
	return family
}

// Task is the work that one process performs when a configuration (a Cell) is measured.
type Task struct {
	Peers bool // run by bin/dyno-peers instead of dyno
	Work  string
	Spec  any
}

// ExperimentConfig holds the options for running an experiment.
type ExperimentConfig struct {
	Quick       bool     // tiny sizes and few repetitions, as a smoke test
	Only        []string // families or full names of configurations; empty means all
	Repetitions int      // repetitions of configurations with a performance target; 0 means the default
	Peers       string   // path of dyno-peers; required if a configuration uses another system
	Dyno        []string // dyno binary and leading arguments; required if a configuration starts a cluster
	Seed        uint64   // seed for the run order and the payloads; default 1

	// BaseDyno is an earlier dyno binary. If it is set, the sustained experiment has further scenarios that compare
	// with it.
	BaseDyno string
	// Duration overrides the length of each load in an experiment that has Long set. If it is 0, the experiment's own
	// lengths apply.
	Duration time.Duration
	// With lists directories of earlier results, for an experiment that has Long set. The measurements in those results
	// are copied into the new result. Only the configurations listed in the field Only are measured.
	With []string
}

// RepetitionsMax is the maximum number of repetitions of one configuration.
const RepetitionsMax = 100

// Headline returns the number of repetitions for a configuration that has a performance target. It returns
// c.Repetitions if that is set. Otherwise it returns 2 in a quick run, and the given default in a full run.
func (c *ExperimentConfig) Headline(usual int) int {
	switch {
	case c.Repetitions > 0:
		return c.Repetitions
	case c.Quick:
		return 2
	}
	return usual
}

// Once returns a repetition count like the Headline method, but returns 1 in a quick run. It is for configurations that
// take seconds or longer.
func (c *ExperimentConfig) Once(usual int) int {
	if c.Quick && c.Repetitions == 0 {
		return 1
	}
	return c.Headline(usual)
}

func (c *ExperimentConfig) Plain() int {
	if c.Quick {
		return 1
	}
	return conclusion.PlainReps
}

// families returns the configurations' name prefixes (the part before the slash) and sets, which Restrict accepts.
func (e *Experiment) families() (names []string) {
	for _, c := range e.Cells {
		for _, name := range []string{c.Set, c.family()} {
			if name != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// Restrict keeps only the named configurations, or families of them. It drops each performance target that refers to a
// removed configuration, or replaces the target by its alternative.
func (e *Experiment) Restrict(only []string) error {
	if len(only) == 0 {
		return nil
	}
	for _, name := range only {
		if !slices.ContainsFunc(e.Cells, func(c Cell) bool { return c.named([]string{name}) }) {
			return fmt.Errorf("%w: --only %s: experiment %s has no such configuration; choose from %s",
				process.ErrUsage, name, e.Name, strings.Join(e.families(), ", "))
		}
	}
	e.remove(func(c Cell) bool { return !c.named(only) })
	e.Config["only"] = strings.Join(only, ",")
	return nil
}

// LeaveOut removes the configurations that this machine cannot run, and notes the reason. It keeps those that cfg
// copies from an earlier result. It returns ErrUsage if a name in cfg.Only then selects no configuration.
func (e *Experiment) LeaveOut(cfg ExperimentConfig, why error, impossible func(Cell) bool) error {
	var names []string
	unwanted := func(c Cell) bool { return !c.named(cfg.Only) && len(cfg.Only)+len(cfg.With) > 0 }
	for _, name := range cfg.Only {
		named := slices.DeleteFunc(slices.Clone(e.Cells), func(c Cell) bool { return !c.named([]string{name}) })
		if len(named) > 0 && len(slices.DeleteFunc(named, impossible)) == 0 {
			return fmt.Errorf("%w: --only %s: %w", process.ErrUsage, name, why)
		}
	}
	e.remove(func(c Cell) bool {
		if unwanted(c) || !impossible(c) {
			return false
		}
		names = append(names, c.Arm)
		return true
	})
	if len(names) > 0 {
		e.LeftOut = append(e.LeftOut, fmt.Sprintf("left out %s: %v", strings.Join(names, ", "), why))
	}
	return nil
}

// remove removes configurations, and drops or replaces their performance targets.
func (e *Experiment) remove(unwanted func(Cell) bool) {
	e.Cells = slices.DeleteFunc(e.Cells, unwanted)
	gone := func(name string) bool {
		return !slices.ContainsFunc(e.Cells, func(c Cell) bool { return c.Arm == name })
	}
	unmeasured := func(g conclusion.Goal) bool { return gone(g.Arm) || !g.Bound() && gone(g.Against) }
	for i, g := range e.Targets {
		if alternative, ok := e.Alternatives[g.Name]; ok && unmeasured(g) {
			alternative.Name = g.Arm + ", " + alternative.Name
			e.Targets[i] = alternative
		}
	}
	e.Targets = slices.DeleteFunc(e.Targets, unmeasured)
}

// needsPeers reports whether any configuration is run by dyno-peers.
func (e *Experiment) needsPeers() bool {
	return slices.ContainsFunc(e.Cells, func(c Cell) bool {
		return c.NeedsPeers || c.Jobs != nil && slices.ContainsFunc(c.Jobs("", 0), func(t Task) bool { return t.Peers })
	})
}

// NeedsDyno reports whether any configuration starts a dyno process.
func (e *Experiment) NeedsDyno() bool {
	return slices.ContainsFunc(e.Cells, func(c Cell) bool { return c.NeedsDyno })
}

// Mixed checks whether an experiment would measure two different binaries, because the --dyno flag names a binary other
// than the running executable. Some families of configurations ignore the flag and measure the running executable.
// Mixed returns a warning that lists these families, or "" if there are none. It returns ErrUsage if no configuration
// would start the named binary.
func (e *Experiment) Mixed(dyno, child []string) (string, error) {
	if len(dyno) == 0 || len(child) == 0 || samePath(dyno[0], child[0]) {
		return "", nil
	}
	if !e.NeedsDyno() {
		return "", fmt.Errorf(
			"%w: --dyno has no effect, because this experiment starts no dyno process: omit the flag and "+
				"run `experiment` with that binary instead", process.ErrUsage)
	}
	var own []string
	for _, c := range e.Cells {
		measuresOwnBinary := !c.NeedsDyno && !c.NeedsPeers && !c.reused
		if measuresOwnBinary && !slices.Contains(own, c.family()) {
			own = append(own, c.family())
		}
	}
	if len(own) == 0 {
		return "", nil
	}
	return fmt.Sprintf("the configurations %s measured the dyno that ran the experiment, not the binary given with "+
		"--dyno", strings.Join(own, ", ")), nil
}

// samePath reports whether two paths refer to the same file. If either does not exist, it compares the strings.
func samePath(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	if errA != nil || errB != nil {
		return a == b
	}
	return os.SameFile(x, y)
}

// FindPeers queries dyno-peers for the versions of the other systems, and stores them in the result's configuration.
func (e *Experiment) FindPeers(ctx context.Context, path string) error {
	if !e.needsPeers() {
		return nil
	}
	const way = "run `make build-peers` in a checkout of dyno (the first build downloads modules) and copy " +
		"bin/dyno-peers to that path, or use --only to select configurations that do not need it"
	if info, err := os.Stat(path); err != nil || info.Mode()&0o111 == 0 {
		return fmt.Errorf("%w: %s is missing: %s", process.ErrUsage, path, way)
	}
	out, err := exec.CommandContext(ctx, path, "versions").Output()
	versions := map[string]string{}
	if err == nil {
		err = json.Unmarshal(out, &versions)
	}
	if err != nil {
		return fmt.Errorf("%w %s: %v: %s", process.ErrStart, path, err, way)
	}
	for _, name := range e.Peers {
		if versions[name] == "" {
			return fmt.Errorf("%w: %s cannot find %s on this machine: see `%s %s --help` for the requirements",
				process.ErrUsage, path, name, path, name)
		}
	}
	for name, version := range versions {
		e.Config[conclusion.VersionOf+name] = version
	}
	return nil
}
