//go:build seeded && mutants

package simulation

import (
	"os"
	"slices"
	"strings"
	"testing"

	"dyno/engine/coordinator"
	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/reclaim"
	"dyno/internal/txn"
	"dyno/wal"
)

// mutant is an injected bug that disables a guarantee.
type mutant struct{ what, name string }

// plainMutants need neither transactions nor compaction, so their runs leave out those clients.
var plainMutants = []mutant{
	{"an acknowledgement before the commit", "replica early-ack"},
	{"a log that does not sync", "wal no-sync"},
	{"an offset that is accepted before the log holds it", "coordinator early-commit"},
	{"a coordinator that does not load committed offsets", "coordinator unread"},
	{"a commit from outside the current generation", "coordinator zombies"},
	{"a partition that is assigned before it is revoked", "coordinator early-grant"},
	{"a partition that no member gets", "coordinator left-out"},
	{"a follower that keeps entries that conflict with the leader's log", "replica keep-suffix"},
	{"a level that is lost with the log", "metadata forget-level"},
	{"a node that is removed while it holds replicas", "metadata remove-full"},
	{"a plan of which only the first move is carried out", "metadata first-move"},
	{"a restored batch that is accepted at any offset", "partition restore-anywhere"},
	{"a topic that serves clients while it is restored", "metadata restore-open"},
}

// historyMutants break transactions or compaction, and are detected in the first seconds of a run.
var historyMutants = []mutant{
	{"an aborted transaction that consumers are not told about", "partition show-aborted"},
	{"a last stable offset that passes an open transaction", "partition show-open"},
	{"compaction that passes an open transaction", "partition clean-open"},
	{"compaction that keeps aborted records", "partition clean-aborted"},
	{"a coordinator that accepts an old producer epoch", "txn no-fencing"},
}

// slowMutants break transactions or compaction, and need whole runs. They are tested only if DYNO_LONG is set.
var slowMutants = []mutant{
	{"a tombstone that is removed at once", "partition drop-tombstones"},
	{"a transaction that never times out", "txn no-timeout"},
	{"a new coordinator that does not finish an earlier decision", "txn forget-markers"},
	{"offsets of an aborted transaction that take effect", "coordinator aborted-offsets"},
	{"files that are deleted without a checkpoint of the generation", "reclaim stale-generation"},
}

func init() {
	of, name, _ := strings.Cut(os.Getenv("DYNO_SIM_MUTANT"), " ")
	set, ok := map[string]func(string) error{
		"replica": replica.SetMutant, "wal": wal.SetMutant, "coordinator": coordinator.SetMutant,
		"metadata": metadata.SetMutant, "partition": partition.SetMutant, "txn": txn.SetMutant,
		"reclaim": reclaim.SetMutant,
	}[of]
	if !ok {
		return // no mutant is selected
	}
	if err := set(name); err != nil {
		panic(err)
	}
}

// seedsMax bounds the seeds that are tried for one mutant.
const seedsMax = 60

// firstSeeds is the first seed to try for mutants that few seeds detect. It only saves time: if that seed no longer
// detects the mutant, all other seeds are tried.
var firstSeeds = map[string]uint64{
	"coordinator early-commit": 29, "coordinator early-grant": 27, "coordinator zombies": 23,
	"metadata remove-full": 12, "replica keep-suffix": 2, "partition show-aborted": 4, "partition show-open": 4,
	"partition clean-open": 4, "partition clean-aborted": 4, "txn no-fencing": 4, "txn forget-markers": 28,
	"partition drop-tombstones": 4, "txn no-timeout": 4, "coordinator aborted-offsets": 4,
	"reclaim stale-generation": 4,
}

// TestMutants checks that a seed below seedsMax detects each mutant. Any change to the node's code can change which
// seed that is.
func TestMutants(t *testing.T) {
	mutants := slices.Concat(plainMutants, historyMutants)
	if os.Getenv("DYNO_LONG") != "" {
		mutants = append(mutants, slowMutants...)
	}
	for _, m := range mutants {
		t.Run(strings.ReplaceAll(m.name, " ", "-"), func(t *testing.T) {
			t.Parallel()
			for i := range uint64(seedsMax) {
				seed := (firstSeeds[m.name] + i) % seedsMax
				if strings.Contains(m.name, "restore") && !restores(seed) {
					continue
				}
				v := replay(t, Config{Seed: seed, Plain: slices.Contains(plainMutants, m)}, m.name).Violations
				if len(v) > 0 && v[0] != endless { // a timeout may only mean that the machine is slow
					t.Logf("%s: seed %d: %.200s", m.what, seed, v[0])
					return
				}
			}
			t.Errorf("no seed below %d detects %s", seedsMax, m.what)
		})
	}
}
