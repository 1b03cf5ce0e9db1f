package benchmark

import (
	"context"
	"fmt"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/record"
)

// The floor runs after the first of every floorEvery repetitions. It has no state that must settle, so its warm-up is
// short, and its windows are at most floorWindow.
const (
	floorEvery  = 3
	floorWarmup = 500 * time.Millisecond
	floorWindow = 3 * time.Second
)

// floorProducersMax is the number of producers above which the floor's own loop would be the cost; see package floor.
const floorProducersMax = 64

// measureFloor puts the loads of a finished repetition on the floor, and adds the floor's values to that repetition. A
// failure of the floor says nothing about dyno, so it only leaves a note.
func (s *suite) measureFloor(ctx context.Context, b *lab.CellEnv) error {
	if s.cfg.Producers > floorProducersMax {
		return nil
	}
	t := b.FloorTrial(s.cfg.Nodes, s.cfg.spec(), s.cfg.WALBudget)
	t.Name = "the floor"
	err := t.WithCluster(ctx, func(ctx context.Context, c *process.Cluster) error {
		err := s.loadFloor(ctx, t, c, conclusion.ArmSaturate, b.Rep)
		for i := 0; i < len(pacedArms) && err == nil; i++ {
			t.Spec = s.cfg.pacedSpec(t.Spec, pacedArms[i], b.Rep.Values["throughput"])
			reps := s.paced[i].reps
			err = s.loadFloor(ctx, t, c, pacedArms[i], &reps[len(reps)-1])
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		b.Lab.CautionOnce(fmt.Sprint("the floor was not measured: ", err))
	}
	return ctx.Err()
}

func (s *suite) loadFloor(ctx context.Context, t *lab.Trial, c *process.Cluster, arm string,
	dyno *record.Repetition) error {
	if dyno.Status != record.OK {
		return nil
	}
	t.Name = conclusion.ArmTitle(arm) + ", the floor"
	t.Spec.Warmup, t.Spec.Window = min(t.Spec.Warmup, floorWarmup), min(t.Spec.Window, floorWindow)
	t.Spec.Capacity = s.capacity
	m, err := t.Load(ctx, c)
	if err != nil {
		return err
	}
	floor := record.Repetition{Status: record.OK}
	if err := t.Judge(&floor, m); err != nil {
		return err
	}
	if floor.Status != record.OK {
		t.Lab.CautionLast(t.Name + " is not counted: " + floor.Problem)
		return nil
	}
	conclusion.AddFloor(dyno.Values, floor.Values)
	return nil
}
