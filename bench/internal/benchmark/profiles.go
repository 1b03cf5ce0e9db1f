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

// Profiling restricts a run to the phase that measures Metric, or to the first phase if Metric is "". The run writes a
// CPU profile of each process. The other measurements of a profiled run are never compared.
type Profiling struct {
	Metric  string
	Load    map[string]float64 // workload parameters, such as the rate, that all runs share
	Into    string             // directory for the profiles
	Seconds int                // how long each broker is profiled
}

const (
	// ValueProfiled names the only value that a profiled run reports, the CPU-seconds per million records. The run's
	// profiles are scaled to this value.
	ValueProfiled  = "profiled_cpu"
	ProfileSeconds = 3
	// profileSlack extends the measurement window so that the load lasts as long as profiling does. Profiling starts at
	// the load generator's first progress report and ends when all three brokers have responded.
	profileSlack = 2 * time.Second
)

// File returns the path of one process's CPU profile. The argument run is the data directory of the benchmark run.
func (p *Profiling) File(run string, process int) string {
	return filepath.Join(p.Into, fmt.Sprintf("run-%s-process-%d.pprof", filepath.Base(run), process))
}

func (m *Macro) Phase(metric string) string {
	switch metric {
	case ValueConsumeCPU:
		return "consume"
	case ValueSaturated:
		return "produce at saturation"
	case ValueSustained:
		return "produce past the WAL budget"
	}
	return "produce at a fixed rate"
}

// runProfiled runs only the benchmark phase that was selected for profiling, and saves the CPU profiles.
func (m *Macro) runProfiled(ctx context.Context, u *underTest, r Run) error {
	p, value := r.Profile, "broker_cpu"
	take := func(ctx context.Context, c *process.Cluster) error { // profiles all brokers in parallel
		return c.Each(func(i int) error {
			url := process.AdminURL(c.Nodes[i].Admin, fmt.Sprintf("/debug/pprof/profile?seconds=%d", p.Seconds))
			return process.FetchInto(ctx, c.AdminClient(m.http), http.MethodGet, url, p.File(r.Dir, i+1))
		})
	}
	var err error
	if p.Metric == ValueConsumeCPU {
		value, err = ValueConsumeCPU, m.profileConsume(ctx, u, p.Seconds, take)
	} else {
		if p.Metric == ValueSaturated {
			u.trial.Spec.Rate = 0
		}
		u.trial.Spec.Window, u.trial.During = time.Duration(p.Seconds)*time.Second+profileSlack, take
		err = m.produce(ctx, u)
	}
	u.rep.Values = map[string]float64{ValueProfiled: u.rep.Values[value]}
	return err
}

// profileConsume writes a topic and reads it to time one pass. It then profiles the brokers while it rereads the topic
// for about twice the duration of the profile.
func (m *Macro) profileConsume(ctx context.Context, u *underTest, seconds int,
	take func(context.Context, *process.Cluster) error) error {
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
	beside.Wait()
	if err == nil {
		err = takeErr
	}
	return err
}
