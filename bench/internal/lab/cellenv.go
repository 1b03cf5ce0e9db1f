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

// CellEnv holds what is needed to measure an experiment's configuration (a Cell) once. It provides a fresh directory
// and the executables to start. Cell.Measure starts its own processes and must stop all of them before it returns.
type CellEnv struct {
	Lab    *Lab
	Http   *http.Client
	Dyno   []string // executable and leading arguments
	Peers  string   // the dyno-peers executable
	Client []string // command of the load generator; nil selects Lab.Child
	Name   string   // name of the repetition in progress output
	Dir    string   // empty directory, which the lab removes afterwards
	Seed   uint64
	Shared any // the state of Cell.Fixture, or nil

	Compare bool // see Trial.Compare
	// Overload keeps the measurement valid even if the cluster cannot keep up with the load. See Trial.Overload.
	Overload bool
	Offer    float64 // if not 0, overrides the rate of the load, in records/s
	// Earlier returns the median of a measurement over the finished repetitions of the named configuration. Earlier
	// returns false if there is no valid repetition.
	Earlier func(name, measure string) (float64, bool)

	// Rep receives the outcome of this repetition. Cell.Measure sets its Values and Seconds. Measure also sets Status
	// and Problem if the repetition violated a guarantee (record.Failed) or is unusable (record.Invalid). If Measure
	// returns ErrViolation, the repetition counts as record.Failed. Any other error means that the repetition could not
	// run.
	Rep *record.Repetition
	// Phase says whether the WAL wrote to allocated, pre-filled or recycled disk space. It is "" if that is unknown.
	Phase  string
	Loaded TrialResult // measurements stored by the Load method
	// Observed holds descriptive notes by key, for record.Arm.Observed. A later repetition overwrites earlier notes.
	Observed map[string]string
}

// Observe stores a descriptive note about the measurement under the given key.
func (b *CellEnv) Observe(key, text string) {
	if b.Observed == nil {
		b.Observed = map[string]string{}
	}
	b.Observed[key] = text
}

// These keys of CellEnv.Observed say why a measurement must not justify the PASS of a comparison.
const (
	ObservedErrors = "errors" // records were not acknowledged, although the scenario injects no fault
	ObservedLag    = "lag"    // see NoteLag
)

// NoteLag warns that the load generator fell behind its schedule, so that the response times include its delays.
func (b *CellEnv) NoteLag(why string) {
	b.Observe(ObservedLag, why)
	b.Lab.Caution(fmt.Sprintf("%s: the generator fell behind its schedule, so a p99 includes its delay: %s", b.Name,
		why))
}

// Trial returns a Trial that starts a dyno cluster and puts load on it. The trial uses this repetition's seed, and
// passes the optional arguments to `dyno up`.
func (b *CellEnv) Trial(nodes int, spec LoadSpec, up ...string) *Trial {
	spec.Seed, spec.Rate = b.Seed, cmp.Or(b.Offer, spec.Rate)
	return &Trial{Lab: b.Lab, Http: b.Http, Dyno: b.Dyno, Client: b.Client, Name: b.Name, Nodes: nodes, Up: up,
		Dir: filepath.Join(b.Dir, "cluster"), Spec: spec, Compare: b.Compare, Overload: b.Overload}
}

// Load starts a cluster, puts the given load on it, and records the outcome in b.
func (b *CellEnv) Load(ctx context.Context, nodes int, spec LoadSpec, up ...string) error {
	return b.Run(ctx, b.Trial(nodes, spec, up...))
}

// Run runs a trial, and records the outcome in b.
func (b *CellEnv) Run(ctx context.Context, t *Trial) (err error) {
	b.Loaded, err = t.Run(ctx)
	if errors.Is(err, process.ErrInvalid) { // an unresponsive cluster invalidates only this measurement
		b.Rep.Status, b.Rep.Problem = record.Invalid, err.Error()
		return nil
	}
	if err != nil {
		return err
	}
	if err := t.Judge(b.Rep, b.Loaded); err != nil {
		return err
	}
	b.Phase = b.Loaded.Watch.Phase()
	return nil
}

// work measures a configuration that has no Measure function. It runs a fixed amount of work, with one process per job.
func (c *Cell) work(ctx context.Context, b *CellEnv) error {
	b.Lab.Progress.Say(b.Name, "measure", "")
	if err := b.Lab.Disks.Mount(b.Dir, 1); err != nil {
		return err
	}
	var device uint64
	hasDisk := false
	results, err := process.RunJobs[cell.Result](ctx, c.jobs(b), func() {
		device, hasDisk = machine.DiskWritten(b.Dir)
	})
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

// Check marks a repetition as invalid if it wrote more than RecordsPerSyncMax records per sync.
func (c *Cell) Check(rep *record.Repetition) {
	if got := rep.Values["records_per_sync"]; c.RecordsPerSyncMax > 0 && got > c.RecordsPerSyncMax {
		rep.Status = record.Invalid
		rep.Problem = fmt.Sprintf("%.2f records per sync: a comparison with the raw loop allows at most %.2f", got,
			c.RecordsPerSyncMax)
	}
}

// jobs returns one job for each Task of the configuration.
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

// CellUnits declares the units of the values that cellValues returns.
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

// CellColumns are the table columns of an experiment whose configurations set Cell.Jobs.
var CellColumns = conclusion.ColumnsOf(
	"throughput:MB/s:%.1f", "appends", "wait_p50", "wait_p99", "syncs:%.0f", "records_per_sync", "disk_bytes",
)

// cellValues combines the results of a configuration's concurrent processes. It sums the counts and averages the median
// latencies. It takes the maximum of the durations and of the p99 latencies. The argument written is the number of
// bytes that the device wrote during the run, or is negative if that number is unknown.
func cellValues(results []cell.Result, written int64) (map[string]float64, float64, error) {
	var ops, bytes, syncs, cpu, seconds, p50, p99 float64
	for _, res := range results {
		if res.Verified != res.Ops || res.Ops == 0 || res.Seconds <= 0 {
			return nil, 0,
				fmt.Errorf("invalid measurement: %d of %d records verified, duration %v s", res.Verified, res.Ops,
					res.Seconds)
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
