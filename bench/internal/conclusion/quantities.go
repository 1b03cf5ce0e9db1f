package conclusion

import (
	"slices"
	"strings"

	"dyno/bench/record"
)

// quantity defines a measured value. Results store its unit and whether higher or lower values are better. If the
// quantity has a table column, label is the heading, scale multiplies the value, and form is the printf format.
type quantity struct {
	name, unit, better string
	label              string
	scale              float64
	form               string
}

// quantities lists the quantities that experiments share. Experiments select them with UnitsOf and ColumnsOf.
var quantities = []quantity{
	// Quantities measured while a cluster is under load.
	{"throughput", "records/s", "higher", "records/s", 1, "%.0f"},
	{"response_p50", "ns", "lower", "p50 ms", 1e-6, "%.2f"},
	{"response_p99", "ns", "lower", "p99 ms", 1e-6, "%.2f"},
	{"response_p999", "ns", "lower", "p99.9 ms", 1e-6, "%.2f"},
	{"offered", "records/s", "", "offered/s", 1, "%.0f"},
	{"acked", "acked", "", "acknowledged", 1, "%.0f"},
	{"lost", "lost", "lower", "lost", 1, "%.0f"},
	{"duplicated", "duplicated", "lower", "dup", 1, "%.0f"},
	{"reordered", "reordered", "lower", "reord", 1, "%.0f"},
	{"fsyncs", "1/s", "", "fsyncs/s", 1, "%.0f"},
	{"entries_per_sync", "entries", "", "entries/sync", 1, "%.1f"},
	{"records_per_sync", "records", "", "records/sync", 1, "%.1f"},
	{"broker_cpu", "cpu-s/Mrecord", "lower", "broker cpu-s/M", 1, "%.2f"},
	{"client_cpu", "cpu-s/Mrecord", "lower", "client cpu-s/M", 1, "%.2f"},
	{"disk_bytes", "B/payload-B", "lower", "disk B/B", 1, "%.2f"},
	{"broker_rss", "B", "lower", "RSS MiB", 1.0 / Mib, "%.0f"},
	{"entries_per_proposal", "entries", "", "entries/proposal", 1, "%.1f"},
	{"proposals_per_batch", "proposals", "", "proposals/request", 1, "%.2f"},
	{"polls", "1/s", "", "polls/s", 1, "%.0f"},
	{"mutex_wait", "s/s", "lower", "mutex wait s/s", 1, "%.2f"},
	{"broker_cpu_1", "cpu-s/Mrecord", "lower", "node 1", 1, "%.1f"},
	{"broker_cpu_2", "cpu-s/Mrecord", "lower", "node 2", 1, "%.1f"},
	{"broker_cpu_3", "cpu-s/Mrecord", "lower", "node 3", 1, "%.1f"},

	// The following quantities are measured after the WAL has reached its size budget.
	{ValueDiskTraffic, "B/replica-B", "lower", "disk B/replica B", 1, "%.2f"},
	{ValueDiskWrite, "MB/s", "", "raw write MB/s", 1, "%.0f"},
	{ValueDiskRead, "MB/s", "", "raw read MB/s", 1, "%.0f"},
	{ValueReclaimed, "1/s", "", "reclaimed/s", 1, "%.1f"},
	{ValueFreed, "B/replica-B", "", "deleted B/replica B", 1, "%.2f"},
	{ValueUnchecked, "unchecked", "lower", "unchecked", 1, "%.0f"},
	{ValueSteady, "steady", "", "steady", 1, "%.0f"},

	// Quantities measured during an outage.
	{"resume_median", "ns", "lower", "resume ms", 1e-6, "%.0f"},
	{"resume_worst", "ns", "lower", "worst ms", 1e-6, "%.0f"},
	{"rejoin", "ns", "lower", "rejoin s", 1e-9, "%.2f"},
	{"stall_max", "ns", "lower", "stall ms", 1e-6, "%.0f"},
	{"restart", "ns", "lower", "restart s", 1e-9, "%.2f"},
	{"full_ready", "ns", "lower", "ready s", 1e-9, "%.2f"},
	{"full_acked", "ns", "lower", "acked s", 1e-9, "%.2f"},
	{"stop", "ns", "lower", "stop s", 1e-9, "%.2f"},
	{"errors", "errors", "lower", "errors", 1, "%.0f"},
	{"kills", "kills", "", "kills", 1, "%.0f"},

	// Quantities measured while a node is added.
	{"moved", "B", "", "moved MB", 1e-6, "%.0f"},
	{"even", "ns", "lower", "even s", 1e-9, "%.1f"},
	{"even_of_limit", "x", "lower", "even/limit", 1, "%.2f"},
	{"quiet_p99", "ns", "lower", "quiet p99 ms", 1e-6, "%.2f"},
	{"moving_p99", "ns", "lower", "moving p99 ms", 1e-6, "%.2f"},
	{"p99_of_quiet", "x", "lower", "moving/quiet", 1, "%.2f"},

	// Resource use of idle brokers.
	{"cpu", "%", "lower", "CPU % of a core", 1, "%.2f"},
	{"rss", "B", "lower", "RSS MiB/broker", 1.0 / Mib, "%.1f"},
	{"rss_per_replica", "B", "lower", "RSS KiB/replica", 1.0 / Kib, "%.1f"},
	{"heap", "B", "lower", "heap MiB/broker", 1.0 / Mib, "%.1f"},
	{"wire", "B/s", "lower", "wire B/s", 1, "%.0f"},
	{"messages", "1/s", "lower", "messages/s", 1, "%.1f"},
	{"syncs", "1/s", "lower", "syncs/s", 1, "%.2f"},
	{"goroutines", "goroutines", "", "goroutines/broker", 1, "%.0f"},
	{"quiet_after", "ns", "", "quiet after s", 1e-9, "%.1f"},

	// Cost of Raft entries.
	{"propose", "ns/entry", "lower", "propose ns", 1, "%.0f"},
	{"follow", "ns/entry", "lower", "follow ns", 1, "%.0f"},
	{"alloc", "B/entry", "lower", "heap B/entry", 1, "%.0f"},
	{"entries", "entries", "", "entries", 1, "%.0f"},

	// Quantities of the benchmarks for logs, maximum rates and map lookups.
	{"appends", "1/s", "higher", "appends/s", 1, "%.0f"},
	{"wait_p50", "ns", "lower", "p50 ms", 1e-6, "%.3f"},
	{"wait_p99", "ns", "lower", "p99 ms", 1e-6, "%.3f"},
	{ValueRateLow, "records/s", "higher", "held/s", 1, "%.0f"},
	{ValueRateHigh, "records/s", "higher", "failed/s", 1, "%.0f"},
	{ValueTrials, "trials", "", "trials", 1, "%.0f"},
	{"lookup", "ns/lookup", "lower", "ns/lookup", 1, "%.1f"},
	{"lookup_writes", "1/s", "", "writes/s", 1, "%.0f"},

	// Quantities of the consumer group benchmarks.
	{"join", "ns", "lower", "join s", 1e-9, "%.2f"},
	{"commit", "ns", "lower", "us/commit", 1e-3, "%.1f"},
	{"commit_syncs", "syncs", "lower", "syncs/100 commits", 1, "%.2f"},
	{"commit_cpu", "cpu-s/Mcommit", "lower", "CPU-s/M commits", 1, "%.1f"},
	{"group_time", "x", "lower", "group/assigned", 1, "%.3f"},

	// The following quantities are stored in results but have no table column.
	{"bandwidth", "MB/s", "higher", "", 0, ""}, {"corrupted", "corrupted", "lower", "", 0, ""},
	{"fsync_mean", "ns", "lower", "", 0, ""}, {"objects_per_batch", "objects", "lower", "", 0, ""},
	{"wal_bytes", "B/payload-B", "lower", "", 0, ""}, {"wal_allocated", "share", "", "", 0, ""},
	{"full", "ns", "lower", "", 0, ""}, {"killed_nodes", "nodes", "", "", 0, ""},
	{"proposals", "1/s", "higher", "", 0, ""}, {"follows", "1/s", "higher", "", 0, ""},
	{ValueOther, "share", "", "", 0, ""}, {ValueStolen, "share", "", "", 0, ""},
}

func quantityOf(name string) quantity {
	return quantities[slices.IndexFunc(quantities, func(q quantity) bool { return q.name == name })]
}

// UnitsOf returns the units of the named quantities. Counts of faults, such as lost records, are marked Exact.
func UnitsOf(names ...string) []record.Unit {
	list := make([]record.Unit, len(names))
	for i, name := range names {
		q := quantityOf(name)
		list[i] = record.Unit{Name: name, Unit: q.unit, Better: q.better, Exact: Counts[name] && q.better == "lower"}
	}
	return list
}

// ColumnsOf returns the table columns of the named quantities. A name may be followed by a colon and a heading or
// printf format that overrides the default, as in "acked:records".
func ColumnsOf(names ...string) []Column {
	list := make([]Column, len(names))
	for i, name := range names {
		words := strings.Split(name, ":")
		q := quantityOf(words[0])
		list[i] = Column{q.name, q.label, q.scale, q.form}
		for _, w := range words[1:] {
			if strings.HasPrefix(w, "%") {
				list[i].Form = w
			} else {
				list[i].Label = w
			}
		}
	}
	return list
}
