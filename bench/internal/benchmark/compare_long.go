package benchmark

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"dyno/bench/gate"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
	"dyno/bench/record"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// Macro benchmarks a cluster of three brokers. Every record has three replicas and is acknowledged when a majority has
// synced it. A run has three phases:
//
//  1. It produces at a fixed rate in an open loop, and verifies all records.
//  2. It consumes the topic repeatedly.
//  3. It produces a fixed number of records as fast as the cluster accepts them.
//
// The clusters of the base commit and the head commit run concurrently. Their fixed-rate phases run at the same time,
// because sync latency varies from minute to minute. Sync latency determines how many records share a sync, and thus
// the cost per record. In the other phases the two clusters take turns.
type Macro struct {
	// PastBudget adds a last phase to each run, which measures throughput after the WAL has exceeded its size budget
	// (gate.Sustained). See past_wal_budget.go.
	PastBudget bool

	lab            *lab.Lab
	http           *http.Client
	warmup, window time.Duration
	settings       string // YAML for `dyno up --config`, applied to all brokers; may be empty
}

func NewMacro(l *lab.Lab, warmup, window time.Duration, settings string) *Macro {
	return &Macro{lab: l, http: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, warmup: warmup,
		window: window, settings: settings}
}

const (
	macroRecordBytes = 1024
	MacroSaturated   = 2 * time.Second // approximate time that the base commit spends saturated
	saturateTurns    = 4               // the commits alternate, so that a slow disk affects both
	MacroProbe       = 4 * time.Second
	// MacroLoad is the fixed rate of each run, as a fraction of the base commit's maximum throughput. It is low because
	// two clusters and their load generators share the same cores. At a combined rate of half the maximum throughput,
	// the generators fell behind their schedule.
	MacroLoad = 0.15

	// MacroBlock is the duration of a block of four runs on two shared cores. A fast disk makes it shorter. A
	// comparison takes MacroBlocks blocks, or up to MacroBlocksMax on a noisy machine.
	MacroBlock     = 60 * time.Second
	MacroBlocks    = 10
	MacroBlocksMax = 17
	MacroConfirm   = 8
)

// The Value constants name the metrics that decide the verdict; gate.Default and gate.Sustained use the same names. The
// Load constants name the load parameters that all runs share.
const (
	valueProduceCPU = "produce_cpu_s_per_million"
	ValueConsumeCPU = "consume_cpu_s_per_million"
	ValueSaturated  = "records_per_s"
	ValueP99        = "response_p99_ms"
	ValueSustained  = "sustained_records_per_s"

	LoadRate     = "rate"     // records/s in the fixed-rate phase
	LoadRecords  = "records"  // number of records in the saturated phase
	LoadCapacity = "capacity" // maximum rate of the load generator, in records/s
)

func (m *Macro) Name() string { return "t" }

func (m *Macro) Described() map[string]any {
	d := map[string]any{"nodes": process.DefaultNodes, "rf": process.DefaultNodes,
		"partitions": process.DefaultPartitions, "acks": "all", "record_bytes": macroRecordBytes,
		"warmup_s": m.warmup.Seconds(), "window_s": m.window.Seconds(), "read_turns": readTurns,
		"saturated_s": MacroSaturated.Seconds(), "saturated_turns": saturateTurns,
		"rate": fmt.Sprintf("%v of what base reaches in a probe, to two clusters at once", MacroLoad), "fsync": true}
	if m.settings != "" {
		d["settings"] = m.settings
	}
	if m.PastBudget {
		phase := pastBudgetStorage().Described()
		phase["warmup_s"], phase["window_s"] = pastBudgetWarmup.Seconds(), pastBudgetWindow.Seconds()
		d["past_budget"] = phase
	}
	return d
}

func (m *Macro) Metrics() []gate.Metric {
	if m.PastBudget {
		return append(gate.Default().Metrics, gate.Sustained())
	}
	return gate.Default().Metrics
}

func (m *Macro) Columns() []conclusion.Column {
	return []conclusion.Column{
		{Name: valueProduceCPU, Label: "produce, broker CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: ValueConsumeCPU, Label: "consume, broker CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: ValueSaturated, Label: "saturated, records/s", Scale: 1, Form: "%.0f"},
		{Name: ValueP99, Label: "response p99, ms", Scale: 1, Form: "%.2f"},
		{Name: ValueSustained, Label: "sustained, records/s", Scale: 1, Form: "%.0f"},
		{Name: conclusion.ValueDiskTraffic, Label: "sustained, disk B/replica B", Scale: 1, Form: "%.2f"},
		{Name: "response_p50", Label: "response p50, ms", Scale: 1e-6, Form: "%.2f"},
		{Name: "response_p999", Label: "response p99.9, ms", Scale: 1e-6, Form: "%.2f"},
		{Name: "response_max", Label: "response max, ms", Scale: 1e-6, Form: "%.2f"},
		{Name: "fsync_mean", Label: "fsync mean, ms", Scale: 1e-6, Form: "%.3f"},
		{Name: "entries_per_sync", Label: "log entries per sync", Scale: 1, Form: "%.1f"},
		{Name: "objects_per_batch", Label: "heap objects per batch", Scale: 1, Form: "%.2f"},
		{Name: "broker_cpu_1", Label: "node 1, produce, CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: "broker_cpu_2", Label: "node 2, produce, CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: "broker_cpu_3", Label: "node 3, produce, CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: "consume_cpu_1", Label: "node 1, consume, CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: "consume_cpu_2", Label: "node 2, consume, CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: "consume_cpu_3", Label: "node 3, consume, CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: "broker_rss", Label: "RSS of the brokers, MiB", Scale: 1.0 / conclusion.Mib, Form: "%.0f"},
		{Name: "client_cpu", Label: "client CPU-s/M", Scale: 1, Form: "%.3f"},
	}
}

// macroUnits declares the units of the values that only the Macro benchmark measures.
var macroUnits = []record.Unit{
	{Name: valueProduceCPU, Unit: "cpu-s/Mrecord", Better: "lower"},
	{Name: ValueConsumeCPU, Unit: "cpu-s/Mrecord", Better: "lower"},
	{Name: ValueSaturated, Unit: "records/s", Better: "higher"},
	{Name: ValueSustained, Unit: "records/s", Better: "higher"},
	{Name: ValueP99, Unit: "ms", Better: "lower"},
	{Name: "response_max", Unit: "ns", Better: "lower"},
	{Name: "consume_cpu_1", Unit: "cpu-s/Mrecord", Better: "lower"},
	{Name: "consume_cpu_2", Unit: "cpu-s/Mrecord", Better: "lower"},
	{Name: "consume_cpu_3", Unit: "cpu-s/Mrecord", Better: "lower"},
}

func (m *Macro) Units() (units []record.Unit) {
	known := record.Run{Units: slices.Concat(macroUnits, conclusion.SustainedUnits)}
	for _, c := range m.Columns() {
		u, _ := known.Unit(c.Name)
		units = append(units, u)
	}
	return units
}

// UpFlags are the flags of `dyno up` that process.StartCluster uses.
var UpFlags = []string{"--nodes", "--data", "--kafka-port", "--json"}

func (m *Macro) Check(ctx context.Context, p *Program, _ string) error {
	out, err := exec.CommandContext(ctx, p.Path, "up", "--help").CombinedOutput()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("%w: this commit does not support `dyno up` (%v): choose a later commit", process.ErrUsage,
			err)
	}
	need := UpFlags
	if m.settings != "" {
		need = append(need[:len(need):len(need)], "--config")
	}
	for _, flag := range need {
		if !strings.Contains(string(out), flag) {
			return fmt.Errorf("%w: `dyno up` does not support %s, which the benchmark needs: choose a later commit",
				process.ErrUsage, flag)
		}
	}
	return nil
}

// Probe measures the maximum throughput of the base commit once. All runs of both commits then produce at the fraction
// MacroLoad of the measured throughput.
func (m *Macro) Probe(ctx context.Context, p *Program, dir string, seed uint64) (map[string]float64, error) {
	t, err := m.Trial(p, dir, "probe", lab.LoadSpec{Warmup: m.warmup, Window: MacroProbe, Seed: seed%math.MaxInt32 + 1})
	if err != nil {
		return nil, err
	}
	got, err := t.Run(ctx)
	if err != nil {
		return nil, err
	}
	rep := record.Repetition{Status: record.OK}
	if err := t.Judge(&rep, got); err != nil {
		return nil, err
	}
	switch rep.Status {
	case record.Failed:
		return nil, fmt.Errorf("%w: %s", process.ErrViolation, rep.Problem)
	case record.Invalid:
		return nil, fmt.Errorf("%w: %s", process.ErrInvalid, rep.Problem)
	}
	reached := got.Load.Report.MsgsPerS
	return map[string]float64{
		LoadRate:    roundThreeDigits(reached * MacroLoad),
		LoadRecords: roundThreeDigits(reached * MacroSaturated.Seconds()), LoadCapacity: got.Load.Detail.Capacity,
	}, nil
}

// roundThreeDigits rounds to three significant digits.
func roundThreeDigits(v float64) float64 {
	out, err := strconv.ParseFloat(strconv.FormatFloat(v, 'e', 2, 64), 64)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return out
}

// Trial returns a lab.Trial that puts load on brokers started from the executable p. The directory dir must exist. The
// broker settings, if any, are written to that directory.
func (m *Macro) Trial(p *Program, dir, name string, spec lab.LoadSpec) (*lab.Trial, error) {
	spec.Partitions, spec.RF = process.DefaultPartitions, process.DefaultNodes
	spec.Acks, spec.SizeBytes = "all", macroRecordBytes
	t := &lab.Trial{Lab: m.lab, Http: m.http, Dyno: []string{p.Path}, Name: name, Nodes: process.DefaultNodes,
		Dir: filepath.Join(dir, "cluster"), Spec: spec, Overload: true}
	if m.settings == "" {
		return t, nil
	}
	var err error
	if t.Up, err = process.SettingsArgs(dir, m.settings); err != nil {
		return nil, err
	}
	return t, nil
}

func (m *Macro) Concurrent() int { return 2 }

func (m *Macro) Run(ctx context.Context, runs []Run, programOf func(int) (string, error)) ([]paired.Outcome, error) {
	outs := make([]paired.Outcome, len(runs))
	err := m.startNested(ctx, runs, programOf, nil, outs)
	for i, r := range runs {
		if err == nil && m.PastBudget && r.Profile == nil && outs[i].Status == paired.OK {
			err = m.runPastBudget(ctx, r, programOf, &outs[i])
		}
	}
	return outs, err
}

// startNested starts the brokers of runs[0] and recurses to start the brokers of the remaining runs. The slice up holds
// the clusters that the outer calls started. The innermost call measures all clusters.
func (m *Macro) startNested(ctx context.Context, runs []Run, programOf func(int) (string, error), up []*underTest,
	outs []paired.Outcome) error {
	if len(runs) == 0 {
		return m.measureTogether(ctx, up)
	}
	began, nested := time.Now(), false
	out, err := m.withCluster(ctx, runs[0], programOf, func(alive context.Context, u *underTest) error {
		if runs[0].Profile != nil {
			return m.runProfiled(alive, u, runs[0])
		}
		u.alive, nested = alive, true
		u.records = int64(runs[0].Turn.Load[LoadRecords])
		// Pass ctx instead of this cluster's own context, so that a crash of this cluster does not cancel the other
		// runs.
		err := m.startNested(ctx, runs[1:], programOf, append(up, u), outs[1:])
		return errors.Join(err, u.err)
	})
	out.Began, out.Seconds = began, time.Since(began).Seconds()
	outs[0] = out
	if err == nil && !nested && out.Status != paired.Failed { // a correctness violation ends the comparison
		return m.startNested(ctx, runs[1:], programOf, up, outs[1:])
	}
	return err
}

// measureTogether applies the fixed-rate load to all clusters at once. The clusters whose runs are still valid then
// take turns in the consume and saturate phases. The outcome of each cluster is stored in its err and rep fields.
func (m *Macro) measureTogether(ctx context.Context, up []*underTest) error {
	var loads sync.WaitGroup
	for _, u := range up {
		loads.Go(func() { u.err = m.produce(u.alive, u) })
	}
	loads.Wait()
	if whole := stillValid(up); len(whole) > 0 {
		if err := m.read(ctx, whole, readTurns, nil); err != nil {
			return err
		}
	}
	for turn := range saturateTurns {
		whole := stillValid(up)
		if turn%2 == 1 {
			slices.Reverse(whole)
		}
		for _, u := range whole {
			u.err = m.saturate(u.alive, u, u.records/saturateTurns)
		}
	}
	return ctx.Err()
}

// stillValid returns the clusters whose runs have had no error or problem so far.
func stillValid(up []*underTest) []*underTest {
	return slices.DeleteFunc(slices.Clone(up), func(u *underTest) bool {
		return u.err != nil || u.rep.Status != record.OK
	})
}

// withCluster starts fresh brokers for the run, calls the stages callback, and stops the brokers.
func (m *Macro) withCluster(ctx context.Context, r Run, programOf func(int) (string, error),
	stages func(context.Context, *underTest) error) (paired.Outcome, error) {
	t, trial := r.Turn, m.Trial
	if r.pastBudget || r.Profile != nil && r.Profile.metricAt(t.Place) == ValueSustained {
		trial = m.pastBudgetTrial
	}
	tr, err := trial(r.Program, r.Dir, RunName(t), lab.LoadSpec{Rate: t.Load[LoadRate], Capacity: t.Load[LoadCapacity],
		Warmup: m.warmup, Window: m.window, Seed: uint64(t.Number) + 1})
	if err != nil {
		return paired.Outcome{}, err
	}
	c, err := tr.Start(ctx)
	if err != nil && t.Side == paired.Head && !t.Null && !errors.Is(err, process.ErrNoSpace) {
		err = &BadHead{err}
	}
	if err != nil {
		return paired.Outcome{}, err
	}
	rep := &record.Repetition{Status: record.OK}
	out := paired.Outcome{}
	err = c.WhileUp(ctx, func(ctx context.Context) (err error) {
		if out.Program, err = oneProgram(c, programOf); err != nil {
			return err
		}
		return stages(ctx, &underTest{cluster: c, trial: tr, rep: rep, out: &out})
	})
	lost := c.Lost()
	if lost != "" && err == nil {
		err = errors.New(lost)
	}
	if lost == "" && errors.Is(err, process.ErrInvalid) {
		lost = "the brokers stopped answering"
	}
	if stopErr := c.Stop(); err == nil && stopErr != nil {
		lost, err = "the brokers did not shut down cleanly", stopErr
	}
	if lost != "" && ctx.Err() == nil && out.Program != "" &&
		!errors.Is(lab.BlameDisk(r.Dir, errors.New(lost)), process.ErrNoSpace) {
		// The failure is attributed to the commit under test, not to the benchmark harness. If the run has already
		// violated a guarantee, it keeps the status Failed. The brokers' stderr may contain local paths, so stderr is
		// printed but not stored in the result.
		if rep.Status != record.Failed {
			rep.Status, rep.Problem = record.Invalid, lost
		}
		m.lab.Warn(fmt.Sprintf("%s: %s (%v); %s", RunName(t), lost, err, c.Up.LastWords()))
		err = nil
	}
	out.Status, out.Problem, out.Values = rep.Status, rep.Problem, m.declaredValues(rep.Values)
	return out, err
}

// BadHead is an error that is specific to the head commit: the commit does not build, does not support the benchmark,
// or has brokers that do not start.
type BadHead struct{ Err error }

func (e *BadHead) Error() string { return e.Err.Error() }
func (e *BadHead) Unwrap() error { return e.Err }

// oneProgram returns the hash of the executable that all brokers run, or "several" if they differ.
func oneProgram(c *process.Cluster, programOf func(int) (string, error)) (one string, err error) {
	for i, n := range c.Nodes {
		hash, err := programOf(n.PID)
		if err != nil {
			return "", err
		}
		if i > 0 && hash != one {
			return "several", nil
		}
		one = hash
	}
	return one, nil
}

// produce writes records to the cluster at the fixed rate.
func (m *Macro) produce(ctx context.Context, u *underTest) error {
	got, err := u.trial.Load(ctx, u.cluster)
	if err == nil {
		err = u.trial.Judge(u.rep, got)
	}
	if err != nil || u.rep.Status != record.OK {
		return err
	}
	u.rep.Values[valueProduceCPU] = u.rep.Values["broker_cpu"]
	if q := got.Load.Report.Response; q != nil {
		u.rep.Values[ValueP99], u.rep.Values["response_max"] = float64(q.P99)/1e6, float64(q.Max)
	}
	u.stored = got.Load.Detail.Verification.Read
	if got.Load.Response == "" {
		return nil
	}
	response, err := hdr.Decode([]byte(got.Load.Response))
	if err != nil {
		return fmt.Errorf("decode response times: %w", err)
	}
	return u.out.SetResponse(response)
}

// saturate produces a fixed number of records as fast as the cluster accepts them. It measures the time until the
// partitions' end offsets cover all of the records. The records are sent in several rounds, and the durations of the
// rounds are summed.
func (m *Macro) saturate(ctx context.Context, u *underTest, records int64) error {
	full := *u.trial
	full.Spec.Rate, full.Spec.Warmup, full.Spec.Window, full.Spec.Records = 0, 0, 0, records
	full.Spec.Brokers = strings.Split(u.cluster.Bootstrap, ",")
	// Do not check whether the load generator is the bottleneck. That check would invalidate the faster commit's runs.
	full.Spec.Capacity, full.Spec.Probe = 0, -1
	m.lab.Progress.Say(full.Name, "saturate", "")
	res, err := lab.GenerateLoad(ctx, m.lab, full.Spec, nil)
	if err != nil {
		return err
	}
	full.MarkInvalid(u.rep, lab.TrialResult{Load: &res})
	if u.rep.Status == record.OK {
		u.written, u.took = u.written+float64(records), u.took+float64(records)/res.Report.MsgsPerS
		u.rep.Values[ValueSaturated] = u.written / u.took
	}
	return nil
}

// declaredValues returns the values for which this benchmark declares a unit.
func (m *Macro) declaredValues(values map[string]float64) map[string]float64 {
	out := map[string]float64{}
	for i, use := range conclusion.DiskUses(values) { // The lab declares these units.
		use.AddTo(out, i+1)
	}
	for _, u := range append(m.Units(), record.Unit{Name: ValueProfiled}) {
		if v, ok := values[u.Name]; ok {
			out[u.Name] = v
		}
	}
	return out
}
