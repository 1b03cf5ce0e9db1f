package simtime

import (
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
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
		case "hang": time2.Sleep(time2.Hour)
		case "spin": for start := time2.Now(); time2.Since(start) == 0; {}
		}`},
	{"engine/transport/tcp", "(in *inbound) deliver", `if os2.Args[1] == "harmless" {
		time2.Sleep(3 * time2.Microsecond) }`},
	{"wal", "(w *flusher) datasync", `if os2.Args[1] == "stall" {
		time2.Sleep(150*time2.Millisecond - time2.Duration(time2.Now().UnixNano()%2e9)) }`},
	{"internal/iosched", "(s *Scheduler) exempt", `_ = time2.Second
		if os2.Args[1] == "no-pacing" { return true }`},
	{"engine/kafka", "(c *conn) metadata", `_ = time2.Second
		switch os2.Args[1] {
		case "metadata": for range 2000 { _ = c.srv }
		case "objects": kept := new([2]*int); time2.AfterFunc(time2.Hour, func() { kept[0] = nil })
		case "all-topics": _ = c.srv.cfg.Backend.Topics()
		}`},
	{"engine/kafka", "(p *fetchPart) unsubscribe", `if os2.Args[1] == "leak" {
		leak := new([500]byte); time2.AfterFunc(time2.Hour, func() { leak[0]++ }) }`},
	{"engine/transport/tcp", "tune", `_ = time2.Second
		if c := socketOf(nc); c != nil && os2.Args[1] == "nagle" { defer c.SetNoDelay(false) }`},
	{"engine/partition", "(p *Partition) Apply", `_ = time2.Second
		if os2.Args[1] == "producers" { for range p.producers.slots { _ = p } }`},
	{"engine/partition", "(p *Partition) Moved", `if os2.Args[1] == "held" {
		p.applying.Lock(); time2.Sleep(time2.Nanosecond); p.applying.Unlock() }`},
	{"engine/multiraft", "(w *worker) drain", `if os2.Args[1] == "nap" { time2.Sleep(time2.Nanosecond) }`},
	{"wal/vfs", "shrinkUnused", `_ = time2.Second
		if os2.Args[1] == "discard" { return }`},
	{"wal", "readSpan", `_ = time2.Second
		if os2.Args[1] == "uncached" { defer vfs.Advise(f, vfs.DontNeed, extents[0].Pos, totalBytes(extents)) }`},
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
func buildFaulty(t *testing.T) (*Built, func(fault string, env ...string) Probe) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("builds the engine with a patched runtime: run make test-slow")
	}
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
	b, err := Build(t.Context(), OwnSource, tree, Variant{})
	if err != nil {
		t.Fatal(err)
	}
	return b, func(fault string, env ...string) Probe {
		return (&program{[]string{b.exe, fault}, cpuMax, idleMax, env}).run
	}
}

func TestLongSimulatedLatency(t *testing.T) {
	_, with := buildFaulty(t)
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
		{"metadata", "idle-uncompressed", gate.Fail, "more in kafka.conn.metadata"},
		{"all-topics", "more-topics.metadata.statements-growth", gate.Fail, "more in backend."},
		{"leak", "more-time.idle.heap-growth", gate.Fail, "more in kafka.fetchPart.unsubscribe"},
		{"objects", "more-requests.idle.objects-growth", gate.Fail, "more in kafka.conn.metadata"},
		{"nagle", "sockets", gate.Fail, "connections of peers, which have Nagle's algorithm"},
		{"uncached", "files", gate.Fail, "files.read-again.disk-bytes"},
		{"producers", "more-producers", gate.Fail, "more in partition.Partition.Apply"},
		{"held", "past-budget", gate.Fail, "and partition.Partition.Moved takes"},
		{"nap", "bulk", gate.Fail, "newly wait for a timer or another goroutine in multiraft.worker.drain"},
		{"discard", "wide-past-budget.class-reclaim.largest-free", gate.Fail, "more in wal.Log.removeSegment"},
		{"harmless", "", gate.Pass, ""},
	} {
		t.Run(c.fault, func(t *testing.T) {
			r := run(t, with("none"), with(c.fault), c.metric)
			if t.Log(r.Text); r.Verdict != c.want || !strings.Contains(r.Text, c.text) {
				t.Errorf("want %s with %q, got:\n%s", c.want, c.text, r.Table(true))
			}
		})
	}
	t.Run("roles", func(t *testing.T) { wantRoles(t, with("none")) })
	t.Run("repeatable", func(t *testing.T) { wantRepeatable(t, with("none"), wire.Scenarios) })
	t.Run("generated", func(t *testing.T) { wantRepeatable(t, with("none"), wire.Workloads()[len(wire.Scenarios):]) })
}

// wantRoles checks that the broker reports its roles. Without them, it would have no waits, and so no new ones.
func wantRoles(t *testing.T, probe Probe) {
	var waits []wire.Wait
	for _, scenario := range []string{"group", "bulk"} {
		o, err := probe(t.Context(), wire.Job{Scenario: scenario, Seed: 1})
		if err != nil {
			t.Fatal(err)
		}
		waits = append(waits, o.Waits...)
	}
	for role, function := range map[string]string{wire.Worker: "multiraft.", wire.Flusher: "wal.",
		"Produce": "awaitProduce", "Fetch": "kafka.", "ListOffsets": "kafka.conn.listOffset "} {
		if !slices.ContainsFunc(waits, func(w wire.Wait) bool {
			return strings.Contains(w.Role, role) && strings.Contains(strings.Join(functionsOf(w), " "), function)
		}) {
			t.Errorf("%s has no wait in %s", role, function)
		}
	}
}

// wantRepeatable checks that each workload gives the same figures twice, and that none is below the model's bound. The
// figures of the heap may differ a little, because the runtime combines tiny objects of any owner.
func wantRepeatable(t *testing.T, probe Probe, workloads []string) {
	for _, name := range workloads {
		w := workload{Check: &Check{Base: probe, Head: probe}}
		pairs, err := w.runJobs(t.Context(), wire.Job{Scenario: name, Seed: 1})
		p := pairs[0]
		if err != nil || len(p.base.Figures) == 0 || len(p.base.Figures) != len(p.head.Figures) {
			t.Errorf("%s: want figures, got %q, %q and %v", name, p.base.Failure, p.head.Failure, err)
			continue
		}
		for i, f := range p.base.Figures {
			allowed := 0.0
			if name == "files" {
				allowed = (f.Value + f.Slack) * f.Tolerance
			} else if name == "monitoring" { // the metrics include the figures of the real process
				allowed = (f.Value + f.Slack) * f.Tolerance / 4
			} else if strings.HasPrefix(f.Statistic, "alloc") || strings.HasPrefix(f.Statistic, wire.Heap) ||
				strings.HasPrefix(f.Statistic, wire.Objects) {
				allowed = (f.Value + f.Slack) / 100
			}
			if again := p.head.Figures[i].Value; math.Abs(again-f.Value) > allowed || f.Value < f.Bound {
				t.Errorf("%s: want the same value twice and within its bound, got %v and %+v", name, again, f)
			}
		}
	}
}
