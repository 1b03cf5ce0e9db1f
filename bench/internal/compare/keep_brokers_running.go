package compare

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"sync"

	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/lab"
	"dyno/bench/paired"
)

// keptRunning is the paired.Environment of benchmark.Macro. It relinks the binaries and restarts
// the brokers only when the plan assigns new link orders.
type keptRunning struct {
	*execution
	macro   *benchmark.Macro
	layouts map[paired.Side]uint32
}

// environment returns the environment that performs the runs of the benchmark.
func (c *execution) environment() paired.Environment {
	if macro, ok := c.benchmark.(*benchmark.Macro); ok {
		return &keptRunning{execution: c, macro: macro}
	}
	return c
}

// stopBrokers stops the brokers that the benchmark has kept running, if any.
func (c *execution) stopBrokers() error {
	if macro, ok := c.benchmark.(*benchmark.Macro); ok {
		return macro.Stop()
	}
	return nil
}

// Link keeps the last brokers of the comparison for the profiled runs, if the disk has room. These runs decide nothing,
// so they need no new link orders. Their ledger has the hashes of the binaries that ran, beside unused link orders.
func (k *keptRunning) Link(ctx context.Context, s paired.Slot, a paired.Assignment) (map[paired.Side]string, error) {
	if maps.Equal(a.Layouts, k.layouts) || k.canProfileRunning() {
		k.layouts = a.Layouts
		return k.hashes(), nil
	}
	var stopErr error
	var stopping sync.WaitGroup
	stopping.Go(func() { stopErr = k.macro.Stop() })
	hashes, err := k.execution.Link(ctx, s, a)
	stopping.Wait()
	if stopErr != nil || err != nil {
		return nil, errors.Join(stopErr, err)
	}
	k.layouts = a.Layouts
	return hashes, k.execution.Rest(ctx, s)
}

// canProfileRunning reports whether the next block is profiled and can use the brokers that are running.
func (k *keptRunning) canProfileRunning() bool {
	if k.profile == nil || k.null {
		return false
	}
	return k.macro.Running() && lab.RequireFree(k.lab.Work.Path, k.cfg.diskNeed()) == nil
}

func (k *keptRunning) Rest(context.Context, paired.Slot) error { return nil }

// Look counts the running brokers as the lab's own work. The kernel does so only after they have exited.
func (k *keptRunning) Look() paired.Reading {
	r := paired.Look()
	r.Own += k.macro.CPU() + k.lab.Disks.CPU()
	return r
}

func (k *keptRunning) Run(ctx context.Context, turns []paired.Turn) iter.Seq2[paired.Outcome, error] {
	return func(yield func(paired.Outcome, error) bool) {
		k.lab.Progress.Done, k.lab.Progress.Total = turns[0].Done, turns[0].Of
		if k.cfg.Sequential() && k.profile == nil { // The rule asks for one block at a time, so the total is unknown.
			k.lab.Progress.Total = 0
		}
		var runs []benchmark.Run
		for _, t := range turns {
			k.lab.Work.Next++
			runs = append(runs, benchmark.Run{Program: k.programs[t.Side], Dir: fmt.Sprintf("%06d", k.lab.Work.Next),
				Turn: t, Profile: k.profile})
		}
		outs, err := k.macro.Run(ctx, runs, k.programOf)
		if err != nil {
			yield(paired.Outcome{}, lab.BlameDisk(k.lab.Work.Path, err))
			return
		}
		for i, out := range outs {
			out.Dir = runs[i].Dir
			if !yield(out, nil) {
				return
			}
		}
	}
}
