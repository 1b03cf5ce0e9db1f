package benchmark_test

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"dyno/bench/attribute"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/labtest"
	"dyno/bench/paired"
)

// Three blocks share their brokers. In the last block, the brokers of head are killed, which costs only head its runs.
func TestLongQuickKeepsItsBrokers(t *testing.T) {
	labtest.Long(t)
	q, block := macro(t, open(t, labtest.FakeGood), benchmark.MacroConfig{}), newBlock(t, self)
	var pids []int
	started := func(pid int) (string, error) { pids = append(pids, pid); return "this", nil }
	outs, err := q.Run(t.Context(), block, started)
	if err != nil {
		t.Fatal(err)
	}
	for i, out := range outs {
		if out.Status != paired.OK || out.LongestMS <= 0 || len(out.Responses.Counts) == 0 {
			t.Fatalf("run %d is %+v, want a valid run with its tail", i+1, out)
		}
		for _, m := range q.Metrics() {
			if !(out.Values[m.Name] > 0) {
				t.Errorf("run %d has %s = %v, want a positive value", i+1, m.Name, out.Values[m.Name])
			}
		}
	}
	checkProfiles(t, q, block, benchmark.ValueSaturated)
	for i := range block {
		block[i].Turn.Settled = []string{benchmark.ValueConsumeCPU, benchmark.ValueP99}
	}
	if err := syscall.Kill(pids[len(pids)-1], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if outs, err = q.Run(t.Context(), block, started); err != nil || len(pids) != 6 {
		t.Fatalf("the last block ended with %v after %d nodes were started, want no error and 6", err, len(pids))
	}
	for i, out := range outs {
		if head := block[i].Turn.Side == paired.Head; head != (out.Status == paired.Invalid) ||
			head != strings.Contains(out.Problem, "exited") {
			t.Errorf("run %d is %s (%s), want only the runs of head to report the exit", i+1, out.Status, out.Problem)
		}
	}
	if v := outs[0].Values; v[benchmark.ValueConsumeCPU] != 0 || v[benchmark.ValueP50] == 0 {
		t.Errorf("base measured %v, want only the phases that have an open metric", v)
	}
	if v := outs[0].Values; v[benchmark.ValueP99]+v["response_p999"]+v["response_max"] != 0 {
		t.Errorf("base measured %v, want no value of the tail after the p99 is settled", v)
	}
	if cpu := q.CPU(); cpu != 0 {
		t.Errorf("brokers with %v CPU seconds outlived an invalid run, want fresh brokers for the retry", cpu)
	}
}

// checkProfiles runs a profiled block on the running brokers.
func checkProfiles(t *testing.T, q *benchmark.Macro, block []benchmark.Run, metric string) {
	p := &benchmark.Profiling{Metric: metric, WaitMetric: benchmark.ValueP50, Into: t.TempDir(),
		Seconds: 1}
	block = slices.Clone(block)
	for i := range block {
		block[i].Profile, block[i].Dir = p, strconv.Itoa(i)
	}
	outs, err := q.Run(t.Context(), block, func(int) (string, error) { return "", errors.New("a broker was started") })
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range block {
		_, err := os.Stat(p.File(r.Dir, 1))
		route, _ := os.ReadFile(p.WaitFile(r.Dir, 1, attribute.WallProfile)) // a fake broker answers with the route
		hasCPU, hasWaits, wantWaits := err == nil, string(route) == "/debug/fgprof\n", i >= 2
		if !(outs[i].Values[benchmark.ValueProfiled] > 0) || hasCPU == wantWaits || hasWaits != wantWaits {
			t.Errorf("profiled run %d is %+v; CPU profile: %t, wait profiles: %t", i+1, outs[i], hasCPU, hasWaits)
		}
	}
}
