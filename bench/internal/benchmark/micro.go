package benchmark

import (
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
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/micro"
	"dyno/bench/paired"
	"dyno/bench/record"
)

// Micro runs package bench/micro of each side's own commit, in a measuring
// child of that side's program: what is measured is not the broker from outside but
// its parts from inside, so the driver belongs to the commit.
//
// The four runs of a block are alive at the same time and work in short rounds, one
// at a time in the order of the block, again and again. So what a shared machine
// does for a second or more meets both sides alike.
type Micro struct {
	Lab   *lab.Lab
	Scale int    // of a run's work, see micro.Spec; 0 but in tests
	Work  string // what a run does, in the words of the program that was checked first
}

// MicroBlock is about how long a block takes on two cores that others share.
const MicroBlock = 14 * time.Second

func (m *Micro) Name() string              { return "micro" }
func (m *Micro) Described() map[string]any { return map[string]any{"work": m.Work} }

// microPart is a part of a run, and its name for people.
type microPart struct{ name, label string }

var microParts = []microPart{
	{"produce", "one node, produce"}, {"fetch", "one node, fetch"}, {"append", "append to the log"}, {"decode", "decode a batch"},
}

func (m *Micro) Metrics() (metrics []gate.Metric) {
	for _, part := range microParts {
		metrics = append(metrics, gate.Metric{Name: part.name + "_cpu", Effect: 0.02, Bound: 0.05})
	}
	return metrics
}

func (m *Micro) Columns() (columns []conclusion.Column) {
	for _, part := range microParts {
		columns = append(columns, conclusion.Column{Name: part.name + "_cpu", Label: part.label + ", CPU-s/M", Scale: 1, Form: "%.4f"})
	}
	for _, part := range microParts {
		columns = append(columns, conclusion.Column{Name: part.name + "_rate", Label: part.label + ", records/s", Scale: 1, Form: "%.0f"})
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

// Check runs a round, and demands that both programs do the same in it.
func (m *Micro) Check(ctx context.Context, p *Program, dir string) error {
	short := Micro{Lab: m.Lab, Scale: 100}
	outs, did, died, err := short.ask(ctx, []Run{{Program: p, Dir: dir}}, func(int) (string, error) { return "", nil })
	err = errors.Join(err, died)
	if err != nil && strings.Contains(err.Error(), fmt.Sprintf("unknown work %q", lab.WorkMicro)) {
		return fmt.Errorf("%w: it is too old for --micro: choose a later commit, or leave out --micro", process.ErrUsage)
	}
	if err == nil && outs[0].Status != paired.OK {
		err = fmt.Errorf("%w: %s", process.ErrViolation, outs[0].Problem)
	}
	if err != nil {
		return err
	}
	if m.Work == "" {
		m.Work = did
	} else if did != m.Work {
		return fmt.Errorf("%w: with --micro head does other work (%s) than base (%s), so their times cannot be compared: leave out --micro", process.ErrUsage, did, m.Work)
	}
	return nil
}

func (m *Micro) Probe(context.Context, *Program, string, uint64) (map[string]float64, error) {
	return nil, nil // the amount of work is fixed
}

func (m *Micro) Concurrent() int { return RunsPerBlock }

func (m *Micro) Run(ctx context.Context, runs []Run, which func(int) (string, error)) ([]paired.Outcome, error) {
	m.Lab.Progress.Say(runs[0].Turn.Slot.String(), "measure", "")
	outs, _, died, err := m.ask(ctx, runs, which)
	if died != nil && err == nil {
		m.Lab.Progress.Clear()
		fmt.Fprintf(m.Lab.Opt.Err, "caution: %v\n", died)
	}
	return outs, err
}

// roundMax is far more than a round of any part takes: a program that needs it hangs.
const roundMax = 2 * time.Minute

// partOf is the part that a metric is taken from.
func partOf(metric string) microPart {
	at := slices.IndexFunc(microParts, func(p microPart) bool { return p.name+"_cpu" == metric })
	return microParts[max(at, 0)]
}

func (m *Micro) Phase(metric string) string { return partOf(metric).label }

// ask runs the work in a child of each run's program. did says what that was, in words. died has the errors of children that ended early
// or hang: these speak against their side, and the others go on.
func (m *Micro) ask(ctx context.Context, runs []Run, which func(int) (string, error)) (outs []paired.Outcome, did string, died, err error) {
	outs = make([]paired.Outcome, len(runs))
	jobs, errs := make([]process.Job, len(runs)), make([]error, len(runs))
	for i, r := range runs {
		spec := micro.Spec{Dir: r.Dir, Seed: uint64(r.Turn.Number) + 1, Scale: m.Scale}
		if p := r.Profile; p != nil {
			spec.Part, spec.Profile = partOf(p.Metric).name, p.File(r.Dir, 1)
		}
		jobs[i] = process.Job{Name: "the measuring process", Argv: []string{r.Program.Path, "bench", "child"}, Work: lab.WorkMicro,
			Spec: spec, Silence: roundMax, Progress: func(pid int, _ json.RawMessage) { outs[i].Program, errs[i] = which(pid) }}
	}
	results, early, err := process.RunEachInterleaved[micro.Result](ctx, jobs)
	var failed *process.JobError
	if errors.Is(err, process.ErrViolation) && errors.As(err, &failed) {
		return broken(outs[:failed.Index+1], err), "", nil, nil
	}
	if err = errors.Join(err, errors.Join(errs...)); err != nil {
		return nil, "", nil, err
	}
	for i, r := range runs {
		if early[i] != nil { // what it said may name places of this machine, which no result does
			outs[i].Began, outs[i].Status, outs[i].Problem = time.Now(), paired.Invalid, "its process ended early, or hung"
			died = errors.Join(died, fmt.Errorf("%s: %w", r.Turn.Side, early[i]))
			continue
		}
		res := results[i]
		if p := r.Profile; p != nil {
			if _, err := os.Stat(p.File(r.Dir, 1)); errors.Is(err, fs.ErrNotExist) {
				return nil, "", nil, fmt.Errorf("%s is too old to take a profile with --micro", r.Turn.Side)
			}
			res.Values = map[string]float64{ValueProfiled: res.Values[partOf(p.Metric).name+"_cpu"]}
		}
		outs[i].Status, outs[i].Values, outs[i].Began, outs[i].Seconds, did = paired.OK, res.Values, res.Began, res.Seconds, res.Work
	}
	return outs, did, died, nil
}

// broken are the outcomes up to the one that broke a promise.
func broken(outs []paired.Outcome, err error) []paired.Outcome {
	for i := range outs {
		outs[i].Began, outs[i].Status, outs[i].Problem = time.Now(), paired.Invalid, "a later run of the block broke a promise"
	}
	last := &outs[len(outs)-1]
	last.Status, last.Problem = paired.Failed, err.Error()
	return outs
}
