package compare

import (
	"fmt"
	"strings"

	"dyno/bench/build"
	"dyno/bench/internal/process"
	"dyno/bench/internal/simtime"
	"dyno/bench/paired"
)

// Mutant is a deliberate performance regression, used to prove that the regression gate detects such a slowdown.
// Mutants exist only in binaries built with the mutants tag. A linker flag selects the mutant, because an environment
// variable would also affect other brokers.
type Mutant struct {
	Name    string
	Package string // package whose variable `linked` selects the mutant in commits that lack internal/mutant
	Size    string // unit of the number after the name, or "" if the mutant has no size
	What    string
	Lane    string // the gate check and the metric that must detect this regression
}

// mutantTag is the build tag that compiles in the deliberate regressions.
const mutantTag = "mutants"

// mutantPackage is the package whose variable `linked` selects the mutant.
const mutantPackage = "dyno/internal/mutant"

// Mutants lists the deliberate regressions that add cost or delay. Deliberate correctness bugs are not listed, because
// detecting them is the job of crash tests and simulations. The packages are import paths in older commits, so they
// stay as they are when a package moves.
var Mutants = []Mutant{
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

// mutant returns the deliberate regression that the request names, or nil if it names none. Error: ErrUsage.
func (c *Comparison) mutant() (*Mutant, error) {
	if c.Mutant == "" {
		return nil, nil
	}
	name, size, _ := strings.Cut(c.Mutant, ":")
	var names []string
	for i := range Mutants {
		m := &Mutants[i]
		names = append(names, m.Name)
		if m.Name != name {
			continue
		}
		if size == "" && m.Size == "ns" || size != "" && m.Size == "" || strings.Trim(size, "0123456789") != "" {
			return nil, fmt.Errorf("%w: invalid size in mutant %q: the unit is %q, as in %s:1000", process.ErrUsage,
				c.Mutant, m.Size, name)
		}
		return m, nil
	}
	return nil, fmt.Errorf("%w: --mutant %s: unknown mutant; choose from %s", process.ErrUsage, name,
		strings.Join(names, ", "))
}

// vary sets the build flags of one commit. Both commits are built with the mutants tag, so the builds differ only in
// the deliberate regression that is enabled in the head commit.
func (c *Comparison) vary(tree *build.Tree, side paired.Side) {
	v := c.variant(side)
	tree.Vary(v.Tags, v.Sets...)
}

func (c *Comparison) variant(side paired.Side) (v simtime.Variant) {
	switch m := c.headMutant; {
	case m == nil:
		return v
	case side == paired.Head:
		// A commit has only one of the two variables. The linker ignores a variable that does not exist.
		v.Sets = []string{mutantPackage + ".linked=" + c.Mutant, m.Package + ".linked=" + c.Mutant}
	}
	v.Tags = mutantTag
	return v
}
