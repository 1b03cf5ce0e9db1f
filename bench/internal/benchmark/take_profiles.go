package benchmark

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"dyno/bench/attribute"
	"dyno/bench/internal/process"
	"dyno/bench/record"

	"github.com/google/pprof/profile"
)

// Profiling restricts a run to the phase that measures Metric, or to the first phase if Metric is "". The run writes a
// CPU profile of each process. The other measurements of a profiled run are never compared.
type Profiling struct {
	Metric  string
	Load    map[string]float64 // workload parameters, such as the rate, that all runs share
	Into    string             // directory for the profiles
	Seconds int                // how long each broker is profiled
	// WaitMetric, if set, selects the phase in which the second run of each commit in a block takes the profiles that
	// show waiting. That run takes no CPU profile, because the wall-clock profiler would distort it.
	WaitMetric string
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

// TakesWaits reports whether the run at the given place in its block, from 1, profiles waiting instead of CPU time.
func (p *Profiling) TakesWaits(place int) bool { return p.WaitMetric != "" && place > RunsPerBlock/2 }

// metricAt returns the metric whose phase is profiled at the given place in a block.
func (p *Profiling) metricAt(place int) string {
	if p.TakesWaits(place) {
		return p.WaitMetric
	}
	return p.Metric
}

// WaitFile is like File, for a profile that shows waiting.
func (p *Profiling) WaitFile(run string, process int, source attribute.Source) string {
	return p.File(run, process) + "." + string(source)
}

var waitRoutes = map[attribute.Source]string{attribute.WallProfile: "/debug/fgprof",
	attribute.BlockProfile: "/debug/pprof/block", attribute.MutexProfile: "/debug/pprof/mutex"}

// take profiles all brokers of a run in parallel.
func (p *Profiling) take(ctx context.Context, client *http.Client, c *process.Cluster, r Run) error {
	if client = c.AdminClient(client); p.TakesWaits(r.Turn.Place) {
		return p.takeWaits(ctx, client, c, r.Dir)
	}
	return c.Each(func(i int) error {
		url := process.AdminURL(c.Nodes[i].Admin, fmt.Sprintf("/debug/pprof/profile?seconds=%d", p.Seconds))
		return process.FetchInto(ctx, client, http.MethodGet, url, p.File(r.Dir, i+1))
	})
}

// takeWaits fetches all wait profiles of all brokers at once.
func (p *Profiling) takeWaits(ctx context.Context, client *http.Client, c *process.Cluster, run string) error {
	var fetches sync.WaitGroup
	for i, node := range c.Nodes {
		for source, route := range waitRoutes {
			url := process.AdminURL(node.Admin, fmt.Sprintf("%s?seconds=%d", route, p.Seconds))
			// An old commit may lack the route. The file is then empty, and the result names the missing profile.
			fetches.Go(func() { _ = process.FetchInto(ctx, client, http.MethodGet, url, p.WaitFile(run, i+1, source)) })
		}
	}
	fetches.Wait()
	return ctx.Err()
}

// ReadWaits returns the wait profiles of a run, without those that are missing or unreadable.
func (p *Profiling) ReadWaits(run string) map[attribute.Source][]*profile.Profile {
	found := map[attribute.Source][]*profile.Profile{}
	for source := range waitRoutes {
		for i := range process.DefaultNodes {
			raw, err := os.ReadFile(p.WaitFile(run, i+1, source))
			if err != nil {
				continue
			}
			if taken, err := profile.ParseData(raw); err == nil {
				found[source] = append(found[source], taken)
			}
		}
	}
	return found
}

func (m *Macro) Phase(metric string) string {
	switch metric {
	case ValueConsumeCPU:
		return "consume"
	case ValueSaturated, valueBurstCPU:
		return "produce at saturation"
	case ValueSustained:
		return "produce past the WAL budget"
	}
	return "produce at a fixed rate"
}

// runProfiled runs only the benchmark phase that was selected for profiling, and saves the profiles.
func (m *Macro) runProfiled(ctx context.Context, u *underTest, r Run) error {
	p, value := r.Profile, "broker_cpu"
	take := func(ctx context.Context, c *process.Cluster) error { return p.take(ctx, m.http, c, r) }
	var err error
	if metric := p.metricAt(r.Turn.Place); metric == ValueConsumeCPU {
		value, err = ValueConsumeCPU, m.profileConsume(ctx, u, p.Seconds, take)
	} else {
		if metric == ValueSaturated {
			u.trial.Spec.Rate = 0
		}
		u.trial.Spec.Window, u.trial.During = time.Duration(p.Seconds)*time.Second+profileSlack, take
		if p.TakesWaits(r.Turn.Place) {
			return produceUnsampled(ctx, u)
		}
		err = m.produce(ctx, u)
	}
	u.rep.Values = map[string]float64{ValueProfiled: u.rep.Values[value]}
	return err
}

// produceUnsampled applies the load without reading the brokers' metrics. Wait profiles need no such samples, and
// would include the waits of the requests for them.
func produceUnsampled(ctx context.Context, u *underTest) error {
	u.trial.Unsampled = true
	got, err := u.trial.Load(ctx, u.cluster)
	if err != nil {
		return err
	}
	u.trial.MarkInvalid(u.rep, got)
	used, err := u.cluster.Used() // since the start; the ledger needs a value, but no profile is scaled to it
	u.rep.Values = map[string]float64{ValueProfiled: 1e6 * used.Use.Cpu / float64(max(got.Load.Report.Acked, 1))}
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
	return cmp.Or(err, takeErr)
}
