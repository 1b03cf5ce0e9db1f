package experiments

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"dyno/bench/cell"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
)

// addExperiment registers an experiment for the duration of a test.
func addExperiment(t *testing.T, name string, build func(lab.ExperimentConfig) lab.Experiment) {
	t.Helper()
	experiments[name] = definition{purpose: "to test with", question: "q", expectation: "e", build: build}
	t.Cleanup(func() { delete(experiments, name) })
}

// withTiny registers an experiment with two configurations that are compared, and two that use several processes.
func withTiny(t *testing.T) {
	t.Helper()
	addExperiment(t, "tiny", func(cfg lab.ExperimentConfig) lab.Experiment {
		cfg.Quick = true
		p := fsyncPlan{scenario.Plan{Cfg: cfg, E: lab.Experiment{Units: lab.CellUnits, Config: map[string]any{}}}}
		p.raw("a/written", "a", cell.Zero, conclusion.Mib, 1, cfg.Headline(fsyncReps))
		p.raw("a/grow", "a", cell.Grow, conclusion.Mib, 1, cfg.Headline(fsyncReps))
		p.raw("b/two", "b", cell.Zero, conclusion.Mib, 2, cfg.Plain())
		p.raw("b/four", "b", cell.Zero, conclusion.Mib, 4, cfg.Plain())
		for i, n := range []int{1, 0, 2, 4} {
			if n > 0 {
				p.E.Cells[i].Params[conclusion.ParamPath], p.E.Cells[i].Params[conclusion.ParamProducers] = "written",
					strconv.Itoa(n)
			}
		}
		p.AtLeast("written against grow", "throughput", "a/written", "a/grow", 1e-6)
		p.AtLeast("written against grow, absurdly", "throughput", "a/written", "a/grow", 1e6)
		return p.E
	})
}

func TestExperimentEndToEnd(t *testing.T) {
	withTiny(t)
	opt := labtest.FakeLab(t, labtest.FakeGood)
	run, err := Run(t.Context(), "tiny", opt, lab.ExperimentConfig{})
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(opt.Results, run.ID)
	got, err := record.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	for arm, n := range map[string]int{"a/written": 2, "a/grow": 2, "b/two": 1, "b/four": 1} {
		if vs := got.Arm(arm).Values("throughput"); len(vs) != n {
			t.Errorf("%s: %d good repetitions, want %d", arm, len(vs), n)
		}
	}
	targets := got.Verdict.Targets
	// Two repetitions are too few to call even an absurd target missed.
	if len(targets) != 2 || targets[0].Result != record.Unclear || targets[1].Result != record.Unclear ||
		got.Verdict.Result != record.Unclear {
		t.Errorf("verdict %+v", got.Verdict)
	}
	// The configurations have producer counts, so the fits are recorded and printed.
	if fits := got.Verdict.Fits; len(fits) != 1 || fits[0].Path != "written" || len(fits[0].Residuals) != 4 {
		t.Errorf("recorded %+v", fits)
	}
	if !strings.Contains(opt.Out.(*strings.Builder).String(), "fit      written, ") {
		t.Errorf("printed\n%s", opt.Out)
	}
	for _, file := range []string{"bench.txt", "report.html"} {
		if _, err := os.Stat(filepath.Join(dir, file)); err != nil {
			t.Error(err)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(opt.Results, ".*")); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// An interrupted experiment keeps its measurements, and the next run resumes from them.
func TestExperimentResumes(t *testing.T) {
	withTiny(t)
	opt := labtest.FakeLab(t, labtest.FakeGood)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	opt.Source = labtest.ExactSource
	first := opt
	first.Err = &labtest.WatchWriter{Word: `"step":3`, Act: cancel}
	first.Quiet.Share = -1 // Every repetition notes that the machine is busy.
	var left *lab.Interrupted
	_, err := Run(ctx, "tiny", first, lab.ExperimentConfig{})
	if !errors.Is(err, context.Canceled) || !errors.As(err, &left) ||
		!strings.Contains(left.Left(), "2 of 6 repetitions are kept") {
		t.Fatalf("interrupted: %v", err)
	}
	ledgers, _ := filepath.Glob(filepath.Join(opt.Results, ".ledger-*"))
	if len(ledgers) != 1 {
		t.Fatalf("ledgers %v", ledgers)
	}
	// A crash in the middle of a line must lose only that line.
	f, err := os.OpenFile(ledgers[0], os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteString(`{"arm":"a/gro`); err != nil {
		t.Fatal(err)
	}
	f.Close()
	run, err := Run(t.Context(), "tiny", opt, lab.ExperimentConfig{})
	if err != nil {
		t.Fatal(err)
	}
	for _, word := range []string{"2 repetitions come from an interrupted", "% of the CPU before "} {
		// The second note is from the interrupted run.
		if !strings.Contains(strings.Join(run.Notes, "\n"), word) {
			t.Errorf("notes %q lack %q", run.Notes, word)
		}
	}
	orders := map[int]bool{}
	for _, arm := range run.Arms {
		if phase := arm.Observed[conclusion.ObservedPhase]; phase == "" {
			t.Errorf("%s: the state of its space is not recorded", arm.Name)
		}
		for _, rep := range arm.Repetitions {
			orders[rep.Order] = true
		}
	}
	if len(orders) != 6 {
		t.Errorf("%d repetitions of 6: %v", len(orders), orders)
	}
	if left, _ := filepath.Glob(filepath.Join(opt.Results, ".*")); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// An interrupted run keeps no measurements if its commit is unknown or dirty, because the next binary with that commit
// may be different.
func TestInexactBuildKeepsNothing(t *testing.T) {
	withTiny(t)
	for name, source := range map[string]record.Commit{
		"dirty": {Hash: labtest.ExactSource.Hash, Dirty: true}, "unknown": {Hash: record.Unknown},
	} {
		opt := labtest.FakeLab(t, labtest.FakeGood)
		ctx, cancel := context.WithCancel(t.Context())
		opt.Source, opt.Err = source, &labtest.WatchWriter{Word: `"step":3`, Act: cancel}
		_, err := Run(ctx, "tiny", opt, lab.ExperimentConfig{})
		cancel()
		if err == nil || !strings.Contains(err.Error(), "none of 6") {
			t.Errorf("%s: %v", name, err)
		}
		labtest.EmptyOrGone(t, opt.Results)
	}
}

// The arguments and the required programs are validated before the machine is locked.
func TestExperimentRefusesNonsense(t *testing.T) {
	opt := labtest.FakeLab(t, labtest.FakeGood)
	dyno, peers, missing := []string{os.Args[0]}, labtest.PeersLink(t), filepath.Join(t.TempDir(), "missing")
	says := func(text string) string {
		name := filepath.Join(t.TempDir(), "peers")
		if err := os.WriteFile(name, []byte("#!/bin/sh\necho '"+text+"'\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		return name
	}
	for _, c := range []struct {
		name, word string
		want       error
		cfg        lab.ExperimentConfig
	}{
		{"nosuch", "choose one of acks, age, batching, compaction, disk", process.ErrUsage, lab.ExperimentConfig{}},
		{"fsync", "-1 repetitions", process.ErrUsage, lab.ExperimentConfig{Repetitions: -1}},
		{"fsync", "101 repetitions", process.ErrUsage, lab.ExperimentConfig{Repetitions: lab.RepetitionsMax + 1}},
		{"fsync", "choose from space, commit, partitions, peers", process.ErrUsage,
			lab.ExperimentConfig{Only: []string{"nosuch"}}},
		{"fsync", "make build-peers", process.ErrUsage, lab.ExperimentConfig{Only: []string{"peers"}, Peers: missing}},
		{"fsync", "peers", process.ErrStart, lab.ExperimentConfig{Peers: says("no")}},
		{"kafka", "cannot find kafka", process.ErrUsage, lab.ExperimentConfig{Peers: says("{}")}},
		{"replication", "make build-peers", process.ErrUsage, lab.ExperimentConfig{Dyno: dyno, Peers: missing}},
		{"replication", "no dyno executable", process.ErrUsage, lab.ExperimentConfig{Peers: peers}},
		{"replication", "make build", process.ErrUsage, lab.ExperimentConfig{Dyno: []string{missing}, Peers: peers}},
	} {
		if _, err := Run(t.Context(), c.name, opt, c.cfg); !errors.Is(err, c.want) ||
			!strings.Contains(err.Error(), c.word) {
			t.Errorf("%s %+v: %v", c.name, c.cfg, err)
		}
	}
	labtest.EmptyOrGone(t, opt.Results)
}

// Configurations that start no dyno process measure the running program, regardless of --dyno.
func TestAnotherDynoIsNotMixedIn(t *testing.T) {
	again := filepath.Join(t.TempDir(), "again")
	if err := os.Symlink(os.Args[0], again); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, only, dyno, here string
		says                   string
		err                    error
	}{
		{"acks", "", "old/dyno", "bin/dyno",
			"the configurations power measured the dyno that ran the experiment, not the binary given with --dyno",
			nil},
		{"acks", "", again, os.Args[0], "", nil}, // the same program by another path
		{"acks", "", "bin/dyno", "bin/dyno", "", nil},
		{"acks", "power", "old/dyno", "bin/dyno", "", process.ErrUsage}, // No selected configuration would use --dyno.
		{"idle", "", "old/dyno", "bin/dyno", "", nil},
	} {
		e := Plan(c.name, lab.ExperimentConfig{Quick: true})
		if c.only != "" {
			if err := e.Restrict([]string{c.only}); err != nil {
				t.Fatal(err)
			}
		}
		if text, err := e.Mixed([]string{c.dyno}, []string{c.here}); text != c.says || !errors.Is(err, c.err) {
			t.Errorf("%+v: %q, %v", c, text, err)
		}
	}
}

// A configuration that is compared with a loop that syncs each write must sync as often.
func TestSharedSyncsMakeARepetitionInvalid(t *testing.T) {
	e := Plan("fsync", lab.ExperimentConfig{})
	for _, c := range []struct {
		arm    string
		shared float64
		status string
	}{{"commit/wal-1MiB", 1.02, record.OK}, {"commit/wal-1MiB", 1.03, record.Invalid},
		{"peers/usual-dyno", 9, record.OK}} {
		rep := record.Repetition{Number: 1, Status: record.OK, Values: map[string]float64{"records_per_sync": c.shared}}
		if e.Cells[armAt(t, e, c.arm)].Check(&rep); rep.Status != c.status {
			t.Errorf("%s, %v records per sync: %s", c.arm, c.shared, rep.Status)
		}
		v := conclusion.Conclude(&record.Run{Arms: []record.Arm{{Name: c.arm, Repetitions: []record.Repetition{rep}}}},
			nil)
		if named := strings.Contains(v.Text, c.arm); named != (c.status == record.Invalid) {
			t.Errorf("%s, %v records per sync: verdict %q", c.arm, c.shared, v.Text)
		}
	}
}

// The full run must finish in about 20 minutes. Preparing the space and reading back take about as long as writing the
// bytes counted here, and several times as long for dyno's log.
func TestFullExperimentWritesABoundedAmount(t *testing.T) {
	var written int64
	for _, c := range Plan("fsync", lab.ExperimentConfig{}).Cells {
		for _, task := range c.Jobs("", 1) {
			if spec, ok := task.Spec.(cell.RawSpec); ok {
				written += int64(c.Repetitions) * spec.TotalBytes
			}
		}
	}
	if most := int64(80 << 30); written > most {
		t.Errorf("the raw loops write %s, at most %s", conclusion.ByteWord(written), conclusion.ByteWord(most))
	}
}
