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

// measureSteady runs one measurement at full load and one at half load. Both measurements use the same brokers, because
// preloading the brokers with records takes as long as a measurement. The second measurement produces at half of the
// rate that the first reached.
func (s *suite) measureSteady(ctx context.Context, b *lab.CellEnv) error {
	t, err := s.trial(b, s.cfg.spec())
	if err != nil {
		return err
	}
	half := record.Repetition{Number: b.Rep.Number, Seed: b.Seed, Status: record.Invalid, Values: map[string]float64{},
		Problem: "the preceding full load is not valid, so the half-load rate is unknown"}
	err = t.WithCluster(ctx, func(ctx context.Context, c *process.Cluster) (err error) {
		b.Phase, err = s.loadOnce(ctx, t, c, conclusion.ArmSaturate, b.Rep)
		if err != nil || b.Rep.Status != record.OK {
			return err
		}
		t.Name = fmt.Sprintf("%s, repetition %d", conclusion.ArmTitle(conclusion.ArmHalf), half.Number)
		t.Fill, t.Spec.Rate, t.Spec.Window = 0, b.Rep.Values["throughput"]/2, s.cfg.HalfWindow
		half.Status, half.Problem = record.OK, ""
		phase, err := s.loadOnce(ctx, t, c, conclusion.ArmHalf, &half)
		if phase != "" && !slices.Contains(s.halfPhases, phase) {
			s.halfPhases = append(s.halfPhases, phase)
		}
		return err
	})
	s.halves = append(s.halves, half)
	if errors.Is(err, process.ErrStart) {
		return fmt.Errorf("%w (use --burst if the dyno binary does not support the steady-state settings)", err)
	}
	return err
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

// addHalves adds the half-load repetitions to the result. Each of them ran directly after the full-load repetition that
// has the same number.
func (s *suite) addHalves(run *record.Run) {
	for i := range s.halves {
		run.Arms[0].Repetitions[i].Order, s.halves[i].Order = 2*i+1, 2*i+2
	}
	arm := record.Arm{Name: conclusion.ArmHalf, Params: s.cfg.params(), Repetitions: s.halves}
	if len(s.halfPhases) > 0 {
		arm.Observed = map[string]string{conclusion.ObservedPhase: strings.Join(s.halfPhases, ",")}
	}
	run.Arms = append(run.Arms, arm)
}
