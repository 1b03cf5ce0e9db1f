package benchmark

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"

	"dyno/bench/attribute"
	"dyno/bench/internal/process"

	"github.com/google/pprof/profile"
)

// Profiling restricts a run to the phase that measures Metric, or to the first phase if Metric is "". The run writes a
// CPU profile of each process. The other measurements of a profiled run are never compared.
type Profiling struct {
	Metric  string
	Into    string // directory for the profiles
	Seconds int    // how long each broker is profiled
	// WaitMetric, if set, selects the phase in which the second run of each commit in a block takes the profiles that
	// show waiting. That run takes no CPU profile, because the wall-clock profiler would distort it.
	WaitMetric string
}

// ValueProfiled names the only value that a profiled run reports, the CPU-seconds per million records. The run's
// profiles are scaled to this value.
const ValueProfiled = "profiled_cpu"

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
	client = c.AdminClient(client)
	if p.TakesWaits(r.Turn.Place) {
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
	case ValueSustainedP99:
		return "produce at a fixed rate past the WAL budget"
	}
	return "produce at a fixed rate"
}
