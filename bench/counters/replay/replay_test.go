package replay

import (
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"dyno/bench/counters"
	"dyno/internal/mutant"
)

// ChildEnv makes the test binary run the replay, with the mutant that the variable names. procsEnv makes the replay use
// four processors.
const (
	ChildEnv = "DYNO_REPLAY_CHILD"
	procsEnv = "DYNO_REPLAY_PROCS"
)

// raced reports whether the race detector is enabled. It randomizes scheduling and makes allocations of its own.
var raced = func() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}()

func TestMain(m *testing.M) {
	name, child := os.LookupEnv(ChildEnv)
	if !child {
		goleak.VerifyTestMain(m)
	}
	if err := mutant.Set(name); err != nil {
		panic(err)
	}
	if os.Getenv(procsEnv) != "" {
		processors = 4
	}
	if raced || processors > 1 {
		soakBatches = 1
	}
	delay(os.Getenv(hangEnv), time.Hour)
	if text := os.Getenv(panicEnv); text != "" {
		beforeIO = func(string) { panic(text) }
	}
	Main(os.Stdout)
}

// TestLongRepeats checks that two processes produce the same counts, and that every metric is counted. A third process
// runs goroutines in parallel, and must produce the same counts except for allocations.
func TestLongRepeats(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("uses many seconds of CPU time; make test-slow runs it")
	}
	t.Setenv(ChildEnv, "")
	play := func() *counters.Set {
		s, err := counters.Run(t.Context(), []string{os.Args[0]})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	exact := func(s *counters.Set) *counters.Set { // omits allocations, and the soak, which counts only memory
		s.Workload, _, _ = strings.Cut(s.Workload, ";")
		s.Counters = slices.DeleteFunc(s.Counters, func(c counters.Counter) bool {
			m, _ := c.Metric()
			return m.Kind == counters.Alloc
		})
		return s
	}
	comparable := !raced && testing.CoverMode() == ""
	one, two := play(), play()
	if !comparable {
		one, two = exact(one), exact(two)
	}
	merged, bad, err := counters.Merge([]*counters.Set{one, two})
	if err != nil || len(bad) > 0 {
		t.Fatalf("%v: %v", err, bad)
	}
	for _, name := range []string{"three/produce/allocs", "three/produce/fsyncs", "three/produce/raft-bytes",
		"one/produce/wal-bytes",
		"three/fetch/read-calls", "three/fetch-moved/read-calls", "three/move/fsyncs", "one/fetch/allocs",
		"large/reclaim/fsyncs", "large/reclaim/disk-bytes", "large/retention/fsyncs", "large/fetch/read-bytes",
		"small/reclaim/read-bytes", "small/reclaim/disk-bytes", "small/retention/disk-bytes"} {
		if c := merged.Find(name); (c == nil || c.Count == 0) && (comparable || !strings.HasSuffix(name, "allocs")) {
			t.Errorf("%s: %+v", name, c)
		}
	}
	for _, m := range counters.Metrics() {
		if !slices.ContainsFunc(two.Counters, func(c counters.Counter) bool {
			x, _ := c.Metric()
			return x == m
		}) && (comparable || m.Kind != counters.Alloc) {
			t.Errorf("%s is never counted", m.Name)
		}
	}
	if merged.Find("one/produce/raft-messages") != nil {
		t.Error("a single node counts Raft messages")
	}
	t.Setenv(procsEnv, "yes")
	if _, bad, err := counters.Merge([]*counters.Set{exact(merged), exact(play())}); err != nil || len(bad) > 0 {
		t.Errorf("on four processors: %v: %v", err, bad)
	}
}

// A partition that returns no data must cause an error.
func TestSilentPartitionIsMissed(t *testing.T) {
	sent := map[int]uint32{1: 11, 2: 22}
	end := func(int) int64 { return 5 }
	for name, c := range map[string]struct {
		next map[int]int64
		sums map[int]uint32
		bad  bool
	}{
		"whole":       {map[int]int64{1: 5, 2: 5}, map[int]uint32{1: 11, 2: 22}, false},
		"other bytes": {map[int]int64{1: 5, 2: 5}, map[int]uint32{1: 11, 2: 23}, true},
		"cut short":   {map[int]int64{1: 5, 2: 4}, map[int]uint32{1: 11, 2: 22}, true},
		"nothing":     {map[int]int64{1: 5, 2: 0}, map[int]uint32{1: 11}, true},
	} {
		err := verifyFetched(c.next, c.sums, sent, end)
		if (err != nil) != c.bad || err != nil && !strings.Contains(err.Error(), "partition 2") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
