package benchmark

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/record"
)

// trial returns the workload of one benchmark repetition. Unless SuiteConfig.Burst is set, the brokers get the suite's
// storage settings and are first preloaded until they exceed their WAL budget and retention limit.
func (s *suite) trial(b *lab.CellEnv, spec lab.LoadSpec) (*lab.Trial, error) {
	t := b.Trial(s.cfg.Nodes, spec)
	if s.cfg.Burst {
		return t, nil
	}
	return t, t.PastBudget(s.cfg.storage(), "")
}

// pacedLoad holds the repetitions of a load with a fixed rate, and the WAL's activities during these repetitions.
type pacedLoad struct {
	reps   []record.Repetition
	phases []string
}

// measureSteady runs one measurement at full load, and then one for each of pacedArms. All measurements use the same
// brokers, because preloading the brokers with records takes as long as a measurement.
func (s *suite) measureSteady(ctx context.Context, b *lab.CellEnv) error {
	t, err := s.trial(b, s.cfg.spec())
	if err != nil {
		return err
	}
	for i := range s.paced {
		s.paced[i].reps = append(s.paced[i].reps, record.Repetition{Number: b.Rep.Number, Seed: b.Seed,
			Status: record.Invalid, Values: map[string]float64{},
			Problem: "not run, because an earlier load is not valid"})
	}
	err = t.WithCluster(ctx, func(ctx context.Context, c *process.Cluster) (err error) {
		b.Phase, err = s.loadOnce(ctx, t, c, conclusion.ArmSaturate, b.Rep)
		if err != nil || b.Rep.Status != record.OK {
			return err
		}
		for i, arm := range pacedArms {
			load := &s.paced[i]
			rep := &load.reps[len(load.reps)-1]
			t.Name = fmt.Sprintf("%s, repetition %d", conclusion.ArmTitle(arm), rep.Number)
			t.Fill, t.Spec = 0, s.cfg.pacedSpec(t.Spec, arm, b.Rep.Values["throughput"])
			rep.Status, rep.Problem = record.OK, ""
			phase, err := s.loadOnce(ctx, t, c, arm, rep)
			if phase != "" && !slices.Contains(load.phases, phase) {
				load.phases = append(load.phases, phase)
			}
			if err != nil || rep.Status == record.Failed {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, process.ErrStart) {
		return fmt.Errorf("%w (use --burst if the dyno binary does not support the steady-state settings)", err)
	}
	if err != nil || b.Rep.Status != record.OK || b.Rep.Number%floorEvery != 1 {
		return err
	}
	if err := b.Lab.Work.Settle(t.Dir); err != nil {
		return err
	}
	return s.measureFloor(ctx, b)
}

// loadOnce applies the trial's load to running brokers and checks whether the measurement is valid. It returns a
// description of the WAL's activity during the load.
func (s *suite) loadOnce(ctx context.Context, t *lab.Trial, c *process.Cluster, arm string,
	rep *record.Repetition) (phase string, err error) {
	t.Spec.Out, t.Spec.Capacity = conclusion.RepDir(s.files(), arm, rep.Number), s.capacity
	if err := os.MkdirAll(t.Spec.Out, 0o755); err != nil {
		return "", err
	}
	start := time.Now()
	m, err := t.Load(ctx, c)
	rep.Seconds = time.Since(start).Seconds()
	if errors.Is(err, process.ErrInvalid) { // An unresponsive cluster invalidates only this measurement.
		rep.Status, rep.Problem = record.Invalid, err.Error()
		return "", nil
	}
	if err == nil {
		err = t.Judge(rep, m)
	}
	if err != nil {
		return "", err
	}
	s.capacity = cmp.Or(m.Load.Detail.Capacity, s.capacity)
	if rep.Status != record.Failed { // A correctness violation takes precedence over a node exit.
		err = c.Whole()
	}
	return m.Watch.Phase(), err
}

// addPaced adds the repetitions of pacedArms to the result. Each of them ran after the full-load repetition that has
// the same number.
func (s *suite) addPaced(run *record.Run) {
	for i, load := range s.paced {
		arm := record.Arm{Name: pacedArms[i], Params: s.cfg.params(), Repetitions: load.reps}
		if len(load.phases) > 0 {
			arm.Observed = map[string]string{conclusion.ObservedPhase: strings.Join(load.phases, ",")}
		}
		run.Arms = append(run.Arms, arm)
	}
	for i, arm := range run.Arms {
		for n := range arm.Repetitions {
			arm.Repetitions[n].Order = n*len(run.Arms) + i + 1
		}
	}
}
