package conclusion

import (
	"strings"

	"dyno/bench/record"
)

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
	"produce_cpu_s_per_million": {"broker CPU to produce", "CPU time of all brokers for produced records"},
	"burst_cpu_s_per_million":   {"broker CPU at full load", "CPU time of all brokers for large batches"},
	"consume_cpu_s_per_million": {"broker CPU to consume", "CPU time of all brokers for consumed records"},
	"records_per_s":             {"throughput", "records acknowledged per second at full load"},
	"sustained_records_per_s":   {"sustained throughput", "at full load, with WAL reclaim and retention active"},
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
	"B/replica-B": "bytes per payload byte and replica",
}

// NameOf returns the display name of a quantity, without its unit.
func NameOf(quantity string) string {
	if t, ok := terms[quantity]; ok {
		return t.title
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
