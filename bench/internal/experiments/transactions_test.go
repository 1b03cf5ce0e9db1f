package experiments

import (
	"testing"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
)

// The experiments on transactions and compaction give the values that their targets need.
func TestLongTransactionsAndCompactionOnRealNodes(t *testing.T) {
	labtest.Long(t)
	cfg := lab.ExperimentConfig{Quick: true, Dyno: []string{labtest.BuildDyno(t)}}
	cfg.Only = []string{"three-nodes/transactional"}
	measuredOnce(t, runInFakeLab(t, "transactions", cfg), map[string]string{
		"three-nodes/transactional": "throughput commits commit_p99 committed_of_uncommitted",
	})
	cfg.Only = []string{"updates/compacted", "table/dyno"}
	measuredOnce(t, runInFakeLab(t, "compaction", cfg), map[string]string{
		"updates/compacted": "offered response_p99 disk_use live_data",
		"table/dyno":        "live_data use_rise",
	})
}
