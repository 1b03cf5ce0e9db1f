package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/process"
	"dyno/bench/record"
)

// Experiment is a question that can be answered wrongly: its cells, what each
// ratio must reach and each measure must keep, and what was expected before it ran.
type Experiment struct {
	Name        string
	Question    string
	Expectation string
	Units       []record.Unit
	Cells       []Cell
	Targets     []conclusion.Goal
	Columns     []conclusion.Column // of the printed table
	DiskNeed    int64               // most bytes on the disk at a time
	Peers       []string            // that dyno-peers must have found on this machine: they are not built into it
	Config      map[string]any
	// Anew says that an interrupted run keeps nothing, and the next one begins anew.
	Anew bool
	// Fresh is how long ago an interrupted run may have been for the next one to go on with it; 0: any time.
	Fresh time.Duration
	// Derive, where set, adds values that take two configurations to the repetitions of a run
	// that is complete, before it is judged.
	Derive func(run *record.Run)
	// Answer, where set, says what a judged run answers, in words and in factors.
	Answer func(run *record.Run) (string, []record.Factor)
	// Long marks an experiment whose configurations run once, for minutes. Its targets are judged by that one run
	// (long.go), it takes Config.Duration, and it can include configurations of earlier results (reuse.go).
	Long bool
	// Alternatives are goals that also meet the target whose name is the key. Only a Long experiment has them.
	Alternatives map[string]conclusion.Goal

	reusedSource record.Commit // of the last earlier result that has dyno's figures
}

// Cell is one configuration: either a fixed amount of work, in as many processes as it has
// jobs, or whatever its Measure does with a cluster.
type Cell struct {
	Arm         string // family/name; cells of one Block run next to each other
	Block       string
	Params      map[string]string
	Repetitions int
	// RecordsPerSyncMax, where set, makes a repetition invalid that synced fewer
	// times: it did other work than the configuration it is compared with.
	RecordsPerSyncMax float64
	Jobs              func(dir string, seed uint64) []Task
	// Measure, where set, does the work of one repetition instead of Jobs.
	Measure func(ctx context.Context, b *CellEnv) error
	// First runs the cell's repetitions before those of all others, which need what it finds.
	First bool
	// NeedsDyno and NeedsPeers say which program a Measure starts.
	NeedsDyno, NeedsPeers bool
	// DiskNeed is the most bytes that the cell has on the disk at a time, if that exceeds the experiment's DiskNeed.
	DiskNeed int64

	reused bool // the repetitions are copied from an earlier result
}

// named says whether the list has the cell's family or its full name.
func (c *Cell) named(list []string) bool {
	return slices.Contains(list, c.family()) || slices.Contains(list, c.Arm)
}

func (c *Cell) family() string {
	family, _, _ := strings.Cut(c.Arm, "/")
	return family
}

// Task is the work of one process of a cell.
type Task struct {
	Peers bool // done by bin/dyno-peers instead of dyno itself
	Work  string
	Spec  any
}

// Config chooses how an experiment runs.
type ExperimentConfig struct {
	Quick       bool     // tiny sizes and few repetitions: to see that it runs, not what it says
	Only        []string // families or full names of configurations; empty means all
	Repetitions int      // of the cells that carry a target: the experiment's own number
	Peers       string   // path of dyno-peers; needed where a configuration is a peer's
	Dyno        []string // program and leading arguments of dyno; needed where a configuration is a cluster
	Seed        uint64   // of the order and of the payloads: 1

	// Duration replaces the length of each load of a Long experiment; 0 keeps the experiment's own lengths.
	Duration time.Duration
	// With names directories of earlier results of a Long experiment. Their configurations are included in the new
	// result, and only the configurations that Only names are measured.
	With []string
}

// RepetitionsMax is how often a cell may be asked to run.
const RepetitionsMax = 100

// Headline is how often a cell runs that carries a target: as often as was asked
// for, else usual; a quick run does it twice.
func (c *ExperimentConfig) Headline(usual int) int {
	switch {
	case c.Repetitions > 0:
		return c.Repetitions
	case c.Quick:
		return 2
	}
	return usual
}

// Once is headline for cells that take seconds or more: a quick run does them once.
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

// families are the names that Restrict takes.
func (e *Experiment) families() (names []string) {
	for _, c := range e.Cells {
		if !slices.Contains(names, c.family()) {
			names = append(names, c.family())
		}
	}
	return names
}

// Restrict keeps the families or configurations asked for, and the goals that are still whole.
func (e *Experiment) Restrict(only []string) error {
	if len(only) == 0 {
		return nil
	}
	for _, name := range only {
		if !slices.ContainsFunc(e.Cells, func(c Cell) bool { return c.named([]string{name}) }) {
			return fmt.Errorf("%w: --only %s: experiment %s has no such configurations, there are %s",
				process.ErrUsage, name, e.Name, strings.Join(e.families(), ", "))
		}
	}
	e.Cells = slices.DeleteFunc(e.Cells, func(c Cell) bool { return !c.named(only) })
	gone := func(name string) bool {
		return !slices.ContainsFunc(e.Cells, func(c Cell) bool { return c.Arm == name })
	}
	e.Targets = slices.DeleteFunc(e.Targets, func(g conclusion.Goal) bool { return gone(g.Arm) || !g.Bound() && gone(g.Against) })
	e.Config["only"] = strings.Join(only, ",")
	return nil
}

// needsPeers says whether any cell is done by dyno-peers.
func (e *Experiment) needsPeers() bool {
	return slices.ContainsFunc(e.Cells, func(c Cell) bool {
		return c.NeedsPeers || c.Jobs != nil && slices.ContainsFunc(c.Jobs("", 0), func(t Task) bool { return t.Peers })
	})
}

// NeedsDyno says whether any cell starts a dyno.
func (e *Experiment) NeedsDyno() bool {
	return slices.ContainsFunc(e.Cells, func(c Cell) bool { return c.NeedsDyno })
}

// Mixed says which families measure this program although another dyno was asked for;
// "" if none do. Error: ErrUsage if no configuration would start that other one.
func (e *Experiment) Mixed(dyno, child []string) (string, error) {
	if len(dyno) == 0 || len(child) == 0 || samePath(dyno[0], child[0]) {
		return "", nil
	}
	if !e.NeedsDyno() {
		return "", fmt.Errorf("%w: no configuration of this experiment starts a dyno: leave out --dyno, and use that dyno's own `experiment`", process.ErrUsage)
	}
	var own []string
	for _, c := range e.Cells {
		if !c.NeedsDyno && !c.NeedsPeers && !c.reused && !slices.Contains(own, c.family()) {
			own = append(own, c.family())
		}
	}
	if len(own) == 0 {
		return "", nil
	}
	return fmt.Sprintf("the configurations %s measured the dyno that ran the experiment, not the one of --dyno", strings.Join(own, ", ")), nil
}

// samePath says whether two paths name the same file; paths of no file if they are equal.
func samePath(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	if errA != nil || errB != nil {
		return a == b
	}
	return os.SameFile(x, y)
}

// FindPeers asks dyno-peers which versions it was built with, and writes them
// into the configuration of the result.
func (e *Experiment) FindPeers(ctx context.Context, path string) error {
	if !e.needsPeers() {
		return nil
	}
	const way = "run `make build-peers` in a checkout of dyno (the first time it needs the peers' modules) and put its bin/dyno-peers there, or choose configurations that need none with --only"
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
			return fmt.Errorf("%w: %s finds no %s on this machine: `%s %s --help` says what it needs", process.ErrUsage, path, name, path, name)
		}
	}
	for name, version := range versions {
		e.Config[conclusion.VersionOf+name] = version
	}
	return nil
}

// Turn is one repetition of one cell.
type Turn struct {
	Cell   int
	Number int
	Seed   uint64
	Name   string // for people
}

// Order lays out all repetitions: repetition by repetition, blocks shuffled by
// the seed, and the configurations of a block, which are compared, shuffled next to each
// other. So drift of the machine meets all configurations of a comparison alike. Cells that others
// need come first.
func (e *Experiment) Order(seed uint64) (turns []Turn) {
	r := rand.New(rand.NewPCG(seed, 0x64796e6f))
	var blocks [][]int
	at := map[string]int{}
	most := 0
	for i, c := range e.Cells {
		b, ok := at[c.Block]
		if !ok {
			b = len(blocks)
			at[c.Block] = b
			blocks = append(blocks, nil)
		}
		blocks[b] = append(blocks[b], i)
		most = max(most, c.Repetitions)
	}
	add := func(i, n int, first bool) {
		if c := &e.Cells[i]; c.First == first && n <= c.Repetitions {
			turns = append(turns, Turn{i, n, seed + uint64(n) - 1, fmt.Sprintf("%s, repetition %d", c.Arm, n)})
		}
	}
	for n := 1; n <= most; n++ {
		for i := range e.Cells {
			add(i, n, true)
		}
	}
	for n := 1; n <= most; n++ {
		r.Shuffle(len(blocks), func(i, j int) { blocks[i], blocks[j] = blocks[j], blocks[i] })
		for _, block := range blocks {
			r.Shuffle(len(block), func(i, j int) { block[i], block[j] = block[j], block[i] })
			for _, i := range block {
				add(i, n, false)
			}
		}
	}
	return turns
}
