package benchmark_test

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/labtest"
	"dyno/bench/paired"
)

// Two blocks share their brokers. In the second block, the brokers of head are killed, which costs only head its runs.
func TestLongQuickKeepsItsBrokers(t *testing.T) {
	labtest.Long(t)
	q := benchmark.NewQuick(benchmark.NewMacro(open(t, labtest.FakeGood), 200*time.Millisecond,
		benchmark.QuickWindow, ""))
	defer func() {
		if err := q.Stop(); err != nil {
			t.Error(err)
		}
	}()
	block := runs(t, paired.Base, self, benchmark.RunsPerBlock)
	block[1].Turn.Side, block[2].Turn.Side = paired.Head, paired.Head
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
	if err := syscall.Kill(pids[len(pids)-1], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if outs, err = q.Run(t.Context(), block, started); err != nil || len(pids) != 6 {
		t.Fatalf("the second block ended with %v after %d nodes were started, want no error and 6", err, len(pids))
	}
	for i, out := range outs {
		if head := block[i].Turn.Side == paired.Head; head != (out.Status == paired.Invalid) ||
			head != strings.Contains(out.Problem, "exited") {
			t.Errorf("run %d is %s (%s), want only the runs of head to report the exit", i+1, out.Status, out.Problem)
		}
	}
	if cpu := q.CPU(); cpu != 0 {
		t.Errorf("brokers with %v CPU seconds outlived an invalid run, want fresh brokers for the retry", cpu)
	}
}
