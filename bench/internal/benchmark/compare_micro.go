package benchmark

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"dyno/bench/gate"
	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/micro"
	"dyno/bench/paired"
	"dyno/bench/record"
)

// Micro runs package bench/micro in a child process, which is started from the binary of the commit under test. Micro
// measures internal components of the broker, so the driver must come from the same commit as those components.
//
// The four runs of a block are active at the same time. They execute in short time slices, round-robin. So any
// disturbance of the machine that lasts a second or more affects both commits equally.
type Micro struct {
	Lab   *lab.Lab
	Scale int    // see micro.Spec; 0 except in tests
	Work  string // description of the workload, from the first executable passed to Check
}

// MicroBlock is the approximate duration of a block on two shared cores.
const MicroBlock = 14 * time.Second

func (m *Micro) Name() string              { return "micro" }
func (m *Micro) Described() map[string]any { return map[string]any{"work": m.Work} }

// microPart is one part of the microbenchmark's workload, with its display label.
type microPart struct{ name, label string }

var microParts = []microPart{
	{"produce", "one node, produce"}, {"fetch", "one node, fetch"}, {"append", "append to the log"},
	{"decode", "decode a batch"},
}

func (m *Micro) Metrics() (metrics []gate.Metric) {
	for _, part := range microParts {
		metrics = append(metrics, anybroker.Relinked.Metric(part.name+"_cpu", anybroker.CPU))
	}
	return metrics
}

func (m *Micro) Columns() (columns []conclusion.Column) {
	for _, part := range microParts {
		columns = append(columns,
			conclusion.Column{Name: part.name + "_cpu", Label: part.label + ", CPU-s/M", Scale: 1, Form: "%.4f"})
	}
	for _, part := range microParts {
		columns = append(columns,
			conclusion.Column{Name: part.name + "_rate", Label: part.label + ", records/s", Scale: 1, Form: "%.0f"})
	}
	return columns
}

func (m *Micro) Units() (units []record.Unit) {
	for _, part := range microParts {
		units = append(units, record.Unit{Name: part.name + "_cpu", Unit: "cpu-s/Mrecord", Better: "lower"},
			record.Unit{Name: part.name + "_rate", Unit: "records/s", Better: "higher"})
	}
	return units
}

// Check runs a short round of the workload. It returns an error if the two compared commits have different workloads.
func (m *Micro) Check(ctx context.Context, p *Program, dir string) error {
	short := Micro{Lab: m.Lab, Scale: 100}
	noProgram := func(int) (string, error) { return "", nil }
	outs, did, died, err := short.runChildren(ctx, []Run{{Program: p, Dir: dir}}, noProgram)
	err = errors.Join(err, died)
	if err != nil && strings.Contains(err.Error(), fmt.Sprintf("unknown work %q", lab.WorkMicro)) {
		return fmt.Errorf("%w: the commit is too old for --micro: choose a later commit, or omit --micro",
			process.ErrUsage)
	}
	if err == nil && outs[0].Status != paired.OK {
		err = fmt.Errorf("%w: %s", process.ErrViolation, outs[0].Problem)
	}
	if err != nil {
		return err
	}
	if m.Work = cmp.Or(m.Work, did); did != m.Work {
		return fmt.Errorf("%w: the --micro workload of head (%s) differs from that of base (%s), so their times "+
			"cannot be compared: omit --micro", process.ErrUsage, did, m.Work)
	}
	return nil
}

func (m *Micro) Probe(context.Context, *Program, string, uint64) (map[string]float64, error) {
	return nil, nil // the amount of work is fixed
}

func (m *Micro) Concurrent() int { return RunsPerBlock }

func (m *Micro) Run(ctx context.Context, runs []Run, programOf func(int) (string, error)) ([]paired.Outcome, error) {
	m.Lab.Progress.Say(runs[0].Turn.Slot.String(), "measure", "")
	outs, _, died, err := m.runChildren(ctx, runs, programOf)
	if died != nil && err == nil {
		m.Lab.Warn(fmt.Sprint(died))
	}
	return outs, err
}

// roundTimeout limits one round of the workload. A normal round is far shorter, so a program that exceeds the limit is
// considered hung.
const roundTimeout = 2 * time.Minute

// partOf returns the part of the workload that measures the metric.
func partOf(metric string) microPart {
	at := slices.IndexFunc(microParts, func(p microPart) bool { return p.name+"_cpu" == metric })
	return microParts[max(at, 0)]
}

func (m *Micro) Phase(metric string) string { return partOf(metric).label }

// runChildren runs the workload in one child process per run, using that run's binary. It returns a description of the
// workload (did) and the error of each child that crashed or hung (died). Such an error counts against the child's
// commit, and the other children continue.
func (m *Micro) runChildren(ctx context.Context, runs []Run,
	programOf func(int) (string, error)) (outs []paired.Outcome, did string, died, err error) {
	outs = make([]paired.Outcome, len(runs))
	jobs, errs := make([]process.Job, len(runs)), make([]error, len(runs))
	for i, r := range runs {
		spec := micro.Spec{Dir: r.Dir, Seed: uint64(r.Turn.Number) + 1, Scale: m.Scale}
		if p := r.Profile; p != nil {
			spec.Part, spec.Profile = partOf(p.Metric).name, p.File(r.Dir, 1)
		}
		jobs[i] = process.Job{Name: "the measuring process", Argv: []string{r.Program.Path, "bench", "child"},
			Work: lab.WorkMicro, Spec: spec, Silence: roundTimeout,
			Progress: func(pid int, _ json.RawMessage) { outs[i].Program, errs[i] = programOf(pid) }}
	}
	results, early, err := process.RunEachInterleaved[micro.Result](ctx, jobs)
	var failed *process.JobError
	if errors.Is(err, process.ErrViolation) && errors.As(err, &failed) {
		return violationOutcomes(outs[:failed.Index+1], err), "", nil, nil
	}
	if err = errors.Join(err, errors.Join(errs...)); err != nil {
		return nil, "", nil, err
	}
	for i, r := range runs {
		if early[i] != nil { // the error may contain local paths, so it is not stored in the result
			outs[i].Began = time.Now()
			outs[i].Status = paired.Invalid
			outs[i].Problem = "the measuring process crashed or hung"
			died = errors.Join(died, fmt.Errorf("%s: %w", r.Turn.Side, early[i]))
			continue
		}
		res := results[i]
		if p := r.Profile; p != nil {
			if _, err := os.Stat(p.File(r.Dir, 1)); errors.Is(err, fs.ErrNotExist) {
				return nil, "", nil, fmt.Errorf("the %s commit is too old to be profiled with --micro", r.Turn.Side)
			}
			res.Values = map[string]float64{ValueProfiled: res.Values[partOf(p.Metric).name+"_cpu"]}
		}
		outs[i].Status = paired.OK
		outs[i].Values = res.Values
		outs[i].Began = res.Began
		outs[i].Seconds = res.Seconds
		did = res.Work
	}
	return outs, did, died, nil
}

// violationOutcomes marks the last outcome in the list as failed, with err as the reason. It marks all other outcomes
// as invalid.
func violationOutcomes(outs []paired.Outcome, err error) []paired.Outcome {
	for i := range outs {
		outs[i].Began = time.Now()
		outs[i].Status = paired.Invalid
		outs[i].Problem = "a later run of the block violated a guarantee"
	}
	last := &outs[len(outs)-1]
	last.Status, last.Problem = paired.Failed, err.Error()
	return outs
}
