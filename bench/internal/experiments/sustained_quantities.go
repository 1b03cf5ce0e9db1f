package experiments

import (
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

// sustainedMeans explains each value that the sustained experiment measures. Each result stores these explanations.
var sustainedMeans = map[string]any{
	"throughput_is": "acknowledged records per second in the steady state, which begins some seconds after retention " +
		"has deleted records from more than half of the partitions",
	"disk_traffic_is": "bytes that the block device wrote and read in the steady state, for each payload byte and " +
		"replica; write_amplification counts the written bytes only",
	"growing_traffic_is":    "disk_traffic from the moment a node holds its WAL budget until retention begins",
	"growing_written_is":    "the written bytes of growing_traffic",
	"payload_of_raw_is":     "the payload of all replicas, which share one disk, divided by the disk's raw write rate",
	"disk_synced_rate_is":   "the raw write rate, with a sync after every 4 MiB; it equals disk_write_rate",
	"disk_unsynced_rate_is": "the write rate with one sync at the end; no target depends on it",
	"p99_is": "measured from the scheduled send time, at half of the sustained rate; after means with reclaim and " +
		"retention active " +
		"(row latency) or while the backlog is read (row backlog)",
	"use_of_live_is": "allocated blocks of a node minus its WAL budget, divided by the payload that the node retains",
	"restart_is":     "from the start of the process, with a cold page cache, until the node reports that it is ready",
	"checked_is": "records whose checksums were compared: the whole backlog, or the oldest retained records for two " +
		"seconds after the load",
	"kafka_is": "default settings, so it acknowledges without syncing; with dyno's retention.bytes and " +
		"segment.bytes, " +
		"the same retention check, and no delete delay",
}

// ownQuantity is a quantity that package conclusion does not list. A quantity without a label has no column in the
// printed table.
type ownQuantity conclusion.Quantity

// sustainedOwn lists the quantities that only the loads of scenario.Sustained measure.
var sustainedOwn = []ownQuantity{
	{"cpu_busy", "share", "", "", 0, ""},
	{"disk_synced_rate", "MB/s", "", "", 0, ""},
	{"disk_unsynced_rate", "MB/s", "", "unsynced write MB/s", 1, "%.0f"},
	{"first_rate", "records/s", "higher", "", 0, ""},
	{"last_rate", "records/s", "higher", "", 0, ""},
	{"last_of_first", "x", "higher", "last/first", 1, "%.2f"},
	{"growing_traffic", "B/replica-B", "lower", "while growing", 1, "%.2f"},
	{"growing_written", "B/replica-B", "lower", "", 0, ""},
	{"write_amplification", "B/replica-B", "lower", "written", 1, "%.2f"},
	{"payload_of_raw", "x", "higher", "payload/raw", 1, "%.2f"},
	{"p99_before", "ns", "lower", "p99 before ms", 1e-6, "%.1f"},
	{"p99_after", "ns", "lower", "p99 after ms", 1e-6, "%.1f"},
	{"p99_of_before", "x", "lower", "", 0, ""},
	{"drain_rate", "MB/s", "higher", "drain MB/s", 1, "%.0f"},
	{"drain_of_raw", "x", "higher", "", 0, ""},
	{"drain_reads", "B/payload-B", "lower", "", 0, ""},
	{"disk_use", "B", "lower", "disk use GB", 1e-9, "%.2f"},
	{"live_data", "B", "", "live GB", 1e-9, "%.2f"},
	{"use_of_live", "x", "lower", "", 0, ""},
	{"disk_peak", "B", "lower", "peak GB", 1e-9, "%.1f"},
	{"heap_before", "B", "lower", "", 0, ""},
	{"checked", "records", "", "", 0, ""},
}

// sustainedQuantities returns the units of a result and the columns of its printed table.
func sustainedQuantities() ([]record.Unit, []conclusion.Column) {
	first := []string{"throughput", conclusion.ValueDiskWrite, conclusion.ValueDiskTraffic}
	last := []string{"restart", "heap", "rss", conclusion.ValueSteady, "errors"}
	units, columns := withOwn(conclusion.UnitsOf(first...), conclusion.ColumnsOf(first...), sustainedOwn)
	units = append(units, conclusion.UnitsOf(last...)...)
	units = append(units, conclusion.UnitsOf("bandwidth", conclusion.ValueDiskRead, "broker_cpu", "client_cpu",
		"offered", "corrupted")...)
	return units, append(columns, conclusion.ColumnsOf(last...)...)
}

// withOwn appends the units and the columns of the given quantities.
func withOwn(units []record.Unit, columns []conclusion.Column, own []ownQuantity) ([]record.Unit, []conclusion.Column) {
	for _, q := range own {
		units = append(units, record.Unit{Name: q.Name, Unit: q.Unit, Better: q.Better})
		if q.Label != "" {
			columns = append(columns, conclusion.Column{Name: q.Name, Label: q.Label, Scale: q.Scale, Form: q.Form})
		}
	}
	return units, columns
}
