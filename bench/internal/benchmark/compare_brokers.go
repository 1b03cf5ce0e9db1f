package benchmark

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
)

// MacroConfig holds the options of Macro.
type MacroConfig struct {
	// Long makes the phases longer, and selects the metrics for a comparison that restarts the brokers in each block.
	Long bool
	// PastBudget adds the phases that measure the throughput and the latency while the WAL is past its budget.
	PastBudget bool
	// Warmup applies once after each start of the brokers. Window is the length of the phase at a fixed rate.
	Warmup, Window time.Duration
	Settings       string // YAML for `dyno up --config`, applied to all brokers; may be empty
}

// Macro benchmarks three brokers of each commit, which keep running between the blocks. Every record has three
// replicas. The speed of a shared machine drifts within seconds, so many short turns compare two commits more precisely
// than a few long ones. The caller must call Stop before it replaces the binaries, and at the end.
type Macro struct {
	MacroConfig
	lab     *lab.Lab
	http    *http.Client
	phases  []*phase
	running map[paired.Side]*brokers
	unclean map[paired.Side]bool // whether the previous brokers failed to shut down
}

const (
	// DefaultBlock is the duration of a block of the default comparison on two cores, with the window DefaultWindow,
	// and without ReclaimWindow. It sets the 12 blocks for each start of the brokers, for which DefaultLuck holds.
	// DefaultOverhead is each block's share of the time to relink, restart and warm up the brokers.
	DefaultBlock, DefaultWindow, DefaultOverhead = 5 * time.Second, 500 * time.Millisecond, 3 * time.Second
	// DefaultLuck is the gate.Sequential.Luck of dyno's brokers, which is 2 % for most metrics. The 21 starts in
	// results/trial-blocks.jsonl differ by at most 1.2 % beyond the noise of their blocks.
	DefaultLuck = 0.2

	// LongBlock is the duration of a block of the long form on two cores. A comparison takes LongBlocks blocks, or
	// LongBlocksMax on a noisy machine.
	LongBlock                              = 70 * time.Second
	LongBlocks, LongBlocksMax, LongConfirm = 11, 17, 8
)

func NewMacro(l *lab.Lab, c MacroConfig) *Macro {
	return &Macro{MacroConfig: c, lab: l, http: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}},
		phases: c.newPhases(), running: map[paired.Side]*brokers{}, unclean: map[paired.Side]bool{}}
}

// Probe measures nothing, because the loads are the same on every machine.
func (m *Macro) Probe(context.Context, *Program, string, uint64) (map[string]float64, error) {
	return map[string]float64{LoadRate: fixedRate, LoadRecords: float64(m.turns() * burstRecords)}, nil
}

func (m *Macro) Concurrent() int { return RunsPerBlock }

// brokers holds the running clusters of one commit.
type brokers struct {
	commit       paired.Side
	dir, program string
	clusters     []*process.Cluster // with the default WAL budget and, if PastBudget is set, with a small budget
	dirs         []string           // the directories of the clusters
	warm         []*phase           // the phases whose topics are filled
}

// commitOf returns the commit that a run measures, which is the base on both sides of an A/A block.
func commitOf(r Run) paired.Side {
	if r.Turn.Null {
		return paired.Base
	}
	return r.Turn.Side
}

// macroRun is one run in progress.
type macroRun struct {
	Run
	*brokers
	out *paired.Outcome

	burstSeconds float64 // of the turns so far
}

// Run performs the four runs of a block, phase by phase. It starts the brokers if they are not running, and stops them
// after a run that is not valid. The directories of the runs are only names.
func (m *Macro) Run(ctx context.Context, runs []Run, programOf func(int) (string, error)) ([]paired.Outcome, error) {
	began, outs := time.Now(), make([]paired.Outcome, len(runs))
	var block []*macroRun
	if err := m.start(ctx, runs[:2], programOf); err != nil {
		return nil, err
	}
	for i, r := range runs {
		b := m.running[r.Turn.Side]
		outs[i] = paired.Outcome{Program: b.program, Began: began.Add(time.Duration(i)), Status: paired.OK,
			Values: map[string]float64{}}
		if m.unclean[commitOf(r)] {
			outs[i].Status, outs[i].Problem = paired.Invalid, "the brokers did not shut down cleanly"
		}
		block = append(block, &macroRun{Run: r, brokers: b, out: &outs[i]})
	}
	err := process.Parallel(2, func(i int) error { return m.warmUp(ctx, block[i]) })
	if err == nil {
		err = m.measure(ctx, block)
	}
	for _, r := range block {
		r.out.Seconds = time.Since(began).Seconds() / RunsPerBlock
		for _, metric := range r.Turn.Settled { // so that the medians cover the same blocks as the verdict
			delete(r.out.Values, metric)
			for _, name := range relatedValues[metric] {
				delete(r.out.Values, name)
			}
		}
	}
	if err = cmp.Or(ctx.Err(), err); err == nil && slices.ContainsFunc(block, (*macroRun).ended) {
		err = errors.Join(m.diskFull(), m.Stop())
	}
	return outs, err
}

// ended reports whether a phase has made the run invalid or failed.
func (r *macroRun) ended() bool { return r.out.Status != paired.OK }

// diskFull returns ErrNoSpace if a full disk explains an invalid run.
func (m *Macro) diskFull() error {
	if err := lab.BlameDisk(m.lab.Work.Path, process.ErrInvalid); errors.Is(err, process.ErrNoSpace) {
		return err
	}
	return nil
}

// start starts all clusters at once for two runs, one of each commit, unless the clusters are running.
func (m *Macro) start(ctx context.Context, pair []Run, programOf func(int) (string, error)) (err error) {
	if len(m.running) > 0 {
		return nil
	}
	trials := []func(*Program, string, string) (*lab.Trial, error){m.trial}
	if m.PastBudget {
		trials = append(trials, m.smallBudgetTrial)
	}
	for _, r := range pair {
		b := &brokers{commit: commitOf(r), clusters: make([]*process.Cluster, len(trials)),
			dirs: make([]string, len(trials))}
		if b.dir, err = m.lab.Work.Fresh(); err != nil {
			return err
		}
		m.running[r.Turn.Side] = b
	}
	err = process.Parallel(len(pair)*len(trials), func(i int) error {
		r, kind := pair[i%len(pair)], i/len(pair)
		b := m.running[r.Turn.Side]
		t, err := trials[kind](r.Program, b.dir, string(r.Turn.Side))
		if err != nil {
			return err
		}
		b.dirs[kind] = t.Dir
		b.clusters[kind], err = t.Start(ctx)
		if commitOf(r) == paired.Head && errors.Is(err, process.ErrStart) {
			return &BadHead{err}
		}
		return err
	})
	for _, r := range pair {
		b := m.running[r.Turn.Side]
		b.clusters = slices.DeleteFunc(b.clusters, func(c *process.Cluster) bool { return c == nil })
		if err == nil {
			b.program, err = oneProgram(b.clusters[0], programOf)
		}
	}
	return err
}

// Running reports whether the next block would use brokers that have already started.
func (m *Macro) Running() bool { return len(m.running) > 0 }

// CPU returns the CPU seconds that the running brokers have used.
func (m *Macro) CPU() (seconds float64) {
	for _, b := range m.running {
		for _, c := range b.clusters {
			used, _ := c.Used() // the next run reports a node that has exited
			seconds += used.Use.Cpu
		}
	}
	return seconds
}

// Stop stops the brokers, if they are running, and removes their data. If whole clusters do not shut down cleanly, the
// next runs of their commit are invalid.
func (m *Macro) Stop() (err error) {
	sides := slices.Collect(maps.Keys(m.running))
	unclean := make([]bool, len(sides))
	err = process.Parallel(len(sides), func(i int) error {
		b := m.running[sides[i]]
		whole := !slices.ContainsFunc(b.clusters, func(c *process.Cluster) bool { return c.Lost() != "" })
		if err := process.Parallel(len(b.clusters), func(i int) error { return b.clusters[i].Stop() }); err != nil {
			m.lab.Warn(fmt.Sprintf("%s: %v", sides[i], err))
			unclean[i] = whole
		}
		return m.lab.Work.Settle(b.dir)
	})
	for _, b := range m.running {
		delete(m.unclean, b.commit)
	}
	for i, side := range sides {
		if unclean[i] {
			m.unclean[m.running[side].commit] = true
		}
	}
	clear(m.running)
	return err
}
