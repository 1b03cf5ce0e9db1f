package benchmark

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"dyno/bench/gate"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
	"dyno/bench/record"
)

// Quick measures what Macro measures, in runs of about a second on brokers that keep running. The speed of a shared
// machine drifts within seconds, so many short turns compare two commits more precisely than a few long ones. The
// caller must call Stop before it replaces the binaries, and at the end.
type Quick struct {
	*Macro
	phases  []*phase
	running map[paired.Side]*brokers
	unclean map[paired.Side]bool // whether the previous brokers failed to shut down
}

// QuickBlock is the duration of a block of Quick on two cores, with the window QuickWindow.
const QuickBlock, QuickWindow = 5 * time.Second, 500 * time.Millisecond

// QuickOverhead is each block's share of the time to relink, restart and warm up the brokers.
const QuickOverhead = 3 * time.Second

const (
	// ValueP50 and valueBurstCPU decide only the verdict of Quick.
	ValueP50      = "response_p50_ms"
	valueBurstCPU = "burst_cpu_s_per_million"
)

// NewQuick returns the short form of m. The warm-up of m applies once after each start of the brokers.
func NewQuick(m *Macro) *Quick {
	return &Quick{Macro: m, phases: quickPhases(m.window), running: map[paired.Side]*brokers{},
		unclean: map[paired.Side]bool{}}
}

func (q *Quick) Described() map[string]any {
	d := q.Macro.Described()
	d["rate"] = fmt.Sprintf("%d records/s, to two clusters at once", quickRate)
	d["read_turns"], d["saturated_turns"], d["saturated_records"] = quickPasses, quickTurns, quickTurns*quickBurst
	delete(d, "saturated_s")
	if q.PastBudget {
		phase := quickStorage().Described()
		phase["records"] = quickSustained
		d["past_budget"] = phase
	}
	return d
}

// QuickMetrics returns the metrics below the WAL budget. Their thresholds are twice as wide as those of Macro, because
// a comparison sees only a few link orders.
func QuickMetrics() []gate.Metric {
	return []gate.Metric{
		{Name: valueProduceCPU, Effect: 0.05, Bound: 0.10},
		{Name: valueBurstCPU, Effect: 0.05, Bound: 0.10},
		{Name: ValueConsumeCPU, Effect: 0.05, Bound: 0.10},
		{Name: ValueSaturated, Higher: true, Effect: 0.05, Bound: 0.10},
		{Name: ValueP50, Effect: 0.05, Bound: 0.10},
		{Name: ValueP99, Effect: 0.20, Bound: 0.50},
	}
}

func (q *Quick) Metrics() []gate.Metric {
	if q.PastBudget {
		return append(QuickMetrics(), gate.Metric{Name: ValueSustained, Higher: true, Effect: 0.05, Bound: 0.10})
	}
	return QuickMetrics()
}

func (q *Quick) Columns() []conclusion.Column {
	columns := slices.DeleteFunc(q.Macro.Columns(), func(c conclusion.Column) bool { return c.Name == "response_p50" })
	return slices.Insert(columns, 3,
		conclusion.Column{Name: valueBurstCPU, Label: "saturated, broker CPU-s/M", Scale: 1, Form: "%.3f"},
		conclusion.Column{Name: ValueP50, Label: "response p50, ms", Scale: 1, Form: "%.2f"})
}

func (q *Quick) Units() []record.Unit {
	return slices.Insert(q.Macro.Units(), 3,
		record.Unit{Name: valueBurstCPU, Unit: "cpu-s/Mrecord", Better: "lower"},
		record.Unit{Name: ValueP50, Unit: "ms", Better: "lower"})
}

// Probe measures nothing, because the loads are the same on every machine.
func (q *Quick) Probe(context.Context, *Program, string, uint64) (map[string]float64, error) {
	return map[string]float64{LoadRate: quickRate, LoadRecords: quickTurns * quickBurst}, nil
}

func (q *Quick) Concurrent() int { return RunsPerBlock }

// brokers holds the running clusters of one commit.
type brokers struct {
	dir, program string
	clusters     []*process.Cluster // with the default WAL budget and, if that phase is measured, with a small budget
	dirs         []string           // the directories of the clusters
	warm         []*phase           // the phases whose topics are filled
}

// quickRun is one run in progress.
type quickRun struct {
	Run
	*brokers
	out *paired.Outcome

	burstSeconds float64 // of the turns so far
}

// Run performs the four runs of a block, phase by phase. It starts the brokers if they are not running, and stops them
// after a run that is not valid. The directories of the runs are only names.
func (q *Quick) Run(ctx context.Context, runs []Run, programOf func(int) (string, error)) ([]paired.Outcome, error) {
	began, outs := time.Now(), make([]paired.Outcome, len(runs))
	var block []*quickRun
	if err := q.start(ctx, runs[:2], programOf); err != nil {
		return nil, err
	}
	for i, r := range runs {
		b := q.running[r.Turn.Side]
		outs[i] = paired.Outcome{Program: b.program, Began: began.Add(time.Duration(i)), Status: paired.OK,
			Values: map[string]float64{}}
		if q.unclean[r.Turn.Side] {
			outs[i].Status, outs[i].Problem = paired.Invalid, "the brokers did not shut down cleanly"
		}
		block = append(block, &quickRun{Run: r, brokers: b, out: &outs[i]})
	}
	err := process.Parallel(2, func(i int) error { return q.warmUp(ctx, block[i]) })
	if err == nil {
		err = q.measure(ctx, block)
	}
	for _, r := range block {
		r.out.Seconds = time.Since(began).Seconds() / RunsPerBlock
		for _, metric := range r.Turn.Settled { // so that the medians cover the same blocks as the verdict
			delete(r.out.Values, metric)
		}
	}
	if err = cmp.Or(ctx.Err(), err); err == nil && slices.ContainsFunc(block, (*quickRun).ended) {
		err = errors.Join(q.diskFull(), q.Stop())
	}
	return outs, err
}

// ended reports whether a phase has made the run invalid or failed.
func (r *quickRun) ended() bool { return r.out.Status != paired.OK }

// diskFull returns ErrNoSpace if a full disk explains an invalid run.
func (q *Quick) diskFull() error {
	if err := lab.BlameDisk(q.lab.Work.Path, process.ErrInvalid); errors.Is(err, process.ErrNoSpace) {
		return err
	}
	return nil
}

// start starts all clusters at once for two runs, one of each commit, unless the clusters are running.
func (q *Quick) start(ctx context.Context, pair []Run, programOf func(int) (string, error)) (err error) {
	if len(q.running) > 0 {
		return nil
	}
	trials := []func(*Program, string, string, lab.LoadSpec) (*lab.Trial, error){q.Trial}
	if q.PastBudget {
		trials = append(trials, q.smallBudgetTrial)
	}
	for _, r := range pair {
		b := &brokers{clusters: make([]*process.Cluster, len(trials)), dirs: make([]string, len(trials))}
		if b.dir, err = q.lab.Work.Fresh(); err != nil {
			return err
		}
		q.running[r.Turn.Side] = b
	}
	err = process.Parallel(len(pair)*len(trials), func(i int) error {
		r, kind := pair[i%len(pair)], i/len(pair)
		b := q.running[r.Turn.Side]
		t, err := trials[kind](r.Program, b.dir, string(r.Turn.Side), lab.LoadSpec{})
		if err != nil {
			return err
		}
		b.dirs[kind] = t.Dir
		if b.clusters[kind], err = t.Start(ctx); r.Turn.Side == paired.Head && errors.Is(err, process.ErrStart) {
			return &BadHead{err}
		}
		return err
	})
	for _, r := range pair {
		b := q.running[r.Turn.Side]
		if b.clusters = slices.DeleteFunc(b.clusters, func(c *process.Cluster) bool { return c == nil }); err == nil {
			b.program, err = oneProgram(b.clusters[0], programOf)
		}
	}
	return err
}

func (q *Quick) smallBudgetTrial(p *Program, dir, name string, spec lab.LoadSpec) (*lab.Trial, error) {
	return q.storageTrial(quickStorage(), p, dir, name, spec)
}

// Running reports whether the next block would use brokers that have already started.
func (q *Quick) Running() bool { return len(q.running) > 0 }

// CPU returns the CPU seconds that the running brokers have used.
func (q *Quick) CPU() (seconds float64) {
	for _, b := range q.running {
		for _, c := range b.clusters {
			used, _ := c.Used() // the next run reports a node that has exited
			seconds += used.Use.Cpu
		}
	}
	return seconds
}

// Stop stops the brokers, if they are running, and removes their data. If whole clusters do not shut down cleanly, the
// next runs of their commit are invalid.
func (q *Quick) Stop() (err error) {
	sides := slices.Collect(maps.Keys(q.running))
	unclean := make([]bool, len(sides))
	err = process.Parallel(len(sides), func(i int) error {
		b := q.running[sides[i]]
		whole := !slices.ContainsFunc(b.clusters, func(c *process.Cluster) bool { return c.Lost() != "" })
		if err := process.Parallel(len(b.clusters), func(i int) error { return b.clusters[i].Stop() }); err != nil {
			q.lab.Warn(fmt.Sprintf("%s: %v", sides[i], err))
			unclean[i] = whole
		}
		return q.lab.Work.Settle(b.dir)
	})
	for i, side := range sides {
		q.unclean[side] = unclean[i]
	}
	clear(q.running)
	return err
}
