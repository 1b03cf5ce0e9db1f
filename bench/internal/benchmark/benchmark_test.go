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

	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/experiments"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/machine"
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

// macro returns the benchmark with a short window. The test stops its brokers at the end.
func macro(t *testing.T, l *lab.Lab, c benchmark.MacroConfig) *benchmark.Macro {
	c.Warmup, c.Window = 200*time.Millisecond, benchmark.DefaultWindow
	m := benchmark.NewMacro(l, c)
	t.Cleanup(func() {
		if err := m.Stop(); err != nil {
			t.Error(err)
		}
	})
	return m
}

// newBlock returns the runs of a block in the order ABBA.
func newBlock(t *testing.T, path string) []benchmark.Run {
	block := runs(t, paired.Base, path, benchmark.RunsPerBlock)
	block[1].Turn.Side, block[2].Turn.Side = paired.Head, paired.Head
	return block
}

// runs returns n runs of a program, each in its own directory.
func runs(t *testing.T, side paired.Side, path string, n int) []benchmark.Run {
	p := &benchmark.Program{Side: side, Path: path}
	turn := paired.Turn{Slot: paired.Slot{Stage: paired.Main}, Side: side}
	list := make([]benchmark.Run, n)
	for i := range list {
		turn.Place = i + 1
		list[i] = benchmark.Run{Program: p, Dir: t.TempDir(), Turn: turn}
	}
	return list
}

// this is a programOf function that reports the same program for every process.
func this(int) (string, error) { return "this", nil }

// The brokers get the user's settings, and the runs measure only the phases that have an open metric.
func TestMacroRun(t *testing.T) {
	if testing.Short() {
		t.Skip("runs two windows")
	}
	l := open(t, labtest.FakeGood)
	m, block := macro(t, l, benchmark.MacroConfig{Settings: labtest.FakeArm}), pacedBlock(t, self)
	if err := m.Check(t.Context(), block[0].Program, ""); err != nil {
		t.Error(err)
	}
	outs, err := m.Run(t.Context(), block, this)
	marks, _ := filepath.Glob(filepath.Join(l.Work.Path, "*", "cluster", labtest.FakeHadSettings))
	if err != nil || len(outs) != len(block) || len(marks) != 2 {
		t.Fatalf("%+v, %v; these clusters had the settings: %v", outs, err, marks)
	}
	for _, out := range outs {
		if out.Status != paired.OK || out.Program != "this" || out.Response == "" ||
			out.Values[benchmark.ValueP99] <= 0 || out.Values[benchmark.ValueSaturated] != 0 {
			t.Fatalf("%+v", out)
		}
		for name := range out.Values {
			if _, ok := (&record.Run{Units: m.Units()}).Unit(name); !ok {
				t.Errorf("%s has no unit", name)
			}
		}
	}
	checkProfiles(t, m, block, benchmark.ValueP99)
}

// pacedBlock returns a block that has only the phase at a fixed rate.
func pacedBlock(t *testing.T, path string) []benchmark.Run {
	block := newBlock(t, path)
	for i := range block {
		block[i].Turn.Settled = []string{benchmark.ValueConsumeCPU, benchmark.ValueSaturated, "burst_cpu_s_per_million"}
	}
	return block
}

// A broker crash counts against its side. It is recorded as an invalid run, not returned as an error of the lab.
func TestMacroRunOfADeadBroker(t *testing.T) {
	m := macro(t, open(t, labtest.FakeDies), benchmark.MacroConfig{})
	outs, err := m.Run(t.Context(), pacedBlock(t, self), this)
	if err != nil || outs[1].Status != paired.Invalid || outs[1].Program != "this" ||
		outs[1].Problem != "node 1 exited during the run" {
		t.Errorf("%+v, %v", outs, err)
	}
}

// If one node dies, the other two keep serving every record, so only the process check detects the loss. The runs of
// the other side stay valid.
func TestLongMacroRunLosesANode(t *testing.T) {
	labtest.Long(t)
	l, block := open(t, labtest.FakeGood), pacedBlock(t, labtest.BuildDyno(t))
	var said bytes.Buffer
	l.Opt.Err = &said
	var pids []int
	m := macro(t, l, benchmark.MacroConfig{})
	_, err := m.Run(t.Context(), block, func(pid int) (string, error) { pids = append(pids, pid); return "this", nil })
	if err != nil || syscall.Kill(pids[1], syscall.SIGKILL) != nil {
		t.Fatal(err)
	}
	outs, err := m.Run(t.Context(), block, this)
	if err != nil || outs[0].Status != paired.Invalid || outs[0].Problem != "node 2 exited during the run" ||
		!strings.Contains(said.String(), "node 2 exited during the run") {
		t.Errorf("%+v, %v\n%s", outs, err, said.String())
	}
	if outs[1].Status != paired.OK || outs[1].Values[benchmark.ValueP99] <= 0 {
		t.Errorf("the other side: %+v", outs[1])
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
		"its up":       {macro(t, l, benchmark.MacroConfig{}), self, "--json"},
		"its child":    {&benchmark.Micro{Lab: l}, self, "omit --micro"},
		"no up at all": {macro(t, l, benchmark.MacroConfig{}), "/bin/false", "dyno up"},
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
			m := macro(t, open(t, way), benchmark.MacroConfig{})
			err := m.CheckPastBudget(t.Context(), &benchmark.Program{Path: self}, t.TempDir())
			if err == nil || errors.Is(err, benchmark.ErrNoPastBudget) != tooOld {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestExportedThresholdsAreThoseOfTheLongForm(t *testing.T) {
	metrics := benchmark.NewMacro(nil, benchmark.MacroConfig{Long: true, PastBudget: true}).Metrics()
	for _, want := range append(gate.Default().Metrics, gate.Sustained()) {
		if !slices.Contains(metrics, want) {
			t.Errorf("the metrics %v lack %v", metrics, want)
		}
	}
}

func TestLongMacroRunOfTheLongForm(t *testing.T) {
	labtest.Long(t)
	m := macro(t, open(t, labtest.FakeGood), benchmark.MacroConfig{Long: true, PastBudget: true})
	block := newBlock(t, labtest.BuildDyno(t))
	if err := m.CheckPastBudget(t.Context(), block[0].Program, t.TempDir()); err != nil {
		t.Fatal(err)
	}
	outs, err := m.Run(t.Context(), block, this)
	if err != nil || outs[0].Status != paired.OK || outs[0].Program != "this" {
		t.Fatalf("%+v, %v", outs, err)
	}
	_, hasDevice := machine.DiskWritten(t.TempDir()) // overlayfs has none
	for _, c := range m.Columns() {
		want := hasDevice || c.Name != conclusion.ValueDiskTraffic
		if _, reported := outs[0].Values[c.Name]; reported != want {
			t.Errorf("%s is reported: %t, want %t", c.Name, reported, want)
		}
	}
}
