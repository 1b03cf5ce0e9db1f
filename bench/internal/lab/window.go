package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/loadgen"
)

// The lab reads these broker counters. If a counter is missing, the values that depend on it are omitted from the
// result. A missing counter is never treated as zero.
const (
	MetricSyncs     = "dyno_wal_fdatasyncs_total"
	MetricWritten   = "dyno_wal_written_bytes_total"
	metricGrown     = "dyno_wal_frame_bytes_total"
	metricAllocated = "dyno_wal_allocated_bytes_total"
	MetricSubmitted = "dyno_wal_submitted_bytes_total"
	MetricEntries   = "dyno_wal_records_total"
	metricSyncTime  = "dyno_wal_fdatasync_seconds_total"
	metricZeros     = "dyno_wal_zero_bytes_total"
	MetricReused    = "dyno_wal_segments_reused_total"
	metricMoved     = "dyno_moved_bytes_total"
	MetricBatches   = "dyno_kafka_batches_total"
	MetricObjects   = "go_gc_heap_allocs_objects_total" // Go runtime metric for the whole process
	MetricProposals = "dyno_raft_proposals_total"
	MetricProposed  = "dyno_raft_proposed_entries_total"
	MetricPolls     = "dyno_raft_polls_total"
	MetricMutexWait = "go_sync_mutex_wait_total_seconds_total" // Go runtime metric for the whole process
)

// WindowPoint is a sample of the load generator's and the brokers' counters, taken at one progress report.
type WindowPoint struct {
	Acked      int64
	client     process.Usage
	Brokers    process.Total
	device     uint64 // bytes that the data directory's block device has written since boot
	deviceRead uint64 // bytes that the same device has read since boot
	hasDisk    bool
	machine    machine.Pressures
}

// WindowSampler samples the load generator and the brokers during the measurement window of a load. Its observe method
// is the load's progress callback. Its exported methods are called after the load.
type WindowSampler struct {
	ctx     context.Context    // context of the load
	cancel  context.CancelFunc // cancels the load
	trial   *Trial
	cluster *process.Cluster
	// The measuring callback, if set, is called at each progress report in the measurement window.
	measuring func()

	Points      []*WindowPoint // one sample per progress report in the measurement window
	First, Last *WindowPoint
	series      series
	closed      bool // the measurement window has ended
	err         error
}

func (w *WindowSampler) observe(pid int, raw json.RawMessage) {
	if w.err != nil {
		return
	}
	if w.err = w.sample(pid, raw); w.err != nil {
		w.cancel()
	}
}

func (w *WindowSampler) sample(pid int, raw json.RawMessage) (err error) {
	var p loadgen.Progress
	if err := json.Unmarshal(raw, &p); err != nil {
		return fmt.Errorf("decode load progress: %w", err)
	}
	w.trial.Lab.Live(w.trial.Name)(p)
	w.series.observe(p)
	switch {
	case p.Phase == "measure":
	case p.Phase == "drain" && w.First != nil && !w.closed:
		w.closed = true // this is the first report after the measurement window
	default:
		return nil
	}
	if w.measuring != nil {
		w.measuring()
	}
	if w.trial.Unsampled {
		return nil
	}
	at := &WindowPoint{Acked: p.Acked}
	at.client, err = process.ReadUsage(pid)
	if w.closed && (err != nil || at.client.Ended) {
		// A load generator that verifies records during the load exits right after its last report. The previous sample
		// then marks the end of the measurement window.
		return nil
	}
	if err != nil {
		return fmt.Errorf("read resource usage of the load generator: %w", err)
	}
	at.Brokers, err = w.cluster.Sample(w.ctx, w.trial.Http)
	if errors.Is(err, context.DeadlineExceeded) && w.First != nil && !w.closed && w.ctx.Err() == nil {
		return nil // One slow response from a saturated broker must not abort a ten-minute run.
	}
	if err != nil {
		return err
	}
	at.device, at.hasDisk = machine.DiskWritten(w.trial.Dir)
	at.deviceRead, _ = machine.DiskRead(w.trial.Dir)
	at.machine = machine.ReadPressures()
	if w.First == nil {
		w.First = at
	}
	w.Last, w.Points = at, append(w.Points, at)
	return nil
}

// LoadUnits declares the units of the values that are measured on a cluster under load. The values that the load
// generator measures come first, followed by the values from WindowSampler.Values.
var LoadUnits = conclusion.UnitsOf(
	"throughput", "bandwidth", "response_p50", "response_p99", "response_p999", "offered", "acked", "lost",
	"duplicated", "reordered", "corrupted", "fsyncs", "fsync_mean", "entries_per_sync", "records_per_sync",
	"broker_cpu", "client_cpu", "objects_per_batch", "wal_bytes", "disk_bytes", "wal_allocated", "broker_rss",
	"entries_per_proposal", "proposals_per_batch", "polls", "mutex_wait", "broker_cpu_1", "broker_cpu_2",
	"broker_cpu_3", conclusion.ValueOther, conclusion.ValueStolen,
)

// ratios are the values computed as the increase of one broker counter divided by the increase of another.
var ratios = []struct {
	name, of, per string
	scale         float64
}{
	{"fsync_mean", metricSyncTime, MetricSyncs, 1e9},
	{"entries_per_sync", MetricEntries, MetricSyncs, 1},
	{"objects_per_batch", MetricObjects, MetricBatches, 1},
	{"entries_per_proposal", MetricProposed, MetricProposals, 1},
	{"proposals_per_batch", MetricProposals, MetricBatches, 1},
	{"wal_allocated", metricAllocated, metricGrown, 1},
}

// brokerCPU is the number of brokers whose CPU time is also reported individually.
const brokerCPU = 3

// Values computes the measurements for the interval between the first and the last sample. The numerator and the
// denominator of every ratio cover the same interval.
func (w *WindowSampler) Values(recordBytes int) (map[string]float64, error) {
	if w.err != nil {
		return nil, w.err
	}
	if w.First == nil || w.First == w.Last {
		return nil, errors.New("the timed window was too short: it must span at least two progress reports")
	}
	records := float64(w.Last.Acked - w.First.Acked)
	seconds := w.Last.Brokers.At.Sub(w.First.Brokers.At).Seconds()
	if records <= 0 || seconds <= 0 {
		return nil, fmt.Errorf("%w: cannot compute throughput from %.0f acknowledged records in %.1f s",
			process.ErrInvalid,
			records, seconds)
	}
	payload := records * float64(recordBytes)
	out := map[string]float64{
		"broker_cpu": 1e6 * (w.Last.Brokers.Use.Cpu - w.First.Brokers.Use.Cpu) / records,
		"client_cpu": 1e6 * (w.Last.client.Cpu - w.First.client.Cpu) / records,
		"broker_rss": float64(w.Last.Brokers.Use.RssBytes),
	}
	for i := range min(brokerCPU, len(w.Last.Brokers.Each)) {
		cpu := w.Last.Brokers.Each[i].Cpu - w.First.Brokers.Each[i].Cpu
		out[fmt.Sprintf("broker_cpu_%d", i+1)] = 1e6 * cpu / records
	}
	for _, r := range ratios {
		of, ok := w.delta(r.of)
		if per, found := w.delta(r.per); ok && found && per > 0 {
			out[r.name] = r.scale * of / per
		}
	}
	for name, metric := range map[string]string{"polls": MetricPolls, "mutex_wait": MetricMutexWait} {
		if moved, ok := w.delta(metric); ok {
			out[name] = moved / seconds
		}
	}
	if syncs, ok := w.delta(MetricSyncs); ok && syncs > 0 {
		out["fsyncs"], out["records_per_sync"] = syncs/seconds, records/syncs
	}
	if written, ok := w.delta(MetricWritten); ok {
		out["wal_bytes"] = written / payload
	}
	if w.First.hasDisk && w.Last.hasDisk {
		out["disk_bytes"] = float64(w.Last.device-w.First.device) / payload
	}
	w.addCPUShares(out)
	return out, nil
}

// addCPUShares adds the shares of the machine's CPU time that other processes used and that the hypervisor stole.
func (w *WindowSampler) addCPUShares(out map[string]float64) {
	from, to := &w.First.machine, &w.Last.machine
	if to.TotalTicks <= from.TotalTicks {
		return // the machine does not report CPU ticks
	}
	total := float64(to.TotalTicks - from.TotalTicks)
	stolen := float64(to.StealTicks - from.StealTicks)
	busy := total - stolen - float64(to.IdleTicks-from.IdleTicks)
	own := w.Last.Brokers.Use.Cpu - w.First.Brokers.Use.Cpu + w.Last.client.Cpu - w.First.client.Cpu
	out[conclusion.ValueOther] = max(0, busy-machine.TicksPerSecond*own) / total
	out[conclusion.ValueStolen] = stolen / total
}

// delta returns the increase of a broker counter during the measurement window, or false if the brokers do not export
// it.
func (w *WindowSampler) delta(name string) (float64, bool) {
	from, ok := w.First.Brokers.Seen[name]
	to, ok2 := w.Last.Brokers.Seen[name]
	return to - from, ok && ok2
}

// Phase lists what the WAL did during the measurement window. The possible activities are zero-filling new segments,
// writing to space that was only allocated, writing to pre-filled space, recycling segments, and moving entries to the
// partition files. Moved bytes are written twice.
func (w *WindowSampler) Phase() string {
	var words []string
	note := func(word, metric string) {
		if moved, ok := w.delta(metric); ok && moved > 0 {
			words = append(words, word)
		}
	}
	note("zero-filling", metricZeros)
	note("allocated", metricAllocated)
	if _, served := w.delta(metricZeros); served && len(words) == 0 {
		words = append(words, "pre-filled")
	}
	note("recycled", MetricReused)
	note("with-moves", metricMoved)
	return strings.Join(words, "+")
}

// missing returns the expected counters that the brokers do not export. It returns an empty list if the brokers export
// no counters at all.
func (w *WindowSampler) missing() []string {
	seen := w.Last.Brokers.Seen
	expected := []string{MetricSyncs, MetricWritten, MetricSubmitted, MetricEntries, MetricBatches, MetricObjects}
	return slices.DeleteFunc(expected, func(name string) bool { _, ok := seen[name]; return ok || len(seen) == 0 })
}
