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

// The broker's counters that the lab reads. A counter that is missing leaves its
// figures out of the result; it is never taken as zero.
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
	MetricObjects   = "go_gc_heap_allocs_objects_total" // of the Go runtime, the whole process
	MetricProposals = "dyno_raft_proposals_total"
	MetricProposed  = "dyno_raft_proposed_entries_total"
	MetricPolls     = "dyno_raft_polls_total"
	MetricMutexWait = "go_sync_mutex_wait_total_seconds_total" // of the Go runtime, the whole process
)

// Point is the state of client and brokers at one progress report.
type WindowPoint struct {
	Acked      int64
	client     process.Usage
	Brokers    process.Total
	device     uint64 // bytes written since boot by the device of the data directory
	deviceRead uint64 // bytes read by that device
	hasDisk    bool
	machine    machine.Pressures
}

// Watch collects points during the timed window of a load. Its observe method is
// the load's progress callback; the other methods are called after the load.
type WindowSampler struct {
	ctx     context.Context    // of the load
	giveUp  context.CancelFunc // ends the load
	trial   *Trial
	cluster *process.Cluster
	// measuring, if set, is called at each report of the timed window.
	measuring func()

	Points      []*WindowPoint // one for each progress report of the timed window
	First, Last *WindowPoint
	series      series
	closed      bool // the window is over
	err         error
}

func (w *WindowSampler) observe(pid int, raw json.RawMessage) {
	if w.err != nil {
		return
	}
	if w.err = w.take(pid, raw); w.err != nil {
		w.giveUp()
	}
}

func (w *WindowSampler) take(pid int, raw json.RawMessage) (err error) {
	var p loadgen.Progress
	if err := json.Unmarshal(raw, &p); err != nil {
		return fmt.Errorf("progress of the load: %w", err)
	}
	w.trial.Lab.Live(w.trial.Name)(p)
	w.series.observe(p)
	switch {
	case p.Phase == "measure":
	case p.Phase == "drain" && w.First != nil && !w.closed:
		w.closed = true // the first report after the window closes it
	default:
		return nil
	}
	if w.measuring != nil {
		w.measuring()
	}
	at := &WindowPoint{Acked: p.Acked}
	at.client, err = process.ReadUsage(pid)
	if w.closed && (err != nil || at.client.Ended) {
		return nil // A generator that verifies live exits right after its last report. The previous point is the last.
	}
	if err != nil {
		return fmt.Errorf("read usage of the load generator: %w", err)
	}
	at.Brokers, err = w.cluster.Sample(w.ctx, w.trial.Http)
	if errors.Is(err, context.DeadlineExceeded) && w.First != nil && !w.closed && w.ctx.Err() == nil {
		return nil // One late answer of a saturated broker must not end a run of ten minutes.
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

// Units declares what a load on a cluster measures: the generator's own
// figures, and then those of watch.values.
var LoadUnits = conclusion.UnitsOf(
	"throughput", "bandwidth", "response_p50", "response_p99", "response_p999", "offered", "acked", "lost", "duplicated",
	"reordered", "corrupted",
	"fsyncs", "fsync_mean", "entries_per_sync", "records_per_sync", "broker_cpu", "client_cpu", "objects_per_batch", "wal_bytes",
	"disk_bytes", "wal_allocated", "broker_rss",
	"entries_per_proposal", "proposals_per_batch", "polls", "mutex_wait", "broker_cpu_1", "broker_cpu_2", "broker_cpu_3",
	conclusion.ValueOther, conclusion.ValueStolen,
)

// ratios say how far one counter of the brokers moved for each step of another.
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

// brokerCPU is how many brokers have a figure of their own beside their sum.
const brokerCPU = 3

// Values turns the stretch between first and last point into measurements. Both
// ends of every ratio come from the same two moments.
func (w *WindowSampler) Values(recordBytes int) (map[string]float64, error) {
	if w.err != nil {
		return nil, w.err
	}
	if w.First == nil || w.First == w.Last {
		return nil, errors.New("the timed window was too short to observe: it needs at least two progress reports")
	}
	records := float64(w.Last.Acked - w.First.Acked)
	seconds := w.Last.Brokers.At.Sub(w.First.Brokers.At).Seconds()
	if records <= 0 || seconds <= 0 {
		return nil, fmt.Errorf("%w: %.0f records were acknowledged in %.1f s of the timed window", process.ErrInvalid, records, seconds)
	}
	payload := records * float64(recordBytes)
	out := map[string]float64{
		"broker_cpu": 1e6 * (w.Last.Brokers.Use.Cpu - w.First.Brokers.Use.Cpu) / records,
		"client_cpu": 1e6 * (w.Last.client.Cpu - w.First.client.Cpu) / records,
		"broker_rss": float64(w.Last.Brokers.Use.RssBytes),
	}
	for i := range min(brokerCPU, len(w.Last.Brokers.Each)) {
		out[fmt.Sprintf("broker_cpu_%d", i+1)] = 1e6 * (w.Last.Brokers.Each[i].Cpu - w.First.Brokers.Each[i].Cpu) / records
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
	w.taken(out)
	return out, nil
}

// taken adds the shares of the machine's CPU time that neither the brokers nor the load had.
func (w *WindowSampler) taken(out map[string]float64) {
	from, to := &w.First.machine, &w.Last.machine
	if to.TotalTicks <= from.TotalTicks {
		return // a machine that does not tell
	}
	total := float64(to.TotalTicks - from.TotalTicks)
	stolen := float64(to.StealTicks - from.StealTicks)
	busy := total - stolen - float64(to.IdleTicks-from.IdleTicks)
	own := w.Last.Brokers.Use.Cpu - w.First.Brokers.Use.Cpu + w.Last.client.Cpu - w.First.client.Cpu
	out[conclusion.ValueOther], out[conclusion.ValueStolen] = max(0, busy-machine.TicksPerSecond*own)/total, stolen/total
}

// delta is how far a counter of the brokers moved; false if they do not have it.
func (w *WindowSampler) delta(name string) (float64, bool) {
	from, ok := w.First.Brokers.Seen[name]
	to, ok2 := w.Last.Brokers.Seen[name]
	return to - from, ok && ok2
}

// Phase says what the WAL did besides appending: whether it wrote over recycled
// segments or over space made beforehand, whether it filled new segments with zeros
// meanwhile, or went on in space that was only allocated, and whether it moved entries to the
// partition files (each byte of which is written twice).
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

// missing names the expected counters that the brokers do not serve; none of brokers that
// serve no counters at all.
func (w *WindowSampler) missing() []string {
	seen := w.Last.Brokers.Seen
	return slices.DeleteFunc([]string{MetricSyncs, MetricWritten, MetricSubmitted, MetricEntries, MetricBatches, MetricObjects},
		func(name string) bool { _, ok := seen[name]; return ok || len(seen) == 0 })
}
