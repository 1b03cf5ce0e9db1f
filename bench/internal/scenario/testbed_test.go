package scenario

import (
	"encoding/json"
	"testing"
	"time"

	"dyno/bench/internal/lab"
)

func TestSettingsReachTheGenerator(t *testing.T) {
	bed := &testbed{env: &lab.CellEnv{}, Setup: Setup{RecordBytes: 100, Keyed: true, Keys: 7, CommitEvery: time.Second}}
	raw, err := json.Marshal(bed.spec("a", Client{Producers: 2, Buffered: 3, Linger: 4, RoundRobin: true}, time.Minute))
	var spec lab.LoadSpec
	if err == nil {
		err = json.Unmarshal(raw, &spec)
	}
	if err != nil {
		t.Fatal(err)
	}
	c, err := spec.Config()
	if err != nil || c.Producers != 2 || c.Pending != 3 || c.Linger != 4 || c.Spread != 1 || c.Verify ||
		c.Workload.Size.Fixed != 100 || c.Workload.Keys.Count != 7 || !c.Transactions || c.CommitEvery != time.Second {
		t.Errorf("got %+v, %v; want the settings of the setup and of the client", c, err)
	}
	spec.Readers, spec.Isolation = 5, "level"
	if c, err = spec.Config(); err != nil || c.Consumers != 5 || c.Isolation != "level" || c.Create || c.Transactions {
		t.Errorf("got %+v, %v; want five consumers that create and write nothing", c, err)
	}
}

func TestEachNodeGetsTheMemoryLimit(t *testing.T) {
	if got := (Setup{Nodes: 3, MemoryBytes: 1000}).memoryLimit(); got != "GOMEMLIMIT=2550" {
		t.Errorf("got %s, want 850 bytes for each of three nodes", got)
	}
}
