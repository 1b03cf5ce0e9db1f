package lab

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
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

// Sample is the state of a load generator, the brokers and the machine at one progress report. Counts are cumulative.
type Sample struct {
	cell.LoadProgress
	AckedToOthers int64 // records acknowledged to other generators on the cluster; set by the caller of Generate
	Brokers       process.Total
	Written, Read uint64       // bytes that the data directory's block device wrote and read; 0 if it has no counters
	Disks         DiskCounters // empty unless the brokers have disks of their own
	Machine       machine.Pressures
}

// Window holds consecutive samples of one load, which are about a second apart. Its methods describe the interval
// between the first sample and the last.
type Window []Sample

// Last returns the last sample, or a zero sample if the window is empty.
func (w Window) Last() Sample {
	if len(w) == 0 {
		return Sample{}
	}
	return w[len(w)-1]
}

// Since drops the samples that were taken before the given elapsed time, but always keeps the last two samples.
func (w Window) Since(elapsed time.Duration) Window {
	for len(w) > 2 && w[0].Elapsed < elapsed {
		w = w[1:]
	}
	return w
}

// FromStart prepends a zero sample for the start of the load. The result is valid only for computing record rates.
func (w Window) FromStart() Window { return append(Window{{}}, w...) }

// Records returns the number of acknowledged records.
func (w Window) Records() float64 { return float64(w.Last().Acked - w[0].Acked) }

func (w Window) duration() time.Duration { return w.Last().Elapsed - w[0].Elapsed }

// Rate returns the mean throughput in records/s.
func (w Window) Rate() float64 { return w.Records() / w.duration().Seconds() }

// Rates returns the number of records that were acknowledged in each second. A report rarely falls on a whole second,
// and a generator that is short of CPU skips reports, so the count at the end of a second is interpolated.
func (w Window) Rates() []float64 {
	rates := make([]float64, w.duration().Round(time.Second)/time.Second)
	end, before := w[0].Elapsed, w[0].Acked
	for i := range rates {
		end += time.Second
		for len(w) > 2 && w[1].Elapsed < end {
			w = w[1:]
		}
		acked := w[0].Acked + int64(w[:2].Rate()*(end-w[0].Elapsed).Seconds())
		rates[i], before = float64(acked-before), acked
	}
	return rates
}

// series returns the Rates of a whole load, for the full seconds in which the generator was sending.
func (w Window) series() []float64 {
	var sending time.Duration
	for _, s := range w {
		if s.Phase != "drain" {
			sending = s.Elapsed
		} else if s.Elapsed >= s.Of { // A load that finishes early has no further full second.
			sending = max(sending, s.Of)
		}
	}
	return w.FromStart().Rates()[:sending/time.Second]
}

// Traffic returns the bytes that the device wrote and read for each stored byte, if a record takes storedBytes on all
// replicas together. ok is false if the device has no counters or no record was acknowledged.
func (w Window) Traffic(storedBytes int) (written, read float64, ok bool) {
	first, last := w[0], w.Last()
	stored := (w.Records() + float64(last.AckedToOthers-first.AckedToOthers)) * float64(storedBytes)
	if stored <= 0 || first.Written == 0 || last.Written == 0 {
		return 0, 0, false
	}
	return float64(last.Written-first.Written) / stored, float64(last.Read-first.Read) / stored, true
}

// AddCPU adds the CPU seconds that the brokers and the generator used for a million records.
func (w Window) AddCPU(values map[string]float64) {
	values["broker_cpu"] = 1e6 * (w.Last().Brokers.Use.Cpu - w[0].Brokers.Use.Cpu) / w.Records()
	values["client_cpu"] = 1e6 * (w.Last().ClientCPU - w[0].ClientCPU) / w.Records()
}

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
func (w Window) Values(recordBytes int) (map[string]float64, error) {
	if len(w) < 2 {
		return nil, fmt.Errorf("%w: the timed window has %d samples, want at least 2: it was too short, or the "+
			"machine was too busy", process.ErrInvalid, len(w))
	}
	records, seconds := w.Records(), w.Last().Brokers.At.Sub(w[0].Brokers.At).Seconds()
	if records <= 0 || seconds <= 0 {
		return nil, fmt.Errorf("%w: cannot compute throughput from %.0f acknowledged records in %.1f s",
			process.ErrInvalid, records, seconds)
	}
	out := map[string]float64{"broker_rss": float64(w.Last().Brokers.Use.RssBytes)}
	w.AddCPU(out)
	from, to := w[0].Brokers.Switches, w.Last().Brokers.Switches
	if to > from {
		out[conclusion.ValueSwitches] = float64(to-from) / records
	}
	for i := range min(brokerCPU, len(w.Last().Brokers.Each)) {
		cpu := w.Last().Brokers.Each[i].Cpu - w[0].Brokers.Each[i].Cpu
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
		out["wal_bytes"] = written / (records * float64(recordBytes))
	}
	if written, _, ok := w.Traffic(recordBytes); ok {
		out["disk_bytes"] = written
	}
	w.Last().Disks.AddSince(w[0].Disks, out)
	w.addCPUShares(out)
	return out, nil
}

// addCPUShares adds the shares of the machine's CPU time that the brokers and the generator used, that other processes
// used, and that the hypervisor stole.
func (w Window) addCPUShares(out map[string]float64) {
	from, to := w[0].Machine, w.Last().Machine
	if to.TotalTicks <= from.TotalTicks {
		return // the machine does not report CPU ticks
	}
	total := float64(to.TotalTicks - from.TotalTicks)
	stolen := float64(to.StealTicks - from.StealTicks)
	busy := total - stolen - float64(to.IdleTicks-from.IdleTicks)
	own := w.Last().Brokers.Use.Cpu - w[0].Brokers.Use.Cpu + w.Last().ClientCPU - w[0].ClientCPU
	// Unlike the machine's ticks, GOMAXPROCS follows the CPU affinity and the quota of a container.
	usable := w.Last().Brokers.At.Sub(w[0].Brokers.At).Seconds() * float64(runtime.GOMAXPROCS(0))
	out[conclusion.ValueUsed] = min(1, own/usable)
	out[conclusion.ValueOther] = max(0, busy-machine.TicksPerSecond*own) / total
	out[conclusion.ValueStolen] = stolen / total
}

// delta returns the increase of a broker counter during the measurement window, or false if the brokers do not export
// it.
func (w Window) delta(name string) (float64, bool) {
	if len(w) < 2 {
		return 0, false
	}
	from, ok := w[0].Brokers.Seen[name]
	to, ok2 := w.Last().Brokers.Seen[name]
	return to - from, ok && ok2
}

// Phase lists what the WAL did during the measurement window. The possible activities are zero-filling new segments,
// writing to space that was only allocated, writing to pre-filled space, recycling segments, and moving entries to the
// partition files. Moved bytes are written twice.
func (w Window) Phase() string {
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
func (w Window) missing() []string {
	seen := w.Last().Brokers.Seen
	expected := []string{MetricSyncs, MetricWritten, MetricSubmitted, MetricEntries, MetricBatches, MetricObjects}
	return slices.DeleteFunc(expected, func(name string) bool { _, ok := seen[name]; return ok || len(seen) == 0 })
}
