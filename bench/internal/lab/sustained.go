package lab

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// These counters of the brokers show that WAL reclaim and retention are active.
const (
	MetricReclaimed = "dyno_moved_segments_total"
	MetricFreed     = "dyno_retention_freed_bytes_total"
)

// These are the sizes of the file used to measure the disk's raw rate. Only long runs use the larger size.
const (
	diskProbeShort = 256 << 20
	diskProbeLong  = 1 << 30
)

// Limit gives the brokers the storage sizes, in addition to the settings in the YAML document base. It writes a file
// next to t.Dir.
func (t *Trial) Limit(storage Storage, base string) error {
	settings, err := storage.Settings(base)
	if err != nil {
		return err
	}
	up, err := process.SettingsArgs(filepath.Dir(t.Dir), settings)
	t.Up = append(t.Up, up...)
	return err
}

// PastBudget is like Limit, and also makes Load fill the brokers past these sizes and measure the steady state. The
// records are verified during the load, because retention deletes them.
func (t *Trial) PastBudget(storage Storage, base string) error {
	t.Sustained = true
	t.Spec.Live = true
	t.Fill = storage.FillRecords(t.Spec.SizeBytes)
	return t.Limit(storage, base)
}

// MeasureDisk measures the raw rates of the disk with a file of the given size. The rates are 0 if the file system has
// no direct I/O, or if the brokers have disks of their own, whose limits are known.
func (t *Trial) MeasureDisk(ctx context.Context, size int64) (machine.Rates, error) {
	if !t.Lab.Opt.Disk.IsZero() {
		return machine.Rates{}, nil
	}
	t.Lab.Progress.Say(t.Name, "measure the disk", "")
	rates, err := machine.DiskRates(ctx, filepath.Dir(t.Dir), size)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Lab.CautionOnce("the file system has no direct I/O, so the disk's raw rate was not measured")
		return machine.Rates{}, nil
	}
	return rates, err
}

// prepare measures the disk, unless t has the rates from an earlier load, and writes t.Fill records. That load also
// measures the generator's maximum rate, which the following load needs. Measuring the rate after preloading would
// compete with WAL reclaim for resources, and the pause in writes would let reclaim catch up.
func (t *Trial) prepare(ctx context.Context, c *process.Cluster, m *TrialResult) (err error) {
	if t.Sustained && t.disk.Write == 0 {
		size := int64(diskProbeShort)
		if t.Spec.Window >= time.Minute {
			size = diskProbeLong
		}
		t.disk, err = t.MeasureDisk(ctx, size)
	}
	if err != nil || t.Fill == 0 {
		return err
	}
	g := t.Preload(ctx, c, t.Spec, t.Fill, func(s *Sample) error {
		p := s.Progress
		if p.Phase == "measure" {
			p.Phase = "fill"
		}
		t.Lab.Live(t.Name)(p)
		return nil
	})
	if m.fill, err = g.Wait(); err != nil {
		return fmt.Errorf("could not preload the brokers with records: %w", err)
	}
	m.series = g.reports.series()
	return nil
}

// Preload is like Generate, but writes the given number of records as fast as the cluster accepts them.
func (t *Trial) Preload(ctx context.Context, c *process.Cluster, spec LoadSpec, records int64,
	onReport func(*Sample) error) *Generator {
	spec.Rate = 0
	spec.ClosedLoop = 0
	spec.Warmup = 0
	spec.Window = 0
	spec.Records = records
	spec.Out, spec.UntilSteady = "", false
	return t.Generate(ctx, c, spec, sampleNothing, onReport)
}

// Steady returns the samples that count as the steady state, and a phrase that says whether their rate is level. It
// also stores that verdict in values, if there is one. If the rate changed, the steady state is the final level period,
// provided that this period covers at least half of the window. A shorter period could be a fluctuation, so in that
// case Steady returns all samples.
func (w Window) Steady(values map[string]float64) (_ Window, level string) {
	rates := w.Rates()
	start := func(p stats.Phase) time.Duration { return w[0].Elapsed + time.Duration(p.From)*time.Second }
	found := stats.ThroughputSteadiness(rates, time.Second)
	if !found.Known() {
		return w, "which is too short to tell whether the rate is level"
	}
	if last, ok := found.LastLevel(); ok && last.To == len(rates) && 2*last.From <= len(rates) {
		values[conclusion.ValueSteady] = 1
		return w.Since(start(last)), "at a level rate"
	}
	values[conclusion.ValueSteady] = 0
	var phases []string
	for _, p := range found.Phases {
		phases = append(phases, fmt.Sprintf("%s from %.0f s", conclusion.Grouped(p.Mean), start(p).Seconds()))
	}
	return w, "but the rate was NOT level (mean records/s: " + strings.Join(phases, ", ") + ")"
}

// addSustained adds the throughput of each second and the values of conclusion.SustainedUnits to a repetition.
func (t *Trial) addSustained(rep *record.Repetition, m TrialResult) {
	if len(m.series) > 0 {
		rep.Series = map[string][]float64{"throughput": m.series}
	}
	for _, res := range []*LoadResult{m.fill, m.Load} {
		if res != nil && res.Report.Unchecked != nil {
			rep.Values[conclusion.ValueUnchecked] += float64(*res.Report.Unchecked)
		}
	}
	if m.fill != nil {
		rep.Values["acked"] += float64(m.fill.Report.Acked)
	}
	if steady := m.Load.Report.Steady; steady != nil { // Unlike Window.Steady, the generator also tests latency.
		rep.Values[conclusion.ValueSteady] = map[bool]float64{true: 1}[*steady]
	}
	if t.disk.Write > 0 {
		rep.Values[conclusion.ValueDiskWrite], rep.Values[conclusion.ValueDiskRead] = t.disk.Write, t.disk.Read
	}
	m.Watch.addStorage(rep.Values, t.Spec.SizeBytes*max(t.Spec.RF, 1))
}

// addStorage adds the disk traffic, WAL reclaim and retention that occurred during the measurement window.
func (w Window) addStorage(values map[string]float64, storedBytes int) {
	if written, read, ok := w.Traffic(storedBytes); ok {
		values[conclusion.ValueDiskTraffic] = written + read
	}
	if segments, ok := w.delta(MetricReclaimed); ok {
		values[conclusion.ValueReclaimed] = segments / w.Last().Brokers.At.Sub(w[0].Brokers.At).Seconds()
	}
	if freed, ok := w.delta(MetricFreed); ok {
		values[conclusion.ValueFreed] = freed / (w.Records() * float64(storedBytes))
	}
}
