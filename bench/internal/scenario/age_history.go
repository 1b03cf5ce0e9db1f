package scenario

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/internal/proc"
	"dyno/internal/timeseries"
	"dyno/loadgen"
)

const (
	// ageStepsMax is the length of the series of a long run. A step lasts at least ageStepMin, so that it includes
	// some progress reports.
	ageStepsMax = 240
	ageStepMin  = 3 * time.Second
)

// ageHistory builds the time series of an ageRun. It is safe for concurrent use.
type ageHistory struct {
	cluster  *faultCluster
	steps    int
	step     time.Duration
	complete chan struct{} // closed when record has taken the last sample

	mu       sync.Mutex // guards the fields below
	pids     [faultNodes]int
	cpu      [faultNodes]float64 // the CPU seconds of each running process at its last reading
	peak     int64               // the largest resident memory of any node so far
	acked    map[string]int64    // by topic, at the last progress report
	current  ageStep
	series   map[string][]float64
	restarts int
}

// ageStep holds what has happened since the last sample.
type ageStep struct {
	cpu      float64
	records  int64
	p99s     []float64
	restarts int
}

func newAgeHistory(c *faultCluster, duration time.Duration) *ageHistory {
	steps := min(int(duration/ageStepMin), ageStepsMax)
	h := &ageHistory{cluster: c, steps: steps, step: duration / time.Duration(steps), complete: make(chan struct{}),
		acked: map[string]int64{}, series: map[string][]float64{}}
	for i, p := range c.nodes {
		h.pids[i] = p.Cmd.Process.Pid
	}
	return h
}

// noteProgress counts the records of a lasting load. If timed is true, it also notes the load's latency.
func (h *ageHistory) noteProgress(topic string, p loadgen.Progress, timed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.current.records += p.Acked - h.acked[topic]
	h.acked[topic] = p.Acked
	if timed && p.P99 > 0 {
		h.current.p99s = append(h.current.p99s, float64(p.P99))
	}
}

// noteStop reads the counters of a node that is about to exit.
func (h *ageHistory) noteStop(node int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.read(node)
	h.pids[node] = 0
	h.current.restarts++
	h.restarts++
}

func (h *ageHistory) noteStart(node, pid int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pids[node], h.cpu[node] = pid, 0
}

// notePeak reads the counters of a node between two samples, or after the last sample.
func (h *ageHistory) notePeak(node int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.read(node)
}

// read counts the new CPU time of a node, and returns its resident memory. A node that is down has no memory. The
// caller holds mu.
func (h *ageHistory) read(node int) (rss int64) {
	use, err := process.ReadUsage(h.pids[node])
	if err != nil {
		return 0
	}
	h.current.cpu += use.Cpu - h.cpu[node]
	h.cpu[node] = use.Cpu
	if peak, err := process.PeakRSS(h.pids[node]); err == nil {
		h.peak = max(h.peak, peak)
	}
	return use.RssBytes
}

// record takes a sample after each step, and prints it as the progress. It fails if the disk is nearly full.
func (h *ageHistory) record(ctx context.Context) error {
	env, begun := h.cluster.env, time.Now()
	for node := range faultNodes {
		h.notePeak(node)
	}
	h.mu.Lock()
	h.current = ageStep{} // the start of the nodes and of the loads is not part of the first step
	h.mu.Unlock()
	for n := 1; n <= h.steps; n++ {
		if err := proc.Sleep(ctx, time.Until(begun.Add(time.Duration(n)*h.step))); err != nil {
			return err
		}
		var disk int64
		for node := range faultNodes {
			bytes, err := allocatedBytes(h.cluster.nodeDir(node))
			if err != nil {
				return err
			}
			disk = max(disk, bytes)
		}
		phase := fmt.Sprintf("%d %%", 100*n/h.steps)
		env.Lab.Progress.Say(env.Name, "load", phase+", "+h.endStep(disk))
		if err := lab.RequireFree(env.Dir, freeBytesMin); err != nil {
			return err
		}
	}
	close(h.complete)
	return nil
}

// endStep appends a value to each series, and describes the values. A step without records has no CPU time per record
// and no p99, which the series show as 0.
func (h *ageHistory) endStep(disk int64) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	var rss int64
	for node := range faultNodes {
		rss = max(rss, h.read(node))
	}
	var cpu, usual, worst float64
	if h.current.records > 0 {
		cpu = 1e9 * h.current.cpu / float64(h.current.records)
	}
	if len(h.current.p99s) > 0 {
		usual, worst = timeseries.Median(h.current.p99s), slices.Max(h.current.p99s)
	}
	for name, value := range map[string]float64{
		conclusion.SeriesMemory: float64(rss), conclusion.SeriesDisk: float64(disk), conclusion.SeriesCPU: cpu,
		conclusion.SeriesUsualP99: usual, conclusion.SeriesWorstP99: worst,
		conclusion.SeriesRestarts: float64(h.current.restarts),
	} {
		h.series[name] = append(h.series[name], math.Round(value))
	}
	h.current = ageStep{}
	return fmt.Sprintf("RSS %d MiB, disk %.2f GB, %.0f µs/record, p99 %.0f ms, %d restarts", rss/conclusion.Mib,
		float64(disk)/1e9, cpu/1e3, usual/1e6, h.restarts)
}

// store puts the series into a repetition. If the series are complete, it also stores their last level and growth.
func (h *ageHistory) store(rep *record.Repetition) {
	h.mu.Lock()
	defer h.mu.Unlock()
	rep.Series = h.series
	rep.Values[conclusion.ValueStep], rep.Values["peak_rss"] = float64(h.step), float64(h.peak)
	if len(h.series[conclusion.SeriesMemory]) < h.steps {
		return
	}
	for name, summary := range map[string]func([]float64) float64{
		conclusion.SeriesMemory: mean, conclusion.SeriesDisk: mean,
		conclusion.SeriesCPU: timeseries.Median, conclusion.SeriesUsualP99: timeseries.Median,
	} {
		if middle, last, ok := lastThirds(h.series[name], summary); ok {
			rep.Values[name], rep.Values[conclusion.Growth(name)] = last, last/middle
		}
	}
}

func mean(values []float64) float64 { return timeseries.Sum(values) / float64(len(values)) }

// lastThirds summarizes the middle third and the last third of a series. It ignores the steps without a value, and
// returns false if a third has no other step.
func lastThirds(series []float64, summary func([]float64) float64) (middle, last float64, ok bool) {
	third := len(series) / 3
	measured := func(from int) []float64 {
		return slices.DeleteFunc(slices.Clone(series[from:from+third]), func(v float64) bool { return v == 0 })
	}
	earlier, later := measured(len(series)-2*third), measured(len(series)-third)
	if len(earlier) == 0 || len(later) == 0 {
		return 0, 0, false
	}
	return summary(earlier), summary(later), true
}
