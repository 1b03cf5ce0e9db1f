// Package slowdown lists the mutants that the lab's flag --mutant offers. The list is part of a release. This package
// imports nothing, so that the tests of the mutants do not compile the lab a second time.
package slowdown

// Slowdown is a mutant that causes a performance regression, to prove that the gate detects the regression.
// Mutants exist only in binaries built with the mutants tag. A linker flag selects the mutant, because an environment
// variable would also affect other brokers.
type Slowdown struct {
	Name    string
	Package string // package whose variable `linked` selects the mutant in commits that lack internal/mutant
	Size    string // unit of the number after the name, or "" if the mutant has no size
	What    string
	Lane    string // the gate check and the metric that must detect this regression
}

// Tag is the build tag that compiles in the deliberate regressions.
const Tag = "mutants"

// Package is the package whose variable `linked` selects the mutant.
const Package = "dyno/internal/mutant"

// All lists the deliberate regressions that add cost or delay. Deliberate correctness bugs are not listed, because
// detecting them is the job of crash tests and simulations. The packages are import paths in older commits, so they
// stay as they are when a package moves.
var All = []Slowdown{
	{"spin-batch", "dyno/engine/kafka", "ns", "extra CPU time for each produced batch",
		"time: produce_cpu_s_per_million"},
	{"spin-record", "dyno/engine/kafka", "ns", "extra CPU time for each produced record",
		"time: produce_cpu_s_per_million"},
	{"delay", "dyno/engine/kafka", "ns", "one Produce request in a hundred is delayed", "time: response_p99_ms"},
	{"linger", "dyno/engine/multiraft", "ns", "proposals linger to form larger batches",
		"time: response_p99_ms, records_per_s"},
	{"locked-sync", "dyno/wal", "", "nothing can be submitted to the log during a sync",
		"time, on a slow disk: response_p99_ms"},
	{"no-pacing", "dyno/internal/iosched", "", "background work does not wait for its share of the disk",
		"latency: limited-disk.produce.mean"},
	{"copy-reads", "dyno/engine/partition", "copies", "fetched data is copied before it is sent",
		"counters: fetch/alloc-bytes; time with --micro: fetch_cpu"},
	{"allocate", "dyno/engine/partition", "", "one more allocation for each batch", "counters: produce/allocs"},
	{"append-allocate", "dyno/internal/hosting", "", "one more allocation in Replica.Append",
		"counters: produce/allocs"},
	{"three-reads", "dyno/internal/reclaim", "", "the offloader reads each segment three times",
		"counters: reclaim/read-bytes"},
	{"leak", "dyno/engine/partition", "", "a finished batch is never released", "counters: whole/kept-bytes"},
	{"drip", "dyno/engine/partition", "", "1 KiB leaks for every 1,000 records", "counters: soak/kept-bytes"},
	{"two-syncs", "dyno/wal", "", "each sync is done twice", "counters: produce/fsyncs"},
	{"two-writes", "dyno/wal", "", "each log write is split in two", "counters: produce/write-calls"},
	{"more-state", "dyno/engine/replica", "", "3 % more bytes in the log", "counters: produce/wal-bytes"},
	{"one-by-one", "dyno/engine/replica", "", "a separate message for each proposal",
		"counters: produce/raft-messages"},
}
