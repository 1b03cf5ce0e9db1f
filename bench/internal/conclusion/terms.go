package conclusion

import (
	"strings"

	"dyno/bench/record"
)

// term is what people call a quantity, and what that means.
type term struct{ title, about string }

// terms are the names of quantities in pages and printed tables. One that is missing here is
// called as in results.
var terms = map[string]term{
	"throughput":                {"throughput", "acknowledged in each second"},
	"bandwidth":                 {"payload", "bytes of the records' values alone"},
	"response_p50":              {"p50 response", "half of the records were acknowledged within this time"},
	"response_p99":              {"p99 response", "99 of 100 records were acknowledged within this time"},
	"response_p999":             {"p99.9 response", "999 of 1,000 records were acknowledged within this time"},
	"lost":                      {"lost", "acknowledged records that could not be read back"},
	"duplicated":                {"duplicated", "records that were read back more than once"},
	"reordered":                 {"reordered", "records that came back in another order than they were sent"},
	"corrupted":                 {"corrupted", "records that came back with other bytes"},
	"fsyncs":                    {"disk syncs", "times that the brokers made the disk keep what was written"},
	"fsync_mean":                {"time of a disk sync", "on average"},
	"entries_per_sync":          {"log entries per disk sync", "entries of the Raft logs that share one sync"},
	"records_per_sync":          {"records per disk sync", "records that share one sync"},
	"broker_cpu":                {"broker CPU", "CPU time of all brokers"},
	"broker_cpu_1":              {"CPU of broker 1", ""},
	"broker_cpu_2":              {"CPU of broker 2", ""},
	"broker_cpu_3":              {"CPU of broker 3", ""},
	"client_cpu":                {"client CPU", "CPU time of the load generator"},
	"objects_per_batch":         {"heap objects per batch", "memory allocations for each batch that a client sends"},
	"wal_bytes":                 {"write-ahead log", "what the brokers' logs write; each replica counts"},
	"disk_bytes":                {"disk writes", "all that the disk writes, the log included; each replica counts"},
	"wal_allocated":             {"log in fresh space", "in disk space never written before, which is dearer to sync"},
	"broker_rss":                {"broker memory", "resident memory of all brokers"},
	"entries_per_proposal":      {"log entries per Raft proposal", "how many batches are replicated in one step"},
	"proposals_per_batch":       {"Raft proposals per batch", "below 1 where batches are replicated together"},
	"polls":                     {"timer polls", "looks for work by the clock; 0 where events wake a broker"},
	"mutex_wait":                {"waiting for locks", "what the brokers' goroutines waited for mutexes"},
	"other_cpu":                 {"CPU taken by other work", "what neither the brokers nor the load had"},
	"stolen_cpu":                {"CPU taken by the hypervisor", "what other virtual machines had"},
	"offered":                   {"offered", "records that were due to be sent in each second"},
	ValueDiskTraffic:            {"disk writes and reads", "all bytes that the disk wrote and read; 1 is the minimum"},
	ValueDiskWrite:              {"raw disk write rate", "sequential direct writes of 1 MiB, before the load"},
	ValueDiskRead:               {"raw disk read rate", "sequential direct reads of 1 MiB, before the load"},
	ValueReclaimed:              {"WAL segments reclaimed", "by all brokers; 0 while the WAL is within its budget"},
	ValueFreed:                  {"deleted by retention", "about 1 in the steady state, 0 while data grows"},
	ValueUnchecked:              {"not verified", "records that retention deleted before they were read"},
	ValueSteady:                 {"steady", "1 if throughput and latency were level in the timed window"},
	ValueRateLow:                {"highest rate that held", "the bound on the response was kept"},
	ValueRateHigh:               {"lowest rate that did not", "the bound on the response was broken"},
	"produce_cpu_s_per_million": {"broker CPU to produce", "CPU time of all brokers for records that are written"},
	"consume_cpu_s_per_million": {"broker CPU to consume", "CPU time of all brokers for records that are read"},
	"records_per_s":             {"throughput", "acknowledged in each second, as fast as the brokers take them"},
	"sustained_records_per_s":   {"sustained throughput", "at full load, with WAL reclaim and retention active"},
	"response_p99_ms":           {"p99 response", "99 of 100 records were acknowledged within this time"},
	"produce_cpu":               {"CPU to produce", "CPU time for records that are written"},
	"consume_cpu":               {"CPU to consume", "CPU time for records that are read"},
	"fetch_cpu":                 {"CPU to consume", "CPU time for records that are read"},
	"decode_cpu":                {"CPU to decode", "CPU time to take a batch of records apart"},
	"append_cpu":                {"CPU to append", "CPU time for entries that are written to the log"},
}

// unitWords are units as people read them; what is counted needs none.
var unitWords = map[string]string{
	"ns": "ms", "cpu-s/Mrecord": "s per million records", "B/payload-B": "bytes per payload byte", "share": "%",
	"1/s": "per second", "s/s": "s per second", "objects": "", "entries": "", "records": "", "proposals": "",
	"B/replica-B": "bytes per payload byte and replica",
}

// NameOf is what people call a quantity, without its unit.
func NameOf(quantity string) string {
	if t, ok := terms[quantity]; ok {
		return t.title
	}
	return strings.ReplaceAll(quantity, "_", " ")
}

// CheckOf is what people call a lane: what the two commits are compared by.
func CheckOf(lane string) string {
	switch lane {
	case "t":
		return "three brokers"
	case "micro":
		return "parts of one process"
	}
	return lane
}

// AboutOf says in a few words what a quantity is; "" where its name does.
func AboutOf(quantity string) string { return terms[quantity].about }

// TitleOf names a quantity with the unit that ScaleOf turns its values into.
func TitleOf(u record.Unit) string {
	unit, known := unitWords[u.Unit]
	if !known && u.Unit != u.Name {
		unit = u.Unit
	}
	if unit == "" {
		return NameOf(u.Name)
	}
	return NameOf(u.Name) + ", " + unit
}

// ScaleOf makes ms of ns, and percent of a share.
func ScaleOf(u record.Unit) float64 {
	switch u.Unit {
	case "ns":
		return 1e-6
	case "share":
		return 100
	}
	return 1
}
