package benchmark_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"dyno/bench/attribute"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/experiments"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
	"dyno/bench/record"

	"go.uber.org/goleak"
)

var self = os.Args[0] // the test binary acts as the measured programs

func TestMain(m *testing.M) {
	labtest.PlayDyno(experiments.ServeChild)
	goleak.VerifyTestMain(m, goleak.Cleanup(labtest.RemoveDyno))
}

// open creates a lab with the fake broker. The test fails if a process is left at its end.
func open(t *testing.T, way string) *lab.Lab {
	t.Helper()
	opt := labtest.FakeLab(t, way)
	l, err := lab.Open(t.Context(), &opt, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return l
}

// macro returns the benchmark with the shortest allowed window.
func macro(l *lab.Lab, settings string) *benchmark.Macro {
	return benchmark.NewMacro(l, 100*time.Millisecond, lab.WindowMin, settings)
}

// runs returns n runs of a program, each in its own directory.
func runs(t *testing.T, side paired.Side, path string, n int) []benchmark.Run {
	p := &benchmark.Program{Side: side, Path: path}
	turn := paired.Turn{Slot: paired.Slot{Stage: paired.Main}, Side: side,
		Load: map[string]float64{benchmark.LoadRate: 100, benchmark.LoadRecords: 300, benchmark.LoadCapacity: 1e6}}
	list := make([]benchmark.Run, n)
	for i := range list {
		turn.Place = i + 1
		list[i] = benchmark.Run{Program: p, Dir: t.TempDir(), Turn: turn}
	}
	return list
}

// this is a programOf function that reports the same program for every process.
func this(int) (string, error) { return "this", nil }

// Two concurrent runs each report all four metrics. The second run is nested in the first, so it ends first.
func TestMacroRun(t *testing.T) {
	if testing.Short() {
		t.Skip("runs a window of 2.5 s")
	}
	m := macro(open(t, labtest.FakeGood), labtest.FakeArm)
	if err := m.Check(t.Context(), &benchmark.Program{Path: self}, ""); err != nil {
		t.Error(err)
	}
	var outs []paired.Outcome
	var err error
	asked := 0
	invalid := func(o paired.Outcome) bool { return o.Status == paired.Invalid }
	for range 6 { // other tests on the machine can make the generator fall behind
		two := runs(t, paired.Base, self, 2)
		asked = 0
		outs, err = m.Run(t.Context(), two, func(int) (string, error) {
			_, err := os.Stat(filepath.Join(two[asked/process.DefaultNodes].Dir, "cluster", labtest.FakeHadSettings))
			asked++
			return "this", err
		})
		if err != nil || !slices.ContainsFunc(outs, invalid) {
			break
		}
	}
	if err != nil || len(outs) != 2 || asked != 2*process.DefaultNodes {
		t.Fatalf("%+v, %v, asked for %d nodes", outs, err, asked)
	}
	for _, out := range outs {
		if out.Status != paired.OK || out.Program != "this" || out.Response == "" {
			t.Fatalf("%+v", out)
		}
		for _, metric := range m.Metrics() {
			if out.Values[metric.Name] <= 0 {
				t.Errorf("%s is %v", metric.Name, out.Values[metric.Name])
			}
		}
		for _, node := range []string{"broker_cpu_1", "broker_cpu_2", "broker_cpu_3", "consume_cpu_1", "consume_cpu_2",
			"consume_cpu_3"} {
			if _, there := out.Values[node]; !there {
				t.Errorf("%s is not reported", node)
			}
		}
		for name := range out.Values {
			if _, ok := (&record.Run{Units: m.Units()}).Unit(name); !ok {
				t.Errorf("%s has no unit", name)
			}
		}
	}
	if ends := func(o paired.Outcome) time.Time {
		return o.Began.Add(time.Duration(o.Seconds * float64(time.Second)))
	}; !ends(outs[1]).Before(ends(outs[0])) {
		t.Error("the runs did not overlap")
	}
}

// The second run of a commit in a block fetches the profiles that show waiting, instead of a CPU profile.
func TestMacroRunProfilesWaits(t *testing.T) {
	if testing.Short() {
		t.Skip("runs a window of 3 s")
	}
	l, third := open(t, labtest.FakeGood), runs(t, paired.Base, self, 3)[2:]
	p := &benchmark.Profiling{Metric: benchmark.ValueConsumeCPU, WaitMetric: benchmark.ValueP99, Into: t.TempDir(),
		Seconds: 1}
	third[0].Profile = p
	outs, err := macro(l, "").Run(t.Context(), third, this)
	if _, reported := outs[0].Values[benchmark.ValueProfiled]; err != nil || !reported {
		t.Fatalf("%+v, %v", outs, err)
	}
	for _, source := range attribute.Sources { // the fake broker answers with the route
		if raw, err := os.ReadFile(p.WaitFile(third[0].Dir, 3, source)); !bytes.Contains(raw, []byte(source)) {
			t.Errorf("%s: %q, %v", source, raw, err)
		}
	}
	if _, err := os.Stat(p.File(third[0].Dir, 1)); err == nil {
		t.Error("the run took a CPU profile")
	}
}

// A broker crash counts against its side. It is recorded as an invalid run, not returned as an error of the lab.
func TestMacroRunOfADeadBroker(t *testing.T) {
	m := macro(open(t, labtest.FakeDies), "")
	outs, err := m.Run(t.Context(), runs(t, paired.Head, self, 1), this)
	if err != nil || outs[0].Status != paired.Invalid || outs[0].Program != "this" ||
		outs[0].Problem != "node 1 exited during the run" {
		t.Errorf("%+v, %v", outs, err)
	}
}

// If one node dies, the other two keep serving every record, so only the process check detects the loss. The concurrent
// run of the other side stays valid.
func TestLongMacroRunLosesANode(t *testing.T) {
	labtest.Long(t)
	bin := labtest.BuildDyno(t)
	l := open(t, labtest.FakeGood)
	var said bytes.Buffer
	l.Opt.Err = &said
	asked, victim := 0, 0
	outs, err := macro(l, "").Run(t.Context(), runs(t, paired.Head, bin, 2), func(pid int) (string, error) {
		switch asked++; asked {
		case 2:
			victim = pid
		case process.DefaultNodes + 1: // the second run has begun
			return "this", syscall.Kill(victim, syscall.SIGKILL)
		}
		return "this", nil
	})
	if err != nil || outs[0].Status != paired.Invalid || outs[0].Problem != "node 2 exited during the run" ||
		!strings.Contains(said.String(), "node 2 exited during the run") {
		t.Errorf("%+v, %v\n%s", outs, err, said.String())
	}
	if outs[1].Status != paired.OK || outs[1].Values[benchmark.ValueConsumeCPU] <= 0 {
		t.Errorf("the other run: %+v", outs[1])
	}
}

func TestMicroRun(t *testing.T) {
	l, p := open(t, labtest.FakeGood), &benchmark.Program{Path: self}
	m := &benchmark.Micro{Lab: l, Scale: 20}
	if err := m.Check(t.Context(), p, t.TempDir()); err != nil {
		t.Error(err)
	}
	other := &benchmark.Micro{Lab: l, Scale: 20, Work: "something else"}
	if err := other.Check(t.Context(), p, t.TempDir()); !errors.Is(err, process.ErrUsage) ||
		!strings.Contains(err.Error(), "something else") {
		t.Errorf("a program with a different workload from base: %v", err)
	}
	outs, err := m.Run(t.Context(), runs(t, paired.Base, self, 2), func(pid int) (string, error) {
		return os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	})
	if err != nil || len(outs) != 2 || !outs[0].Began.Before(outs[1].Began) {
		t.Fatalf("%+v, %v", outs, err)
	}
	for _, out := range outs {
		if out.Status != paired.OK || filepath.Base(out.Program) != filepath.Base(self) || out.Seconds <= 0 {
			t.Errorf("%+v", out)
		}
		for _, metric := range m.Metrics() {
			if out.Values[metric.Name] <= 0 {
				t.Errorf("%s is %v", metric.Name, out.Values[metric.Name])
			}
		}
	}
}

// A violation is recorded as a failed run, not returned as an error. The earlier runs of the block are invalid.
func TestMicroRunBreaksAPromise(t *testing.T) {
	m := &benchmark.Micro{Lab: open(t, labtest.FakeLoses)}
	three := runs(t, paired.Base, self, 3)
	three[1].Dir = filepath.Join(t.TempDir(), labtest.FakeLoses)
	if err := os.Mkdir(three[1].Dir, 0o755); err != nil {
		t.Fatal(err)
	}
	outs, err := m.Run(t.Context(), three, this)
	if err != nil || len(outs) != 2 || outs[0].Status != paired.Invalid || outs[1].Status != paired.Failed ||
		!strings.Contains(outs[1].Problem, "3 records of 4") {
		t.Errorf("%+v, %v", outs, err)
	}
}

// A program that crashes or hangs counts against its side, and the concurrent runs stay valid.
func TestMicroRunDies(t *testing.T) {
	l := open(t, labtest.FakeLoses)
	var said bytes.Buffer
	l.Opt.Err = &said
	three := runs(t, paired.Head, self, 3)
	three[1].Dir = filepath.Join(t.TempDir(), labtest.FakeDies)
	if err := os.Mkdir(three[1].Dir, 0o755); err != nil {
		t.Fatal(err)
	}
	outs, err := (&benchmark.Micro{Lab: l}).Run(t.Context(), three, this)
	if err != nil || len(outs) != 3 || outs[0].Status != paired.OK || outs[1].Status != paired.Invalid ||
		outs[2].Status != paired.OK {
		t.Errorf("%+v, %v", outs, err)
	}
	if !strings.Contains(said.String(), "head: the measuring process exited without a result") {
		t.Errorf("it says %q", said.String())
	}
}

// A commit that is too old for the benchmark is rejected before it runs.
func TestOldProgramsAreRefused(t *testing.T) {
	l := open(t, labtest.FakeOld)
	for what, c := range map[string]struct {
		b          benchmark.Benchmark
		path, says string
	}{
		"its up":       {macro(l, ""), self, "--json"},
		"its child":    {&benchmark.Micro{Lab: l}, self, "omit --micro"},
		"no up at all": {macro(l, ""), "/bin/false", "dyno up"},
	} {
		err := c.b.Check(t.Context(), &benchmark.Program{Path: c.path}, t.TempDir())
		if !errors.Is(err, process.ErrUsage) || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// A program that rejects the settings of the phase past the WAL budget is too old for it. A port in use is an error.
func TestPastBudgetNeedsItsSettings(t *testing.T) {
	for way, tooOld := range map[string]bool{labtest.FakeGood: true, labtest.FakeBroken: false} {
		t.Run(way, func(t *testing.T) {
			err := macro(open(t, way), "").CheckPastBudget(t.Context(), &benchmark.Program{Path: self}, t.TempDir())
			if err == nil || errors.Is(err, benchmark.ErrNoPastBudget) != tooOld {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestLongMacroRunPastTheBudget(t *testing.T) {
	labtest.Long(t)
	m := macro(open(t, labtest.FakeGood), "")
	m.PastBudget = true
	one := runs(t, paired.Head, labtest.BuildDyno(t), 1)
	if err := m.CheckPastBudget(t.Context(), one[0].Program, t.TempDir()); err != nil {
		t.Fatal(err)
	}
	outs, err := m.Run(t.Context(), one, this)
	if err != nil || outs[0].Status != paired.OK || outs[0].Program != "this" || len(m.Metrics()) != 5 {
		t.Fatalf("%+v, %v", outs, err)
	}
	for _, metric := range m.Metrics() {
		if outs[0].Values[metric.Name] <= 0 {
			t.Errorf("%s is %v", metric.Name, outs[0].Values[metric.Name])
		}
	}
}
