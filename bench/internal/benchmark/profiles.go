package benchmark

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"dyno/bench/internal/process"
	"dyno/bench/record"
)

// Profiling has a run do only what a metric is taken from, or the first where that is "",
// and leave a CPU profile of each process. What else it measures is never compared.
type Profiling struct {
	Metric  string
	Load    map[string]float64 // that all runs offer
	Into    string             // directory
	Seconds int                // of a broker's profile
}

const (
	// ValueProfiled is what a profiled run measures: the CPU-seconds per million
	// records to which its profiles are scaled.
	ValueProfiled  = "profiled_cpu"
	ProfileSeconds = 3
	// profileSlack is what a window has beside its profile, which begins with the first
	// report of the generator and ends when three brokers have answered.
	profileSlack = 2 * time.Second
)

// File is that of one process's profile of the run in a directory of that name.
func (p *Profiling) File(run string, process int) string {
	return filepath.Join(p.Into, fmt.Sprintf("run-%s-process-%d.pprof", filepath.Base(run), process))
}

func (m *Macro) Phase(metric string) string {
	switch metric {
	case ValueConsumeCPU:
		return "consume"
	case ValueSaturated:
		return "produce as fast as it goes"
	case ValueSustained:
		return "produce past the WAL budget"
	}
	return "produce at a fixed rate"
}

// profiled is the part of a run that its profiles are of.
func (m *Macro) profiled(ctx context.Context, u *underTest, r Run) error {
	p, value := r.Profile, "broker_cpu"
	take := func(ctx context.Context, c *process.Cluster) error { // of every broker, all at once
		return c.Each(func(i int) error {
			url := process.AdminURL(c.Nodes[i].Admin, fmt.Sprintf("/debug/pprof/profile?seconds=%d", p.Seconds))
			return process.FetchInto(ctx, m.http, http.MethodGet, url, p.File(r.Dir, i+1))
		})
	}
	var err error
	if p.Metric == ValueConsumeCPU {
		value, err = ValueConsumeCPU, m.consumed(ctx, u, p.Seconds, take)
	} else {
		if p.Metric == ValueSaturated {
			u.trial.Spec.Rate = 0
		}
		u.trial.Spec.Window, u.trial.Beside = time.Duration(p.Seconds)*time.Second+profileSlack, take
		err = m.produce(ctx, u)
	}
	u.rep.Values = map[string]float64{ValueProfiled: u.rep.Values[value]}
	return err
}

// consumed writes a topic, reads it to learn how long that takes, and reads it again
// with profiles, for about twice as long as they last.
func (m *Macro) consumed(ctx context.Context, u *underTest, seconds int, take func(context.Context, *process.Cluster) error) error {
	if err := m.produce(ctx, u); err != nil || u.rep.Status != record.OK {
		return err
	}
	begun := time.Now()
	if err := m.read(ctx, []*underTest{u}, 1, nil); err != nil || u.rep.Status != record.OK {
		return err
	}
	turns := int(math.Ceil(2 * float64(seconds) * 2 / time.Since(begun).Seconds()))
	var beside sync.WaitGroup
	var takeErr error
	err := m.read(ctx, []*underTest{u}, turns, func() { beside.Go(func() { takeErr = take(ctx, u.cluster) }) })
	if beside.Wait(); err == nil {
		err = takeErr
	}
	return err
}
