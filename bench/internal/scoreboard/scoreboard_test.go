package scoreboard

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/experiments"
	"dyno/bench/internal/lab"
	"dyno/bench/record"
)

const testReadme = "# dyno has **8.8 to 9.9 times the rate**\n" + readmeHeading + "\nstale\n\n## Limits\n\nkept\n"

// fakeLab stands in for `dyno experiment`. It plans the real experiment, and gives dyno's configurations the value 6
// and all other configurations the value 3 for each quantity.
type fakeLab struct {
	t      *testing.T
	m      *measurement
	ran    []string
	failAt string                       // the part that is interrupted
	change map[string]func(*record.Run) // by part
}

func newFakeLab(t *testing.T) *fakeLab {
	l := &fakeLab{t: t}
	l.m = &measurement{Config: Config{Out: io.Discard}, root: t.TempDir(), experiment: l.experiment,
		commit: record.Commit{Hash: strings.Repeat("a", 40)}}
	if err := os.WriteFile(filepath.Join(l.m.root, readme), []byte(testReadme), 0o644); err != nil {
		t.Fatal(err)
	}
	return l
}

func (l *fakeLab) experiment(_ context.Context, args []string) error {
	root := args[slices.Index(args, "--results")+1]
	name := filepath.Base(root)
	if name == l.failAt {
		return errors.New("interrupted")
	}
	l.ran = append(l.ran, name)
	var only []string
	if i := slices.Index(args, "--only"); i >= 0 {
		only = strings.Split(args[i+1], ",")
	}
	e := experiments.Plan(args[0], lab.ExperimentConfig{Quick: slices.Contains(args, "--quick")})
	if err := e.Restrict(only); err != nil {
		return err
	}
	run := l.measure(&e)
	if change := l.change[name]; change != nil {
		change(run)
	}
	dir, err := record.Create(root, e.Name, run.Started)
	if err != nil {
		return err
	}
	return dir.Seal(run)
}

func (l *fakeLab) measure(e *lab.Experiment) *record.Run {
	model, err := record.Open("../../../results/20270105.01-floor")
	if err != nil {
		l.t.Fatal(err)
	}
	run := &record.Run{Kind: record.KindExperiment, Question: e.Question, Expectation: e.Expectation, Config: e.Config,
		Units: e.Units, Commit: l.m.commit, Environment: model.Environment, Seeds: []uint64{1}, Seconds: 60,
		Started: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), Verdict: record.Verdict{Result: record.Failed, Text: "-"}}
	for i, c := range e.Cells {
		rep := record.Repetition{Number: 1, Order: i + 1, Seed: 1, Seconds: 1, Status: record.OK,
			Values: map[string]float64{}}
		for _, unit := range e.Units {
			rep.Values[unit.Name] = 3
			if c.NeedsDyno {
				rep.Values[unit.Name] = 6
			}
		}
		run.Arms = append(run.Arms, record.Arm{Name: c.Arm, Params: c.Params, Repetitions: []record.Repetition{rep}})
	}
	for _, target := range e.Targets {
		target.Result, target.Repetitions = record.Failed, 1
		run.Verdict.Targets = append(run.Verdict.Targets, target)
	}
	return run
}

func (l *fakeLab) read(name string) string {
	text, err := os.ReadFile(filepath.Join(l.m.root, name))
	if err != nil {
		l.t.Fatal(err)
	}
	return string(text)
}

func TestScoreboardStaysSmall(t *testing.T) {
	if len(figures) > figuresMax || minutesOf(parts) > minutesMax {
		t.Errorf("%d figures in %d minutes, want at most %d in %d", len(figures), minutesOf(parts), figuresMax,
			minutesMax)
	}
}

func TestPagesShowWinsLossesAndTargets(t *testing.T) {
	l := newFakeLab(t)
	l.change = map[string]func(*record.Run){
		"everyday": func(r *record.Run) {
			for name, rate := range map[string]float64{"default-producer/dyno": 6, "default-producer/kafka": 2} {
				arm := r.Arm(name)
				second := arm.Repetitions[0]
				second.Number, second.Values = 2, map[string]float64{rateMeasure: rate}
				second.Order += len(r.Arms)
				arm.Repetitions = append(arm.Repetitions, second)
			}
		},
		"retention": func(r *record.Run) {
			r.Arm("producers/kafka").Repetitions[0].Values["steady"] = 0
			r.Arm("producers/dyno").Repetitions[0].Values[writtenMeasure] = 0.75
		},
	}
	if err := l.m.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	for name, wanted := range map[string][]string{
		readme: {"# dyno has **2.0 to 3.0 times the rate**\n", "\n## Limits\n\nkept\n",
			"| Kafka's producer benchmark, 1 KiB: rate | 6 records/s | 2.5 records/s | 2.5 | 2 in `everyday` |",
			"| 2 | 1 in `retention`; Kafka's rate was not steady in 1 of them; dyno's third replicas fell behind, " +
				"so it wrote only 75 % of three copies |",
			"- `retention`: Three brokers with retention and segments of 4 MiB",
			"| **200 records/s: bytes written per byte and replica** | 6 | 3 | **2** |"},
		resultsPage: {"commit aaaaaaaaaa on 2027-01-01",
			"| Kafka: 2.5 records/s | 2.5 (2 to 3) | ≥ 2.50x: **missed** | 2 in `everyday` |",
			"| 500 records/s: CPU time per record | 6 µs | the floor: 3 µs | 2 | ≤ 2.00x: **missed** |"},
		chartFile: {">2x Kafka<", ">0.5x Kafka<", ">0.5x the floor<"},
	} {
		text := l.read(name)
		for _, want := range wanted {
			if !strings.Contains(text, want) || strings.Contains(text, "stale") {
				t.Errorf("%s lacks %q, or is stale:\n%s", name, want, text)
			}
		}
	}
	first := l.read(readme)
	if err := writePages(l.m.root); err != nil || l.read(readme) != first {
		t.Errorf("writing the pages again changed the README: %v", err)
	}
}

func TestRateWithMissingCopiesDoesNotMeetItsTarget(t *testing.T) {
	for written, want := range map[float64]string{1: "| ≥ 2.00x: met |", 0.75: "| ≥ 2.00x: unclear |"} {
		l := newFakeLab(t)
		l.change = map[string]func(*record.Run){"retention": func(r *record.Run) {
			r.Arm("producers/dyno").Repetitions[0].Values[writtenMeasure] = written
			for i := range r.Verdict.Targets {
				r.Verdict.Targets[i].Result = record.OK
			}
		}}
		if err := l.m.run(t.Context()); err != nil {
			t.Fatal(err)
		}
		if page := l.read(resultsPage); !strings.Contains(page, want+" 1 in `retention`") {
			t.Errorf("with %v of the copies, the page lacks %q:\n%s", written, want, page)
		}
	}
}

func TestLatencyOnBusyCoresHasAWarning(t *testing.T) {
	l := newFakeLab(t)
	l.change = map[string]func(*record.Run){"everyday": func(r *record.Run) {
		r.Arm("end-to-end/dyno").Repetitions[0].Values[busyMeasure] = 0.8
		r.Arm("end-to-end/kafka").Repetitions[0].Values[busyMeasure] = 0.97
	}, "floor": func(r *record.Run) {
		r.Arm("half/dyno").Repetitions[0].Values[conclusion.ValueUsed] = 0.89
		r.Arm("half/floor").Repetitions[0].Values[conclusion.ValueUsed] = 0.7
	}}
	if err := l.m.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	page := l.read(resultsPage)
	for _, want := range []string{"| 1 in `everyday`; the cores were 97 % busy with Kafka |",
		"| 1 in `floor`; the cores were 89 % busy with dyno |"} {
		if strings.Count(page, want) != 1 {
			t.Errorf("the page must have %q once:\n%s", want, page)
		}
	}
}

func TestInterruptedRunResumes(t *testing.T) {
	l := newFakeLab(t)
	l.failAt = "disk"
	if err := l.m.run(t.Context()); err == nil || l.read(readme) != testReadme {
		t.Fatalf("an interrupted run returned %v, or changed the README", err)
	}
	l.failAt = ""
	if err := l.m.run(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := []string{"everyday", "retention", "floor", "disk", "faults", "age"}
	if !slices.Equal(l.ran, want) {
		t.Errorf("ran %v, want each part once: %v", l.ran, want)
	}

	l.ran = nil
	l.m.commit.Hash = strings.Repeat("b", 40)
	if err := l.m.run(t.Context()); err != nil || !slices.Equal(l.ran, want) {
		t.Errorf("another commit ran %v, want all parts: %v", l.ran, err)
	}
}

func TestUnfitResultsChangeNoPage(t *testing.T) {
	for want, change := range map[string]func(*record.Run){
		"it measured commit cccccccccc": func(r *record.Run) { r.Commit.Hash = strings.Repeat("c", 40) },
		"it ran on": func(r *record.Run) {
			r.Environment.Facts.Cores++
			r.Environment.Fingerprint = r.Environment.Facts.Fingerprint()
		},
		"it ran Kafka 9.9": func(r *record.Run) { r.Config["version_kafka"] = "9.9" },
		"violated a guarantee: lost": func(r *record.Run) {
			rep := &r.Arm("kill/dyno").Repetitions[0]
			rep.Status, rep.Problem = record.Failed, "lost"
		},
		"kill/kafka has no valid measurement of outage: no jar": func(r *record.Run) {
			rep := &r.Arm("kill/kafka").Repetitions[0]
			rep.Status, rep.Problem = record.Invalid, "no jar"
		},
	} {
		l := newFakeLab(t)
		l.change = map[string]func(*record.Run){"faults": change}
		err := l.m.run(t.Context())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
		if l.read(readme) != testReadme || slices.Contains(l.ran, "age") {
			t.Errorf("%s: the README has changed, or a later part ran", want)
		}
	}
}

func TestUncommittedChangesAllowOnlyAQuickRun(t *testing.T) {
	l := newFakeLab(t)
	l.m.commit.Dirty = true
	if err := l.m.run(t.Context()); err == nil || len(l.ran) > 0 {
		t.Errorf("a full run returned %v after the parts %v", err, l.ran)
	}
	l.m.Quick = true
	if err := l.m.run(t.Context()); err != nil || l.read(readme) != testReadme {
		t.Errorf("a quick run returned %v, or changed the README", err)
	}
}

func TestCommittedPagesMatchTheRecordedRuns(t *testing.T) {
	const root = "../../.."
	pages, err := renderPages(root)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range pages {
		got, err := os.ReadFile(filepath.Join(root, name))
		if err != nil || string(got) != want {
			t.Errorf("%s differs from the recorded runs (%v): run make scoreboard ARGS=--pages", name, err)
		}
	}
}
