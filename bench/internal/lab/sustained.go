package lab

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/loadgen"
)

// These counters of the brokers show that WAL reclaim and retention are active.
const (
	MetricReclaimed = "dyno_moved_segments_total"
	MetricFreed     = "dyno_retention_freed_bytes_total"
)

// SustainedUnits declares the units of the values that a Trial reports if Trial.Sustained is set.
var SustainedUnits = slices.Concat(LoadUnits, conclusion.UnitsOf(conclusion.ValueDiskTraffic, conclusion.ValueDiskWrite,
	conclusion.ValueDiskRead, conclusion.ValueReclaimed, conclusion.ValueFreed, conclusion.ValueUnchecked,
	conclusion.ValueSteady))

// These are the sizes of the file used to measure the disk's raw rate. Only long runs use the larger size.
const (
	diskProbeShort = 256 << 20
	diskProbeLong  = 1 << 30
)

// measureDisk measures the raw rates of the disk. It caches the rates in t, for later loads and for copies of t.
func (t *Trial) measureDisk(ctx context.Context) (err error) {
	if !t.Sustained || t.SkipDiskRate || t.disk.Write > 0 {
		return nil
	}
	size := int64(diskProbeShort)
	if t.Spec.Window >= time.Minute {
		size = diskProbeLong
	}
	t.Lab.Progress.Say(t.Name, "measure the disk", "")
	t.disk, err = machine.DiskRates(ctx, filepath.Dir(t.Dir), size)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Lab.CautionOnce("the file system has no direct I/O, so the disk's raw rate was not measured")
		return nil
	}
	return err
}

// fill writes t.Fill records as fast as the cluster accepts them. It returns nil if t.Fill is 0. It also measures the
// load generator's maximum rate, which the following load needs. Measuring that rate after preloading would compete
// with WAL reclaim for resources, and the pause in writes would let reclaim catch up.
func (t *Trial) fill(ctx context.Context, c *process.Cluster, series *series) (*LoadResult, error) {
	if t.Fill == 0 {
		return nil, nil
	}
	spec := t.Spec
	spec.Brokers = c.Brokers()
	spec.Rate, spec.ClosedLoop, spec.Warmup, spec.Window, spec.Records = 0, 0, 0, 0, t.Fill
	spec.Out, spec.UntilSteady = "", false
	res, err := GenerateLoad(ctx, t.Lab, spec, func(p loadgen.Progress) {
		series.observe(p)
		if p.Phase == "measure" {
			p.Phase = "fill"
		}
		t.Lab.Live(t.Name)(p)
	})
	if err != nil {
		return nil, fmt.Errorf("could not preload the brokers with records: %w", err)
	}
	series.restart()
	return &res, nil
}

// series converts the progress reports of consecutive loads to the number of records acknowledged in each second.
type series struct {
	rates []float64
	// The remaining fields describe the load that is currently running.
	seconds int              // number of entries in rates that belong to this load
	acked   float64          // records acknowledged at the end of the last full second
	last    loadgen.Progress // the previous report
}

// observe appends the record count of each second that has ended by the time of a progress report. A report rarely
// falls on a whole second, so the count at the end of a second is interpolated.
func (s *series) observe(p loadgen.Progress) {
	sending := p.Phase == "warmup" || p.Phase == "measure"
	if !sending && (p.Phase != "drain" || p.Elapsed < p.Of) { // A load that finishes early has no further full second.
		return
	}
	for {
		end := time.Duration(s.seconds+1) * time.Second
		if end > p.Elapsed || !sending && end > p.Of {
			break
		}
		share := float64(end-s.last.Elapsed) / float64(p.Elapsed-s.last.Elapsed)
		acked := float64(s.last.Acked + int64(share*float64(p.Acked-s.last.Acked)))
		s.rates, s.seconds, s.acked = append(s.rates, acked-s.acked), s.seconds+1, acked
	}
	s.last = p
}

// restart prepares for the next load, whose clock and counts begin at zero.
func (s *series) restart() { *s = series{rates: s.rates} }

// addSustained adds the throughput of each second and the values of SustainedUnits to a repetition.
func (t *Trial) addSustained(rep *record.Repetition, m TrialResult) {
	if rates := m.Watch.series.rates; len(rates) > 0 {
		rep.Series = map[string][]float64{"throughput": rates}
	}
	for _, res := range []*LoadResult{m.fill, m.Load} {
		if res != nil && res.Report.Unchecked != nil {
			rep.Values[conclusion.ValueUnchecked] += float64(*res.Report.Unchecked)
		}
	}
	if m.fill != nil {
		rep.Values["acked"] += float64(m.fill.Report.Acked)
	}
	if steady := m.Load.Report.Steady; steady != nil {
		rep.Values[conclusion.ValueSteady] = map[bool]float64{true: 1}[*steady]
	}
	if t.disk.Write > 0 {
		rep.Values[conclusion.ValueDiskWrite], rep.Values[conclusion.ValueDiskRead] = t.disk.Write, t.disk.Read
	}
	m.Watch.addStorage(rep.Values)
}

// addStorage adds the disk traffic, WAL reclaim and retention that occurred during the measurement window.
func (w *WindowSampler) addStorage(values map[string]float64) {
	first, last, spec := w.First, w.Last, &w.trial.Spec
	stored := float64(last.Acked-first.Acked) * float64(spec.SizeBytes*max(spec.RF, 1))
	if first.hasDisk && last.hasDisk {
		written, read := last.device-first.device, last.deviceRead-first.deviceRead
		values[conclusion.ValueDiskTraffic] = float64(written+read) / stored
	}
	if segments, ok := w.delta(MetricReclaimed); ok {
		values[conclusion.ValueReclaimed] = segments / last.Brokers.At.Sub(first.Brokers.At).Seconds()
	}
	if freed, ok := w.delta(MetricFreed); ok {
		values[conclusion.ValueFreed] = freed / stored
	}
}
