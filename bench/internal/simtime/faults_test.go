package simtime

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"dyno/bench/build"
	"dyno/bench/gate"
	"dyno/bench/internal/simtime/probe/wire"
)

// faults holds code for the start of functions of the engine. The probe's argument selects a fault, so one build serves
// all cases.
var faults = []struct{ dir, function, code string }{
	{"engine/transport/tcp", "(l *lane) writeAll", `switch os2.Args[1] {
		case "sleep": time2.Sleep(5 * time2.Millisecond)
		case "tenth": time2.Sleep(105 * time2.Microsecond)
		case "harmless": time2.Sleep(3 * time2.Microsecond)
		case "hang": time2.Sleep(time2.Hour)
		case "spin": for start := time2.Now(); time2.Since(start) == 0; {}
		}`},
	{"wal", "(w *flusher) datasync", `if os2.Args[1] == "stall" {
		time2.Sleep(150*time2.Millisecond - time2.Duration(time2.Now().UnixNano()%2e9)) }`},
	{"internal/iosched", "(s *Scheduler) exempt", `_ = time2.Second
		if os2.Args[1] == "no-pacing" { return true }`},
	{"engine", "Open", `_ = time2.Second
		switch e := &c.Experiment; os2.Args[1] {
		case "lock": e.OnlyToMeasure, e.Lock = true, "exclusive"
		case "timer": e.OnlyToMeasure, e.Batch = true, "timer"
		}`},
}

func inject(t *testing.T, dir, function, code string) {
	start := regexp.MustCompile(`(?m)^func ` + regexp.QuoteMeta(function) + `\(.*\{$`)
	files, _ := filepath.Glob(filepath.Join(dir, "*.go"))
	for _, file := range files {
		if text, _ := os.ReadFile(file); start.Match(text) {
			changed := strings.Replace(start.ReplaceAllString(string(text), "$0\n"+code), "import (",
				`import (os2 "os"; time2 "time"`, 1)
			if err := os.WriteFile(file, []byte(changed), 0o644); err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatalf("%s has no function %s: update the list of faults", dir, function)
}

// buildFaulty builds the probe for HEAD with all faults, and returns a function that selects one.
func buildFaulty(t *testing.T) func(fault string) Probe {
	repo, _, head, err := build.Find(t.Context(), ".", "HEAD", "HEAD")
	if err != nil {
		t.Fatal(err)
	}
	builder, err := build.NewBuilder(t.Context(), repo, t.TempDir(), Package)
	if err != nil {
		t.Fatal(err)
	}
	tree, err := builder.Checkout(t.Context(), head)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range faults {
		inject(t, filepath.Join(tree.Dir(), f.dir), f.function, f.code)
	}
	if _, err := Build(t.Context(), tree); err != nil {
		t.Fatal(err)
	}
	return func(fault string) Probe {
		return (&program{[]string{filepath.Join(tree.Dir(), home, "probe.exe"), fault}, cpuMax, idleMax}).run
	}
}

func TestLongSimulatedLatency(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("builds the engine with a patched runtime: run make test-slow")
	}
	with := buildFaulty(t)
	for _, c := range []struct {
		fault, metric string
		want          gate.Verdict
		text          string
	}{
		{"sleep", "lone", gate.Fail, "a timer in tcp.lane.writeAll"},
		{"tenth", "lone.produce.p50", gate.Fail, "a timer in tcp.lane.writeAll"},
		{"stall", "keyed.produce.p99", gate.Fail, "a timer in wal.flusher.datasync"},
		{"lock", "clients", gate.Fail, "a lock in variants."},
		{"timer", "lone", gate.Fail, "a timer in variants."},
		{"no-pacing", "limited-disk", gate.Fail, "limited-disk.produce."},
		{"hang", "lone", gate.Fail, "head does not finish"},
		{"spin", "lone", gate.Fail, "CPU time in tcp.(*lane).writeAll"},
		{"harmless", "", gate.Pass, ""},
	} {
		t.Run(c.fault, func(t *testing.T) {
			r := run(t, with("none"), with(c.fault), c.metric)
			if t.Log(r.Text); r.Verdict != c.want || !strings.Contains(r.Text, c.text) {
				t.Errorf("want %s with %q, got:\n%s", c.want, c.text, r.Table(true))
			}
		})
	}
	t.Run("repeatable", func(t *testing.T) { wantRepeatable(t, with("none")) })
}

// wantRepeatable checks that each scenario gives the same figures twice, and that none is below the model's bound.
func wantRepeatable(t *testing.T, probe Probe) {
	for _, name := range wire.Scenarios {
		pairs, err := (&Check{Base: probe, Head: probe}).runJobs(t.Context(), wire.Job{Scenario: name, Seed: 1})
		if p := pairs[0]; err != nil || len(p.base.Figures) == 0 || !reflect.DeepEqual(p.base, p.head) {
			t.Errorf("%s: want the same figures twice, got %+v and %v", name, p, err)
		}
		for _, f := range pairs[0].base.Figures {
			if f.Value < f.Bound {
				t.Errorf("%s: %+v is below its bound", name, f)
			}
		}
	}
}
