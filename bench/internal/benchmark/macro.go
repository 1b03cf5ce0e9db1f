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
)

// Macro is the benchmark of a cluster: three brokers of one side, every record on three of them and
// answered when a majority has synced it. In one run: an open loop at a fixed rate,
// everything read back and then read again, and a fixed number of records as fast
// as the cluster takes them. Two runs that follow each other, one of each side, are alive
// together: they are loaded at the same time, for how long a sync takes varies from minute to
// minute, and with it how many records share one and what a record costs. They are read and
// saturated in turns.
type Macro struct {
	// PastBudget adds a last phase to each run, which measures gate.Sustained: see pastbudget.go.
	PastBudget bool

	lab            *lab.Lab
	http           *http.Client
	warmup, window time.Duration
	settings       string // of all brokers, as `dyno up --config` reads them; "" none
}

func NewMacro(l *lab.Lab, warmup, window time.Duration, settings string) *Macro {
	return &Macro{lab: l, http: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, warmup: warmup, window: window, settings: settings}
}

const (
	macroRecordBytes = 1024
	MacroSaturated   = 2 * time.Second // about how long the saturated part lasts for base
	saturateTurns    = 4               // in which it is done, so that a slow disk meets both sides
	MacroProbe       = 4 * time.Second
	// MacroLoad is the share of what base reaches that every run is offered, two at a time. At
	// half of it for both the generators, which share the cores with the brokers, came late.
	MacroLoad = 0.15

	// A block takes MacroBlock on two cores that others share, less where the disk is fast. A noisy
	// machine may need MacroBlocksMost.
	MacroBlock      = 60 * time.Second
	MacroBlocks     = 10
	MacroBlocksMost = 17
	MacroConfirm    = 8
)

// The names of the deciding metrics, which gate.Default and gate.Sustained use, and of the load that all runs offer.
const (
	valueProduceCPU = "produce_cpu_s_per_million"
	ValueConsumeCPU = "consume_cpu_s_per_million"
	ValueSaturated  = "records_per_s"
	ValueP99        = "response_p99_ms"
	ValueSustained  = "sustained_records_per_s"

	LoadRate     = "rate"     // records/s of the open loop
	LoadRecords  = "records"  // of the saturated part
	LoadCapacity = "capacity" // of the generator, records/s
)

func (m *Macro) Name() string { return "t" }

func (m *Macro) Described() map[string]any {
	d := map[string]any{"nodes": process.DefaultNodes, "rf": process.DefaultNodes, "partitions": process.DefaultPartitions, "acks": "all", "record_bytes": macroRecordBytes,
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
		{Name: valueProduceCPU, Label: "produce, broker CPU-s/M", Scale: 1, Form: "%.3f"}, {Name: ValueConsumeCPU, Label: "consume, broker CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: ValueSaturated, Label: "saturated, records/s", Scale: 1, Form: "%.0f"}, {Name: ValueP99, Label: "response p99, ms", Scale: 1, Form: "%.2f"},
		{Name: ValueSustained, Label: "sustained, records/s", Scale: 1, Form: "%.0f"},
		{Name: conclusion.ValueDiskTraffic, Label: "sustained, disk B/replica B", Scale: 1, Form: "%.2f"},
		{Name: "response_p50", Label: "response p50, ms", Scale: 1e-6, Form: "%.2f"}, {Name: "response_p999", Label: "response p99.9, ms", Scale: 1e-6, Form: "%.2f"},
		{Name: "response_max", Label: "response max, ms", Scale: 1e-6, Form: "%.2f"}, {Name: "fsync_mean", Label: "fsync mean, ms", Scale: 1e-6, Form: "%.3f"},
		{Name: "entries_per_sync", Label: "log entries per sync", Scale: 1, Form: "%.1f"}, {Name: "objects_per_batch", Label: "heap objects per batch", Scale: 1, Form: "%.2f"},
		{Name: "broker_cpu_1", Label: "node 1, produce, CPU-s/M", Scale: 1, Form: "%.3f"}, {Name: "broker_cpu_2", Label: "node 2, produce, CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: "broker_cpu_3", Label: "node 3, produce, CPU-s/M", Scale: 1, Form: "%.3f"}, {Name: "consume_cpu_1", Label: "node 1, consume, CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: "consume_cpu_2", Label: "node 2, consume, CPU-s/M", Scale: 1, Form: "%.3f"}, {Name: "consume_cpu_3", Label: "node 3, consume, CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: "broker_rss", Label: "RSS of the brokers, MiB", Scale: 1.0 / conclusion.Mib, Form: "%.0f"}, {Name: "client_cpu", Label: "client CPU-s/M", Scale: 1, Form: "%.3f"},
	}
}

// macroUnits are those of what only this benchmark measures.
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
	known := record.Run{Units: slices.Concat(macroUnits, lab.SustainedUnits)}
	for _, c := range m.Columns() {
		u, _ := known.Unit(c.Name)
		units = append(units, u)
	}
	return units
}

// UpFlags are those of `dyno up` that process.StartCluster uses.
var UpFlags = []string{"--nodes", "--data", "--kafka-port", "--json"}

func (m *Macro) Check(ctx context.Context, p *Program, _ string) error {
	out, err := exec.CommandContext(ctx, p.Path, "up", "--help").CombinedOutput()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("%w: it does not know `dyno up` (%v): choose a later commit", process.ErrUsage, err)
	}
	need := UpFlags
	if m.settings != "" {
		need = append(need[:len(need):len(need)], "--config")
	}
	for _, flag := range need {
		if !strings.Contains(string(out), flag) {
			return fmt.Errorf("%w: its `dyno up` does not know %s, which this lab uses: choose a later commit", process.ErrUsage, flag)
		}
	}
	return nil
}

// Probe saturates the base program once. A share of what it reaches, MacroLoad, is
// what every run of both sides is offered.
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
	return map[string]float64{LoadRate: threeDigits(reached * MacroLoad), LoadRecords: threeDigits(reached * MacroSaturated.Seconds()),
		LoadCapacity: got.Load.Detail.Capacity}, nil
}

// threeDigits rounds to three significant digits.
func threeDigits(v float64) float64 {
	out, err := strconv.ParseFloat(strconv.FormatFloat(v, 'e', 2, 64), 64)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return out
}

// Trial is a load on a cluster of a program in dir, which exists: the settings of all
// brokers, if there are any, are written into it.
func (m *Macro) Trial(p *Program, dir, name string, spec lab.LoadSpec) (*lab.Trial, error) {
	spec.Partitions, spec.RF, spec.Acks, spec.SizeBytes = process.DefaultPartitions, process.DefaultNodes, "all", macroRecordBytes
	t := &lab.Trial{Lab: m.lab, Http: m.http, Dyno: []string{p.Path}, Name: name, Nodes: process.DefaultNodes, Dir: filepath.Join(dir, "cluster"), Spec: spec, Overload: true}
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

func (m *Macro) Run(ctx context.Context, runs []Run, which func(int) (string, error)) ([]paired.Outcome, error) {
	outs := make([]paired.Outcome, len(runs))
	err := m.nest(ctx, runs, which, nil, outs)
	for i, r := range runs {
		if err == nil && m.PastBudget && r.Profile == nil && outs[i].Status == paired.OK {
			err = m.runPastBudget(ctx, r, which, &outs[i])
		}
	}
	return outs, err
}

// nest starts the brokers of the first of runs and, while they are idle, those of the others. up
// are the clusters around them: the innermost has all of them measured.
func (m *Macro) nest(ctx context.Context, runs []Run, which func(int) (string, error), up []*underTest, outs []paired.Outcome) error {
	if len(runs) == 0 {
		return m.together(ctx, up)
	}
	began, nested := time.Now(), false
	out, err := m.with(ctx, runs[0], which, func(alive context.Context, u *underTest) error {
		if runs[0].Profile != nil {
			return m.profiled(alive, u, runs[0])
		}
		u.alive, nested = alive, true
		u.records = int64(runs[0].Turn.Load[LoadRecords])
		err := m.nest(ctx, runs[1:], which, append(up, u), outs[1:]) // ctx, not alive: they do not end with these brokers
		return errors.Join(err, u.err)
	})
	out.Began, out.Seconds = began, time.Since(began).Seconds()
	outs[0] = out
	if err == nil && !nested && out.Status != paired.Failed { // a broken promise ends it all
		return m.nest(ctx, runs[1:], which, up, outs[1:])
	}
	return err
}

// together loads clusters at the same time, and has those that took it read and saturated in
// turns. What became of one is in its err and rep.
func (m *Macro) together(ctx context.Context, up []*underTest) error {
	var loads sync.WaitGroup
	for _, u := range up {
		loads.Go(func() { u.err = m.produce(u.alive, u) })
	}
	loads.Wait()
	if whole := stillWhole(up); len(whole) > 0 {
		if err := m.read(ctx, whole, readTurns, nil); err != nil {
			return err
		}
	}
	for turn := range saturateTurns {
		whole := stillWhole(up)
		if turn%2 == 1 {
			slices.Reverse(whole)
		}
		for _, u := range whole {
			u.err = m.saturate(u.alive, u, u.records/saturateTurns)
		}
	}
	return ctx.Err()
}

// stillWhole are those whose figures count so far.
func stillWhole(up []*underTest) []*underTest {
	return slices.DeleteFunc(slices.Clone(up), func(u *underTest) bool { return u.err != nil || u.rep.Status != record.OK })
}

// with runs stages on fresh brokers of a program.
func (m *Macro) with(ctx context.Context, r Run, which func(int) (string, error),
	stages func(context.Context, *underTest) error) (paired.Outcome, error) {
	t, trial := r.Turn, m.Trial
	if r.pastBudget || r.Profile != nil && r.Profile.Metric == ValueSustained {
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
		if out.Program, err = oneProgram(c, which); err != nil {
			return err
		}
		return stages(ctx, &underTest{cluster: c, trial: tr, rep: rep})
	})
	lost := c.Lost()
	if lost != "" && err == nil {
		err = errors.New(lost)
	}
	if lost == "" && errors.Is(err, process.ErrInvalid) {
		lost = "the brokers stopped answering"
	}
	if stopErr := c.Stop(); err == nil && stopErr != nil {
		lost, err = "the brokers did not end well", stopErr
	}
	if lost != "" && ctx.Err() == nil && out.Program != "" && !errors.Is(lab.BlameDisk(r.Dir, errors.New(lost)), process.ErrNoSpace) {
		// It speaks against the side, not against the lab; a broken promise says more. What
		// the brokers said may name places of this machine, which no result does.
		if rep.Status != record.Failed {
			rep.Status, rep.Problem = record.Invalid, lost
		}
		m.lab.Progress.Clear()
		fmt.Fprintf(m.lab.Opt.Err, "caution: %s: %s (%v); %s\n", RunName(t), lost, err, c.Up.LastWords())
		err = nil
	}
	out.Status, out.Problem, out.Values = rep.Status, rep.Problem, m.chosen(rep.Values)
	return out, err
}

// BadHead is an error that speaks against head alone: it does not build, cannot be asked
// what runs ask, or its brokers do not come up.
type BadHead struct{ Err error }

func (e *BadHead) Error() string { return e.Err.Error() }
func (e *BadHead) Unwrap() error { return e.Err }

// oneProgram is the program that all brokers run.
func oneProgram(c *process.Cluster, which func(int) (string, error)) (one string, err error) {
	for i, n := range c.Nodes {
		hash, err := which(n.PID)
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

// produce loads the cluster at the fixed rate.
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
	u.holds = got.Load.Detail.Verification.Read
	return nil
}

// saturate writes a fixed number of records as fast as the cluster takes them; the
// time until its end offsets show them is the measure, summed over all turns.
func (m *Macro) saturate(ctx context.Context, u *underTest, records int64) error {
	full := *u.trial
	full.Spec.Rate, full.Spec.Warmup, full.Spec.Window, full.Spec.Records = 0, 0, 0, records
	full.Spec.Brokers = strings.Split(u.cluster.Bootstrap, ",")
	// Held against the generator's capacity, the faster side would be the invalid one.
	full.Spec.Capacity, full.Spec.Probe = 0, -1
	m.lab.Progress.Say(full.Name, "saturate", "")
	res, err := lab.GenerateLoad(ctx, m.lab, full.Spec, nil)
	if err != nil {
		return err
	}
	if full.MarkInvalid(u.rep, lab.TrialResult{Load: &res}); u.rep.Status == record.OK {
		u.written, u.took = u.written+float64(records), u.took+float64(records)/res.Report.MsgsPerS
		u.rep.Values[ValueSaturated] = u.written / u.took
	}
	return nil
}

// chosen are the values that have a unit here.
func (m *Macro) chosen(values map[string]float64) map[string]float64 {
	out := map[string]float64{}
	for _, u := range append(m.Units(), record.Unit{Name: ValueProfiled}) {
		if v, ok := values[u.Name]; ok {
			out[u.Name] = v
		}
	}
	return out
}
