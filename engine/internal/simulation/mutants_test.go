//go:build seeded && mutants

package simulation

import (
	"os"
	"strings"
	"testing"

	"dyno/engine/coordinator"
	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/wal"
)

// mutants are guarantees that are switched off.
var mutants = []struct{ what, name string }{
	{"an acknowledgement before the commit", "replica early-ack"},
	{"a log that does not sync", "wal no-sync"},
	{"an offset that is accepted before the log holds it", "coordinator early-commit"},
	{"a coordinator that does not know what was committed", "coordinator unread"},
	{"a commit from outside the current generation", "coordinator zombies"},
	{"a partition that is given away before it is given back", "coordinator early-grant"},
	{"a partition that no member gets", "coordinator left-out"},
	{"a disk that keeps what the leader's log contradicts", "replica keep-suffix"},
	{"a level that is lost with the log", "metadata forget-level"},
	{"a node that is removed with all that it holds", "metadata remove-full"},
	{"a plan of which only the first move is carried out", "metadata first-move"},
	{"a restored batch that is taken wherever the log ends", "partition restore-anywhere"},
	{"a topic that serves clients while it is restored", "metadata restore-open"},
}

func init() {
	of, name, _ := strings.Cut(os.Getenv("DYNO_SIM_MUTANT"), " ")
	set, ok := map[string]func(string) error{
		"replica": replica.SetMutant, "wal": wal.SetMutant, "coordinator": coordinator.SetMutant, "metadata": metadata.SetMutant,
		"partition": partition.SetMutant,
	}[of]
	if !ok {
		return // the real code
	}
	if err := set(name); err != nil {
		panic(err)
	}
}

// seedsMax bounds the seeds that are tried for one mutant.
const seedsMax = 60

// firstSeeds says where the search begins for mutants that few seeds notice. It only saves time: if that seed does not
// notice the mutant any more, all other seeds are tried.
var firstSeeds = map[string]uint64{
	"coordinator early-commit": 2, "coordinator early-grant": 19, "coordinator zombies": 40, "metadata remove-full": 12,
}

// TestMutants wants each mutant to be noticed by one of the first seeds. Which one it is changes with
// every line of a node.
func TestMutants(t *testing.T) {
	for _, m := range mutants {
		t.Run(strings.ReplaceAll(m.name, " ", "-"), func(t *testing.T) {
			t.Parallel()
			for i := range uint64(seedsMax) {
				seed := (firstSeeds[m.name] + i) % seedsMax
				if strings.Contains(m.name, "restore") && !restores(seed) {
					continue
				}
				if v := replay(t, Config{Seed: seed}, m.name).Violations; len(v) > 0 && v[0] != endless { // the machine may be slow
					t.Logf("%s: seed %d: %.200s", m.what, seed, v[0])
					return
				}
			}
			t.Errorf("no seed below %d notices %s", seedsMax, m.what)
		})
	}
}
