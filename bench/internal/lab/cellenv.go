package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"dyno/bench/cell"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/bench/record"
)

// Environment is what the Measure of a cell works with: one repetition, in a fresh
// directory, with the programs to start. Measure starts its own processes and has
// ended all of them when it returns.
type CellEnv struct {
	Lab    *Lab
	Http   *http.Client
	Dyno   []string // program and leading arguments
	Peers  string   // the dyno-peers program
	Client []string // that generates the load; nil: the lab's own child
	Name   string   // of the repetition, for progress
	Dir    string   // fresh; the lab removes it
	Seed   uint64

	Compare bool // the replicas after a load: see trial
	// Overload takes a load that its cluster could not take whole for an answer.
	Overload bool
	Offer    float64 // records/s instead of the load's own rate, where set
	// Earlier is the median of what a configuration measured so far in this run; false where no
	// repetition of it was good.
	Earlier func(name, measure string) (float64, bool)

	// Rep is filled in by Measure: Values, Seconds, and Status with Problem where
	// the repetition broke a promise (record.Failed) or says nothing
	// (record.Invalid). An error instead means that it could not run, unless it is an
	// ErrViolation, which says the same as record.Failed.
	Rep *record.Repetition
	// Phase is the state of the WAL space that was written into; "" where that is not known.
	Phase  string
	Loaded TrialResult // by Load
	// Observed holds findings in words, which become record.Arm.Observed. A later repetition overwrites them.
	Observed map[string]string
}

// Observe notes a finding in words.
func (b *CellEnv) Observe(key, text string) {
	if b.Observed == nil {
		b.Observed = map[string]string{}
	}
	b.Observed[key] = text
}

// Trial is a load on a cluster of dyno with this repetition's seed. up are arguments of
// `dyno up` beside those that every cluster gets.
func (b *CellEnv) Trial(nodes int, spec LoadSpec, up ...string) *Trial {
	spec.Seed, spec.Rate = b.Seed, cmp.Or(b.Offer, spec.Rate)
	return &Trial{Lab: b.Lab, Http: b.Http, Dyno: b.Dyno, Client: b.Client, Name: b.Name, Nodes: nodes, Up: up,
		Dir: filepath.Join(b.Dir, "cluster"), Spec: spec, Compare: b.Compare, Overload: b.Overload}
}

// Load starts a cluster, has the load of Trial on it, and judges the outcome.
func (b *CellEnv) Load(ctx context.Context, nodes int, spec LoadSpec, up ...string) (err error) {
	t := b.Trial(nodes, spec, up...)
	b.Loaded, err = t.Run(ctx)
	if errors.Is(err, process.ErrInvalid) { // a cluster that has stopped to answer costs one repetition
		b.Rep.Status, b.Rep.Problem = record.Invalid, err.Error()
		return nil
	}
	if err != nil {
		return err
	}
	if err := t.Judge(b.Rep, b.Loaded); err != nil { // also where the window was not seen, and so no phase
		return err
	}
	b.Phase = b.Loaded.Watch.Phase()
	return nil
}

// work is the Measure of a cell that is a fixed amount of work, in one process for each of
// its jobs.
func (c *Cell) work(ctx context.Context, b *CellEnv) error {
	b.Lab.Progress.Say(b.Name, "measure", "")
	var device uint64
	hasDisk := false
	results, err := process.RunJobs[cell.Result](ctx, c.jobs(b), func() { device, hasDisk = machine.DiskWritten(b.Dir) })
	if err != nil {
		return err
	}
	if err := machine.SyncFS(b.Lab.Work.Path); err != nil {
		return err
	}
	written := int64(-1)
	if now, ok := machine.DiskWritten(b.Dir); ok && hasDisk {
		written = int64(now - device)
	}
	if b.Rep.Values, b.Rep.Seconds, err = cellValues(results, written); err != nil {
		return err
	}
	var phases []string
	for _, res := range results {
		if res.Phase != "" && !slices.Contains(phases, res.Phase) {
			phases = append(phases, res.Phase)
		}
	}
	b.Phase = strings.Join(phases, ",")
	c.Check(b.Rep)
	return nil
}

// Check makes a repetition invalid that did not do the work of its configuration.
func (c *Cell) Check(rep *record.Repetition) {
	if got := rep.Values["records_per_sync"]; c.RecordsPerSyncMax > 0 && got > c.RecordsPerSyncMax {
		rep.Status = record.Invalid
		rep.Problem = fmt.Sprintf("%.2f records per sync, at most %.2f are the same work as the raw loop's", got, c.RecordsPerSyncMax)
	}
}

// jobs gives each task of a cell a process.
func (c *Cell) jobs(b *CellEnv) []process.Job {
	var jobs []process.Job
	for i, task := range c.Jobs(b.Dir, b.Seed) {
		argv, name := b.Lab.Child, "the measuring process"
		if task.Peers {
			argv, name = []string{b.Peers, "child"}, "dyno-peers"
		}
		if i > 0 {
			name = fmt.Sprintf("%s %d", name, i+1)
		}
		jobs = append(jobs, process.Job{Name: name, Argv: argv, Work: task.Work, Spec: task.Spec})
	}
	return jobs
}

// CellUnits declares what cellValues gives.
var CellUnits = []record.Unit{
	{Name: "throughput", Unit: "MB/s", Better: "higher"},
	{Name: "appends", Unit: "1/s", Better: "higher"},
	{Name: "wait_p50", Unit: "ns", Better: "lower"},
	{Name: "wait_p99", Unit: "ns", Better: "lower"},
	{Name: "syncs", Unit: "1/s"},
	{Name: "records_per_sync", Unit: "records"},
	{Name: "disk_bytes", Unit: "B/payload-B", Better: "lower"},
	{Name: "cpu", Unit: "cpu-s/GB", Better: "lower"},
}

// CellColumns is the table of an experiment whose cells are jobs.
var CellColumns = conclusion.ColumnsOf(
	"throughput:MB/s:%.1f", "appends", "wait_p50", "wait_p99", "syncs:%.0f", "records_per_sync", "disk_bytes",
)

// cellValues joins the results of a cell's processes, which worked at the same
// time: amounts add up, the time is that of the last to end, the median wait is
// the mean of theirs and the p99 the worst. written is what the device wrote
// meanwhile, negative if it does not tell.
func cellValues(results []cell.Result, written int64) (map[string]float64, float64, error) {
	var ops, bytes, syncs, cpu, seconds, p50, p99 float64
	for _, res := range results {
		if res.Verified != res.Ops || res.Ops == 0 || res.Seconds <= 0 {
			return nil, 0, fmt.Errorf("result of a cell: %d of %d records verified in %v s", res.Verified, res.Ops, res.Seconds)
		}
		ops, bytes = ops+float64(res.Ops), bytes+float64(res.Bytes)
		syncs, cpu = syncs+float64(res.Syncs), cpu+res.CPUSeconds
		seconds = max(seconds, res.Seconds)
		p50, p99 = p50+res.P50Ns/float64(len(results)), max(p99, res.P99Ns)
	}
	values := map[string]float64{
		"throughput": bytes / 1e6 / seconds, "appends": ops / seconds, "wait_p50": p50, "wait_p99": p99,
		"syncs": syncs / seconds, "cpu": cpu / (bytes / 1e9),
	}
	if syncs > 0 {
		values["records_per_sync"] = ops / syncs
	}
	if written >= 0 {
		values["disk_bytes"] = float64(written) / bytes
	}
	return values, seconds, nil
}
