package scenario

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
	"dyno/engine/variants"
)

func TestSlowArgs(t *testing.T) {
	if args, err := slowArgs(t.TempDir(), variants.Config{}); err != nil || args != nil {
		t.Errorf("the path as shipped is started with %v: %v", args, err)
	}
	args, err := slowArgs(t.TempDir(),
		variants.Config{Lock: "l", Batch: "b", Poll: "p", Sync: "s", Nested: true, SyncWait: 5e6})
	if err != nil || len(args) != 2 || args[0] != "--config" {
		t.Fatalf("arguments %v: %v", args, err)
	}
	text, err := os.ReadFile(args[1])
	if want := "experiment:\n  only_to_measure: true\n  lock: l\n  batch: b\n  poll: p\n  sync: s\n  nested: true\n  " +
		"sync_wait: 5ms\n"; err != nil || string(text) != want {
		t.Errorf("settings %q: %v", text, err)
	}
}

// Every map returns its values during concurrent writes. A wrong lookup result is an error.
func TestLookups(t *testing.T) {
	for _, m := range LookupMaps {
		spec := LookupSpec{Map: m.Name, Goroutines: 2, Run: 10 * LookupEvery, Seed: 1}
		res, err := spec.measure(m.make())
		for err == nil && res.Writes < 1 && spec.Run < 5*time.Second { // The readers starved the writer.
			spec.Run *= 2
			res, err = spec.measure(m.make())
		}
		if err != nil || res.Ns <= 0 || res.Lookups < lookupsPerCheck || res.Writes < 1 {
			t.Errorf("%s: %+v, %v", m.Name, res, err)
		}
		made := m.make()
		k := replicaKey{part: 3}
		made.put(k, &replicaValue{no: 5})
		if made.get(k) == nil || made.get(k).no != 5 || made.get(replicaKey{part: 4}) != nil {
			t.Errorf("%s returns the wrong value after put", m.Name)
		}
		made.remove(k)
		if made.get(k) != nil {
			t.Errorf("%s still contains a removed key", m.Name)
		}
	}
	spec := LookupSpec{Goroutines: 1, Run: time.Millisecond}
	if _, err := spec.measure(forgetful{LookupMaps[0].make()}); !errors.Is(err, cell.ErrVerify) {
		t.Errorf("a map that forgets: %v", err)
	}
	if raw, err := json.Marshal(LookupSpec{Map: "none"}); err != nil {
		t.Error(err)
	} else if _, err := RunLookups(t.Context(), raw, nil); err == nil {
		t.Error("RunLookups accepted an unknown map")
	}
}

type forgetful struct{ replicaMap }

func (f forgetful) get(k replicaKey) *replicaValue {
	if k.part == 3 {
		return nil
	}
	return f.replicaMap.get(k)
}

// TestArmsThatStray checks findDeviation against recorded runs. Each configuration's values must match that
// configuration, and must not match a configuration with one setting changed.
func TestArmsThatStray(t *testing.T) {
	for _, result := range []string{"20261127.14-rwlock", "20261128.02-batching-part", "20261128.03-batching-part",
		"20261128.04-batching-part"} {
		run, err := record.Open(filepath.Join("..", "..", "..", "results", result))
		if err != nil {
			t.Fatal(err)
		}
		judged := 0
		for i := range run.Arms {
			a := &run.Arms[i]
			if a.Params[conclusion.ParamPath] == "" {
				continue
			}
			c := variants.Config{Lock: variants.Lock(a.Params["lock"]), Batch: variants.Batch(a.Params["batch"]),
				Poll: variants.Poll(a.Params["poll"]),
				Sync: variants.Sync(a.Params["sync"]), Nested: a.Params["nested"] == "true"}
			nodes, err := strconv.Atoi(a.Params["nodes"])
			if err != nil {
				t.Fatal(err)
			}
			for _, rep := range a.Repetitions {
				if rep.Status != record.OK {
					continue
				}
				judged++
				if why := findDeviation(c, nodes, rep.Values); why != "" {
					t.Errorf("%s, %s: %s", result, a.Name, why)
				}
				for what, other := range map[string]variants.Config{
					"polls": {Lock: c.Lock, Batch: c.Batch, Sync: c.Sync, Nested: c.Nested,
						Poll: map[bool]variants.Poll{true: variants.Poll10ms}[c.Poll == ""]},
					"request": {Lock: c.Lock, Batch: c.Batch, Sync: c.Sync, Nested: !c.Nested, Poll: c.Poll},
				} {
					if c.Batch != variants.BatchSingle && what == "request" {
						continue // The number of requests per proposal depends on the load.
					}
					if why := findDeviation(other, nodes, rep.Values); !strings.Contains(why, what) {
						t.Errorf("%s, %s passes for an arm with other %s: %q", result, a.Name, what, why)
					}
				}
			}
		}
		if judged < 190 {
			t.Errorf("%s: %d repetitions", result, judged)
		}
	}
	shared := map[string]float64{"throughput": 1000, "fsyncs": 300, "polls": 0, "entries_per_proposal": 1,
		"proposals_per_batch": 1}
	if why := findDeviation(variants.Config{Batch: variants.BatchSingle, Sync: variants.SyncEach}, 3,
		shared); !strings.Contains(why, "0.3 syncs per record, expected 2.7 to 3.9") {
		t.Errorf("shared syncs in an arm that must sync each entry: %q", why)
	}
	shared["entries_per_proposal"] = 4
	if why := findDeviation(variants.Config{Batch: variants.BatchSingle}, 3, shared); !strings.Contains(why,
		"4 entries per proposal") {
		t.Errorf("batches in an arm that must not batch: %q", why)
	}
}
