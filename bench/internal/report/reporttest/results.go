// Package reporttest creates results for tests and renders their reports. It does not import the lab, so the tests of
// package report build without the lab and the engine.
package reporttest

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/pproftest"
	"dyno/bench/internal/report"
	"dyno/bench/record"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// WriteLog writes a latency.hlog that covers the given number of seconds with known values.
func WriteLog(t *testing.T, path string, seconds int) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	w := hdr.NewHistogramLogWriter(f)
	for _, err := range []error{w.OutputLogFormatVersion(), w.OutputStartTime(1_000_000), w.OutputLegend()} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for s := range seconds {
		for _, tag := range []string{"response", "service"} {
			h := hdr.New(1000, 600_000_000_000, 3)
			for i := int64(1); i <= 1000; i++ {
				if err := h.RecordValue(i * 10_000); err != nil {
					t.Fatal(err)
				}
			}
			h.SetTag(tag)
			h.SetStartTimeMs(1_000_000 + int64(s)*1000)
			h.SetEndTimeMs(1_000_000 + int64(s+1)*1000)
			if err := w.OutputIntervalHistogram(h); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// CopyFile copies a file and creates its parent directories. Report tests copy the repository's recorded results, and
// then add any features that those results lack.
func CopyFile(t *testing.T, from, to string) {
	t.Helper()
	raw, err := os.ReadFile(from)
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(to, raw, 0o600)); err != nil {
		t.Fatal(err)
	}
}

// recorded copies files of a recorded result into root, and returns the directory of the copy.
func recorded(t *testing.T, root, id string, files ...string) string {
	t.Helper()
	dir := filepath.Join(root, "results", id)
	for _, name := range files {
		CopyFile(t, filepath.Join("..", "..", "..", "results", id, name), filepath.Join(dir, name))
	}
	return dir
}

// RecordedLoad creates a test result for three brokers under load, including a CPU profile.
func RecordedLoad(t *testing.T, root string) string {
	t.Helper()
	const id = "20261126.01-produce"
	files := []string{record.RunFile, "latency.hlog", "series.jsonl", "detail.json"}
	for n := 1; n <= report.PooledLeast; n++ {
		files = append(files, conclusion.RepDir(conclusion.RepsDir, conclusion.ArmHalf, n)+"/latency.hlog")
	}
	StoreProfile(t, filepath.Join(root, "profiles", id, report.CpuProfile), map[string]int64{
		"runtime.goexit;dyno/engine/multiraft.(*worker).run;dyno/engine/replica.(*Replica).turn;runtime.mallocgc": 300,
		"runtime.goexit;dyno/engine/multiraft.(*worker).run;dyno/wal.(*Log).flush;syscall.Syscall6":               500,
		"runtime.goexit;dyno/engine/kafka.(*conn).read;syscall.Syscall6":                                          200,
		"runtime.mcall;runtime.schedule": 120, "runtime.mcall;runtime.park_m": 1,
	})
	return recorded(t, root, id, files...)
}

// StoreProfile writes a CPU profile. stacks maps each stack, outermost frame first, to its time in ns.
func StoreProfile(t *testing.T, path string, stacks map[string]int64) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := pproftest.CPU(stacks).Write(f); err != nil {
		t.Fatal(err)
	}
}

// RecordedExperiment creates an experiment result with several producer counts, produce paths, speedup factors, and
// text that needs HTML escaping.
func RecordedExperiment(t *testing.T, root string) string {
	t.Helper()
	dir := recorded(t, root, "20261127.14-rwlock", record.RunFile)
	RewriteRun(t, dir, func(run *record.Run) {
		run.Verdict.Factors[0].Name += ", under a name that has no room beside its figures"
		run.Notes = append(run.Notes, "machine: quiet in all of it, <b>as far as it tells</b>")
		rep := &run.Arms[len(run.Arms)-1].Repetitions[0]
		rep.Status, rep.Problem = record.Invalid, "the machine was not quiet: <5 % & rising"
	})
	return dir
}

// RecordedComparison creates the result of comparing two commits. The result has a regressed metric, an improved
// metric, a slower function with its profiles, and the counters of a deterministic replay.
func RecordedComparison(t *testing.T, root string) string {
	t.Helper()
	const id = "20261220.06-compare-micro"
	dir := recorded(t, root, id, record.RunFile, conclusion.VerdictFile)
	CopyFile(t, filepath.Join("..", "report", "reporttest", "testdata", conclusion.CountersFile),
		filepath.Join(dir, conclusion.CountersFile))
	v, err := report.ReadVerdict(dir)
	if err != nil {
		t.Fatal(err)
	}
	v.Redone, v.Decision.Findings[3].Improved = 1, true
	v.Attribution.Total.Head = 1.02 * v.Attribution.Total.Base // so that the function is a small part of the total
	if err := v.Write(filepath.Join(dir, conclusion.VerdictFile)); err != nil {
		t.Fatal(err)
	}
	StoreProfile(t, filepath.Join(root, "profiles", id, conclusion.BaseProfile),
		map[string]int64{"dyno/toy.work": 90, "dyno/toy.slow": 1})
	StoreProfile(t, filepath.Join(root, "profiles", id, conclusion.HeadProfile),
		map[string]int64{"dyno/toy.work": 90, "dyno/toy.slow": 3})
	return dir
}

// Sustained creates a synthetic experiment result with ten minutes of throughput for two systems and two record sizes.
func Sustained(t *testing.T, root string) string {
	t.Helper()
	dir := recorded(t, root, "20261220.02-kafka", record.RunFile)
	RewriteRun(t, dir, func(run *record.Run) {
		run.Arms = nil
		run.Units = conclusion.SustainedUnits
		run.Verdict.Targets = nil
		run.Verdict.Factors = nil
		run.Config["title_large"] = "Three nodes <b>"
		for _, c := range []struct {
			block, size, system string
			rate                float64
		}{
			{"large", "1000", "dyno", 150e3}, {"large", "1000", "kafka", 50e3},
			{"small", "100", "dyno", 400e3}, {"small", "100", "kafka", 200e3},
		} {
			arm := record.Arm{Name: c.block + "/" + c.system, Params: map[string]string{conclusion.ParamBlock: c.block,
				conclusion.ParamSystem: c.system, "size": c.size, "nodes": "3"}}
			for i, rate := range []float64{2 * c.rate, c.rate / 2, c.rate} {
				series := make([]float64, 600)
				for second := range series {
					series[second] = rate + float64(second%13*1000)
				}
				arm.Repetitions = append(arm.Repetitions, record.Repetition{Number: i + 1, Order: i + 1,
					Status: record.OK,
					Values: map[string]float64{"throughput": rate, conclusion.ValueDiskWrite: 600},
					Series: map[string][]float64{"throughput": series}})
			}
			run.Arms = append(run.Arms, arm)
		}
	})
	return dir
}

// RewriteRun applies the edit callback to a result's run.json.
func RewriteRun(t *testing.T, dir string, edit func(*record.Run)) {
	t.Helper()
	run, err := record.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	edit(run)
	raw, err := json.Marshal(run)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, record.RunFile), raw, 0o600); err != nil {
		t.Fatal(err)
	}
}

// DrawnReport renders a report and returns its HTML.
func DrawnReport(t *testing.T, dir, other string) string {
	t.Helper()
	path, err := report.WriteReportAgainst(dir, other)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}
