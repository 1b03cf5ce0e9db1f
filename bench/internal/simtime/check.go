package simtime

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"sync"

	"dyno/bench/gate"
	"dyno/bench/internal/simtime/probe/wire"
)

// Lane identifies the check in reports and in the history.
const Lane = "latency"

// Work identifies the model and the workloads in the history.
const Work = "simulated/" + wire.Version

// Caveat accompanies the figures of the check.
var Caveat = "these figures come from a model without CPU time, and are not dyno's speed: " + wire.Model

// withoutRoles accompanies a comparison in which a commit lacks wire.Outcome.HasRoles.
const withoutRoles = "new waits and the I/O of each class were not judged, because a commit is too old to report them"

// ErrMetric means that no workload has the requested metric.
var ErrMetric = errors.New("unknown metric")

func workloadOf(metric string) string {
	name, _, _ := strings.Cut(metric, ".")
	return name
}

// HasMetric reports whether the name begins like the name of a metric of this check.
func HasMetric(name string) bool { return slices.Contains(wire.Workloads(), workloadOf(name)) }

// CheckMetric returns ErrMetric if a name is not empty and belongs to no workload.
func CheckMetric(name string) error {
	if name == "" || HasMetric(name) {
		return nil
	}
	return fmt.Errorf("%w %s: want a name such as lone.produce.p99, or one of the workloads %s", ErrMetric, name,
		strings.Join(wire.Workloads(), ", "))
}

// Check compares the probes of two commits.
type Check struct {
	Base, Head Probe
	Metric     string // if set, only this metric or the metrics of this workload are judged
	Changes
	Waivers []gate.Waiver
	Caveat  string // if set, it is added to any verdict but a FAIL
	// ForHistory runs only the scenarios, and runs all of them even after failures.
	ForHistory bool
	Progress   io.Writer
	// HeadLine is the head's Built.Line. Without it, a verdict names a lock only by its line.
	HeadLine func(file string, number int) string

	knownWaits map[wire.Dependency]bool // of the base, in the first seed of any workload
}

// probesMax limits the probes that run at a time, because each needs up to a gigabyte of memory.
const probesMax = 6

// Run returns a report without the names of the commits. Errors: ErrMetric, and the errors of a Probe.
func (c Check) Run(ctx context.Context) (*gate.Report, error) {
	slots := make(chan struct{}, min(runtime.GOMAXPROCS(0), probesMax))
	c.Base, c.Head = limited(c.Base, slots), limited(c.Head, slots)
	list, err := c.plan(ctx, cap(slots))
	if err != nil {
		return nil, err
	}
	r := &gate.Report{Schema: gate.ReportSchema, Lane: Lane}
	rows, done := make([][]gate.Row, len(list)), 0
	err = inOrder(ctx, len(list), cap(slots), func(ctx context.Context, i int) (err error) {
		rows[i], err = list[i].decide(ctx)
		return err
	}, func(i int) bool {
		done, r.Rows = done+1, append(r.Rows, rows[i]...)
		verdict, _ := conclude(rows[i])
		fmt.Fprintf(c.Progress, "workload %d of %d: %s: %s after %d seeds\n", done, len(list), list[i].name, verdict,
			list[i].seeds)
		stuck := list[i].headFailure != "" // each further workload could take cpuMax
		return verdict != gate.Fail || c.ForHistory && !stuck
	})
	if err != nil {
		return nil, err
	}
	if len(r.Rows) == 0 {
		return nil, fmt.Errorf("%w %s: --metric %s --all lists the workload's metrics", ErrMetric, c.Metric,
			workloadOf(c.Metric))
	}
	r.Verdict, r.Text = conclude(r.Rows)
	if done < len(list) {
		r.Notes = append(r.Notes, fmt.Sprintf("%d workloads were skipped after the failure", len(list)-done))
	} else if len(c.Blocks) > 0 {
		c.noteUnmeasured(r, list)
	}
	expectsRoles := !c.ForHistory && !slices.Contains(wire.RealTime, workloadOf(c.Metric))
	hasRoles := slices.ContainsFunc(list, func(w *workload) bool { return w.hasRoles })
	if expectsRoles && !hasRoles && r.Verdict != gate.Fail {
		r.Text += "; " + withoutRoles
	}
	if c.Caveat != "" && r.Verdict != gate.Fail {
		r.Text += "; " + c.Caveat
	}
	r.Notes = append(r.Notes, Caveat)
	return r, nil
}

func limited(probe Probe, slots chan struct{}) Probe {
	return func(ctx context.Context, job wire.Job) (wire.Outcome, error) {
		slots <- struct{}{}
		defer func() { <-slots }()
		return probe(ctx, job)
	}
}

// inOrder calls work for each index below n, with at most width calls at a time. It calls ended in the order of the
// indexes, so the result does not depend on the machine. It cancels the remaining work once ended returns false.
func inOrder(ctx context.Context, n, width int, work func(context.Context, int) error, ended func(int) bool) error {
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	next, results := make(chan int, n), make([]chan error, n)
	for i := range n {
		results[i] = make(chan error, 1)
		next <- i
	}
	close(next)
	for range width {
		workers.Go(func() {
			for i := range next {
				err := ctx.Err()
				if err == nil {
					err = work(ctx, i)
				}
				results[i] <- err
			}
		})
	}
	for i := range n {
		if err := <-results[i]; err != nil || !ended(i) {
			return err
		}
	}
	return nil
}

// plan returns the selected workloads. Those in which the base runs most of the changed functions come first.
func (c *Check) plan(ctx context.Context, width int) (list []*workload, _ error) {
	for _, name := range wire.Workloads() {
		byDefault := c.Metric == "" && (!c.ForHistory || slices.Contains(wire.Scenarios, name))
		if byDefault || name == workloadOf(c.Metric) {
			list = append(list, &workload{Check: c, name: name, reached: map[string]bool{},
				taken: map[ChangedBlock]bool{}})
		}
	}
	if len(list) < 2 || len(c.Changed) == 0 {
		return list, nil
	}
	fmt.Fprintf(c.Progress, "finding the workloads that run the %d changed functions\n", len(c.Changed))
	reach := map[string]int{}
	c.knownWaits = map[wire.Dependency]bool{}
	err := inOrder(ctx, len(list), width, func(ctx context.Context, i int) error {
		o, err := c.Base(ctx, wire.Job{Scenario: list[i].name, Seed: 1})
		list[i].first = &o
		return err
	}, func(i int) bool {
		reach[list[i].name] = len(c.changedAmong(list[i].first.Called))
		for _, wait := range list[i].first.Waits {
			c.knownWaits[wait.Dependency] = true
		}
		return true
	})
	slices.SortStableFunc(list, func(a, b *workload) int { return cmp.Compare(reach[b.name], reach[a.name]) })
	return list, err
}

// changedAmong returns the changed functions in a sorted list.
func (c *Check) changedAmong(called []string) []string {
	return slices.DeleteFunc(slices.Clone(c.Changed), func(name string) bool {
		_, found := slices.BinarySearch(called, name)
		return !found
	})
}

func is(v gate.Verdict) func(gate.Row) bool {
	return func(row gate.Row) bool { return row.Verdict == v }
}

func conclude(rows []gate.Row) (gate.Verdict, string) {
	if worst := Worst(rows); worst != nil {
		return gate.Fail, Describe(worst)
	}
	if i := slices.IndexFunc(rows, is(gate.Inconclusive)); i >= 0 {
		return gate.Inconclusive, Describe(&rows[i])
	}
	// Every base can run the scenarios, but an old base may lack the feature of another workload.
	var leftOut []string
	for i, row := range rows {
		if row.Verdict != gate.Unmeasurable {
			continue
		}
		leftOut = append(leftOut, row.Name)
		if slices.Contains(wire.Scenarios, row.Name) || len(rows) == 1 {
			return gate.Unmeasurable, Describe(&rows[i])
		}
	}
	if len(rows) == 1 {
		return gate.Pass, Describe(&rows[0]) + ", which is within its limit; CPU time was not measured"
	}
	limits := ""
	if slices.ContainsFunc(rows, is(gate.Waived)) {
		limits = " without a waiver"
	}
	if len(leftOut) > 0 {
		limits += "; left out, because base or this machine cannot run them: " + listOf(leftOut, 2*causesMax)
	}
	return gate.Pass, fmt.Sprintf("in simulated time, none of %d latencies and counts of work is worse by its "+
		"limit%s; CPU time was not measured", len(rows)-len(leftOut), limits)
}

// Worst returns the row of a workload that did not finish, or else the largest regression among the failed rows with
// the highest rank. It returns nil if no row has failed.
func Worst(rows []gate.Row) (worst *gate.Row) {
	for i := range rows {
		switch row := &rows[i]; {
		case row.Verdict != gate.Fail:
		case row.Base == nil:
			return row
		case worst == nil || cmp.Or(cmp.Compare(rank(row), rank(worst)), cmp.Compare(Worse(row), Worse(worst))) > 0:
			worst = row
		}
	}
	return worst
}

// ranks orders the statistics by how much they tell about what clients see and about the cause. Only frequent
// operations have percentiles and a rate, a maximum is a single request, and the counts of a node name no function.
var ranks = map[string]int{wire.P50: 5, wire.P99: 5, wire.Rate: 5, wire.Mean: 4, wire.Min: 4, wire.Heap: 3,
	wire.Objects: 3, wire.Goroutines: 3, wire.Statements: 3, wire.Allocations: 2, wire.AllocatedBytes: 2, wire.Max: 1,
	wire.LargestFree: 2, wire.LargestTransfer: 2, wire.DiskOperations: 2, wire.DiskBytes: 2, wire.ReadBytes: 2}

func rank(row *gate.Row) int {
	if strings.HasSuffix(row.Name, newWaits) { // it names the cause exactly
		return 6
	}
	return ranks[strings.TrimSuffix(row.Name[strings.LastIndexByte(row.Name, '.')+1:], wire.Growth)]
}

// Describe states the change of a row, and its cause if that is known.
func Describe(row *gate.Row) string {
	text := row.Name
	if strings.HasSuffix(row.Name, newWaits) && row.Verdict == gate.Fail {
		return text + ": " + row.Note
	}
	if row.Unit == "ms" || row.Unit == RateUnit {
		text += fmt.Sprintf(" %.2f %s to %.2f %[2]s in simulated time", *row.Base, row.Unit, *row.Head)
	} else if row.Base != nil {
		text += fmt.Sprintf(" %s to %s %s", formatAmount(*row.Base), formatAmount(*row.Head), row.Unit)
	}
	if row.Verdict == gate.Inconclusive {
		return text + ": the seeds differ too much to confirm a regression or to rule it out"
	}
	return strings.TrimSuffix(text+": "+row.Note, ": ")
}
