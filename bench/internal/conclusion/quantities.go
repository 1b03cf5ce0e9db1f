package conclusion

import (
	"slices"
	"strings"

	"dyno/bench/record"
)

// Quantity defines a measured value. Results store its unit and whether higher or lower values are better. If the
// quantity has a table column, Label is the heading, Scale multiplies the value, and Form is the printf format.
type Quantity struct {
	Name, Unit, Better, Label string
	Scale                     float64
	Form                      string
}

// quantities lists the quantities that experiments share. Experiments select them with UnitsOf and ColumnsOf.
var quantities = []Quantity{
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
	{ValueSwitches, "1/record", "lower", "switches/record", 1, "%.1f"},
	{ValueUsed, "share", "", "% of the cores", 100, "%.0f"},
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

func quantityOf(name string) Quantity {
	return quantities[slices.IndexFunc(quantities, func(q Quantity) bool { return q.Name == name })]
}

// UnitsOf returns the units of the named quantities. Counts of faults, such as lost records, are marked Exact.
func UnitsOf(names ...string) []record.Unit {
	list := make([]record.Unit, len(names))
	for i, name := range names {
		q := quantityOf(name)
		list[i] = record.Unit{Name: name, Unit: q.Unit, Better: q.Better, Exact: Counts[name] && q.Better == "lower"}
	}
	return list
}

// LoadUnits declares the units of the values that are measured on a cluster under load. The values that the load
// generator measures come first, followed by the values from lab.Window.Values.
var LoadUnits = UnitsOf(
	"throughput", "bandwidth", "response_p50", "response_p99", "response_p999", "offered", "acked", "lost",
	"duplicated", "reordered", "corrupted", "fsyncs", "fsync_mean", "entries_per_sync", "records_per_sync",
	"broker_cpu", "client_cpu", "objects_per_batch", "wal_bytes", "disk_bytes", "wal_allocated", "broker_rss",
	"entries_per_proposal", "proposals_per_batch", "polls", "mutex_wait", "broker_cpu_1", "broker_cpu_2",
	"broker_cpu_3", ValueUsed, ValueOther, ValueStolen, ValueSwitches,
)

// SustainedUnits declares the units of the values that a lab.Trial reports if Trial.Sustained is set.
var SustainedUnits = slices.Concat(LoadUnits,
	UnitsOf(ValueDiskTraffic, ValueDiskWrite, ValueDiskRead, ValueReclaimed, ValueFreed, ValueUnchecked, ValueSteady))

// ColumnsOf returns the table columns of the named quantities. A name may be followed by a colon and a heading or
// printf format that overrides the default, as in "acked:records".
func ColumnsOf(names ...string) []Column {
	list := make([]Column, len(names))
	for i, name := range names {
		words := strings.Split(name, ":")
		q := quantityOf(words[0])
		list[i] = Column{q.Name, q.Label, q.Scale, q.Form}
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

// term is the display name and the description of a measured quantity.
type term struct{ title, about string }

// terms describes the quantities for reports and printed tables. A quantity without an entry is shown under the name
// that the result stores for it.
var terms = map[string]term{
	"throughput":                {"throughput", "records acknowledged per second"},
	"bandwidth":                 {"payload", "bytes of the record values only"},
	"response_p50":              {"p50 response", "half of the records were acknowledged within this time"},
	"response_p99":              {"p99 response", "99 of 100 records were acknowledged within this time"},
	"response_p999":             {"p99.9 response", "999 of 1,000 records were acknowledged within this time"},
	"lost":                      {"lost", "acknowledged records that could not be read back"},
	"duplicated":                {"duplicated", "records that were read back more than once"},
	"reordered":                 {"reordered", "records that were read back out of order"},
	"corrupted":                 {"corrupted", "records that were read back with different contents"},
	"fsyncs":                    {"disk syncs", "calls by the brokers that flush writes to the disk"},
	"fsync_mean":                {"disk sync time", "mean duration of one sync"},
	"entries_per_sync":          {"log entries per disk sync", "Raft log entries that share one sync"},
	"records_per_sync":          {"records per disk sync", "records that share one sync"},
	"broker_cpu":                {"broker CPU", "CPU time of all brokers"},
	"broker_cpu_1":              {"CPU of broker 1", ""},
	"broker_cpu_2":              {"CPU of broker 2", ""},
	"broker_cpu_3":              {"CPU of broker 3", ""},
	ValueSwitches:               {"context switches", "of all threads of all brokers"},
	"client_cpu":                {"client CPU", "CPU time of the load generator"},
	"objects_per_batch":         {"heap objects per batch", "memory allocations for each batch that a client sends"},
	"wal_bytes":                 {"write-ahead log", "bytes written to the WAL, summed over all replicas"},
	"disk_bytes":                {"disk writes", "all bytes written, including the WAL, summed over all replicas"},
	"wal_allocated":             {"log in fresh space", "share written to new disk space, which is slower to sync"},
	"broker_rss":                {"broker memory", "resident memory of all brokers"},
	"entries_per_proposal":      {"log entries per Raft proposal", "how many batches are replicated in one step"},
	"proposals_per_batch":       {"Raft proposals per batch", "below 1 if batches are replicated together"},
	"polls":                     {"timer polls", "timer-driven checks for work; 0 if a broker is event-driven"},
	"mutex_wait":                {"lock wait", "time that the brokers' goroutines waited for mutexes"},
	ValueUsed:                   {"cores used", "by the brokers and the client, of the cores that they may use"},
	"other_cpu":                 {"CPU taken by other work", "not used by the brokers or the load generator"},
	"stolen_cpu":                {"CPU taken by the hypervisor", "steal time, used by other virtual machines"},
	"offered":                   {"offered", "records scheduled per second"},
	ValueDiskTraffic:            {"disk writes and reads", "all bytes that the disk wrote and read; 1 is the minimum"},
	ValueDiskWrite:              {"raw disk write rate", "sequential direct writes, synced every 4 MiB"},
	ValueDiskRead:               {"raw disk read rate", "sequential direct reads of 1 MiB, before the load"},
	ValueReclaimed:              {"WAL segments reclaimed", "by all brokers; 0 while the WAL is within its budget"},
	ValueFreed:                  {"deleted by retention", "about 1 in the steady state, 0 while data grows"},
	ValueUnchecked:              {"not verified", "records that retention deleted before they were read"},
	ValueSteady:                 {"steady", "1 if throughput and latency were level in the timed window"},
	ValueRateLow:                {"highest rate that passed", "the response time met the SLO"},
	ValueRateHigh:               {"lowest rate that failed", "the response time exceeded the SLO"},
	ValueFaultP99:               {"p99 during the fault", "of the records sent during the fault or the catch-up"},
	"first_of_quiet":            {"first second vs. quiet", "the p99 of the fault's first second"},
	"late_of_quiet":             {"after 30 s vs. quiet", "the p99 of the fault after 30 s, or of its last third"},
	"outage":                    {"outage", "the longest time without an acknowledgement on one partition"},
	"adapted":                   {"adapted after", "from then on, the fault has at most twice the quiet p99"},
	"new_clients":               {"new clients accepted after", "from then on, new clients write to all partitions"},
	"recovery":                  {"time to recover", "from the end of the fault until all replicas have caught up"},
	"produce_cpu_s_per_million": {"broker CPU to produce", "CPU time of all brokers for produced records"},
	"burst_cpu_s_per_million":   {"broker CPU at full load", "CPU time of all brokers for large batches"},
	"consume_cpu_s_per_million": {"broker CPU to consume", "CPU time of all brokers for consumed records"},
	"records_per_s":             {"throughput", "records acknowledged per second at full load"},
	"sustained_records_per_s":   {"sustained throughput", "at full load, with WAL reclaim and retention active"},
	"sustained_p99_ms":          {"sustained p99 response", "at a fixed rate, while WAL space is reclaimed"},
	"sustained_p50_ms":          {"sustained p50 response", "at a fixed rate, while WAL space is reclaimed"},
	"response_p99_ms":           {"p99 response", "99 of 100 records were acknowledged within this time"},
	"response_p50_ms":           {"p50 response", "half of the records were acknowledged within this time"},
	"response_p999_ms":          {"p99.9 response", "999 of 1,000 records were acknowledged within this time"},
	"e2e_p99_ms":                {"p99 end to end", "99 of 100 records reached a consumer within this time"},
	"produce_cpu":               {"CPU to produce", "CPU time for produced records"},
	"consume_cpu":               {"CPU to consume", "CPU time for consumed records"},
	"fetch_cpu":                 {"CPU to consume", "CPU time for consumed records"},
	"decode_cpu":                {"CPU to decode", "CPU time to decode a record batch"},
	"append_cpu":                {"CPU to append", "CPU time to append entries to the log"},
}

// unitWords maps units to their display form. Plain counts are shown without a unit.
var unitWords = map[string]string{
	"ns": "ms", "cpu-s/Mrecord": "s per million records", "B/payload-B": "bytes per payload byte", "share": "%",
	"1/s": "per second", "s/s": "s per second", "objects": "", "entries": "", "records": "", "proposals": "",
	"B/replica-B": "bytes per payload byte and replica", "1/record": "per record",
}

// NameOf returns the display name of a quantity, without its unit.
func NameOf(quantity string) string {
	if t, ok := terms[quantity]; ok {
		return t.title
	}
	if measured, ok := strings.CutPrefix(quantity, floorPrefix); ok {
		return "the floor's " + NameOf(measured)
	}
	return strings.ReplaceAll(quantity, "_", " ")
}

// CheckOf returns the display name of the benchmark on which two commits are compared. Result files store the
// benchmark's identifier under the name "lane".
func CheckOf(lane string) string {
	switch lane {
	case "t":
		return "three brokers"
	case "micro":
		return "microbenchmarks"
	case "latency":
		return "simulated, without CPU time"
	}
	return lane
}

// AboutOf returns a short description of a quantity, or "" if the quantity has none.
func AboutOf(quantity string) string { return terms[quantity].about }

// TitleOf returns the display name of a quantity, followed by the unit that its values have after scaling by ScaleOf.
func TitleOf(u record.Unit) string {
	if unit := unitWord(u); unit != "" {
		return NameOf(u.Name) + ", " + unit
	}
	return NameOf(u.Name)
}

// unitWord returns the display form of a quantity's unit, or "" for a plain count.
func unitWord(u record.Unit) string {
	if word, known := unitWords[u.Unit]; known || u.Unit == u.Name {
		return word
	}
	return u.Unit
}

// ScaleOf returns the factor that converts a value for display: nanoseconds to milliseconds, and shares to percent.
func ScaleOf(u record.Unit) float64 {
	switch u.Unit {
	case "ns":
		return 1e-6
	case "share":
		return 100
	}
	return 1
}
