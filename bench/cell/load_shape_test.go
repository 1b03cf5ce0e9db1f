package cell_test

import (
	"reflect"
	"slices"
	"testing"

	"dyno/bench/cell"
	"dyno/internal/setting"
	"dyno/loadgen"
)

// keysOutsideShape lists the keys of a workload file that a LoadShape does not carry.
var keysOutsideShape = []string{
	// LoadSpec has fields for these keys.
	"partitions", "rate", "closed-loop", "duration", "records", "warmup", "until-steady", "seed", "producers", "acks",
	"transactions", "commit-every", "isolation",
	// A search sets the pace, the length and the limits of its trials itself.
	"saturate", "steady-for", "slo", "backlog", "backlog-drain",
	// These keys name files. LoadShape.Workload carries the samples that have been read from the files.
	"values-from", "keys-from", "headers-from",
}

// A new key of workload files reaches the trials of a search, or fails this test.
func TestShapeCarriesEveryKey(t *testing.T) {
	texts := []string{"3", "3s", "true", "0.5", "3,1", "a=b", "zstd", "poisson", "uniform", "read_committed", "range"}
	for _, declared := range loadgen.Settings(new(loadgen.Config)) {
		if !declared.In(setting.Key) || slices.Contains(keysOutsideShape, declared.Name) {
			continue
		}
		isCarried := slices.ContainsFunc(texts, func(text string) bool {
			var cfg loadgen.Config
			if loadgen.Settings(&cfg).Find(declared.Name).Set(setting.Key, text) != nil {
				return false
			}
			return !reflect.DeepEqual(trialOf(t, &cfg), trialOf(t, new(loadgen.Config)))
		})
		if !isCarried {
			t.Errorf("the key %s does not reach a trial: add its field to LoadShape", declared.Name)
		}
	}
}

func trialOf(t *testing.T, cfg *loadgen.Config) loadgen.Config {
	t.Helper()
	spec := cell.LoadSpec{Acks: "all", Shape: cell.ShapeOf(cfg)}
	trial, err := spec.Config()
	if err != nil {
		t.Fatal(err)
	}
	return trial
}
