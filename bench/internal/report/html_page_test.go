package report_test

import (
	"errors"
	"html"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"dyno/bench/internal/report"
	"dyno/bench/internal/report/reporttest"
	"dyno/bench/record"
)

func TestReportOfWhatIsNoResult(t *testing.T) {
	dir := t.TempDir()
	if _, err := report.Write(dir); !errors.Is(err, record.ErrNotResult) {
		t.Errorf("empty directory: %v", err)
	}
	if err := os.WriteFile(filepath.Join(dir, record.RunFile), []byte(`{"schema":"dyno.run/9"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := report.Write(dir); !errors.Is(err, record.ErrSchema) || !strings.Contains(err.Error(), "dyno.run/9") {
		t.Errorf("another version: %v", err)
	}
}

// foreign matches scripts, external references, and the traces of template or formatting errors.
var foreign = regexp.MustCompile(`(?i)<script|\bsrc\s*=|\bhref\s*=\s*"?[^#"]|https?://|@import|url\(|ZgotmplZ|NaN|%!`)

// A report has exactly the sections that its result has data for. Every link points to an anchor in the page.
func TestSectionsFollowTheResult(t *testing.T) {
	root := t.TempDir()
	for _, c := range []struct{ name, dir, want, word string }{
		{"load", reporttest.RecordedLoad(t, root), "load arms price profile measured",
			"Response time by percentile, all repetitions combined"},
		{"experiment", reporttest.RecordedExperiment(t, root), "arms scaling price factors measured",
			"<title>throughput with lock read against none: 1.05x, "},
		{"comparison", reporttest.RecordedComparison(t, root), "comparison where measured",
			"Where head takes more CPU time"},
	} {
		text := reporttest.DrawnReport(t, c.dir, "")
		var ids []string
		for _, m := range regexp.MustCompile(`<section aria-labelledby="(\w+)">`).FindAllStringSubmatch(text, -1) {
			ids = append(ids, m[1])
		}
		if got := strings.Join(ids, " "); got != c.want {
			t.Errorf("%s has the sections %q, want %q", c.name, got, c.want)
		}
		for _, word := range []string{c.word, filepath.Base(c.dir), "<strong>Expectation.", `role="img"`, "fdatasync"} {
			if !strings.Contains(text, word) {
				t.Errorf("%s: the report lacks %q", c.name, word)
			}
		}
		for _, m := range regexp.MustCompile(`href="#(\w+)"`).FindAllStringSubmatch(text, -1) {
			if !strings.Contains(text, `id="`+m[1]+`"`) {
				t.Errorf("%s: a link to %q leads nowhere", c.name, m[1])
			}
		}
		if found := foreign.FindString(text); found != "" {
			t.Errorf("%s: the report contains %q", c.name, found)
		}
		if left, _ := filepath.Glob(filepath.Join(c.dir, "*.new")); len(left) > 0 {
			t.Errorf("%s: left behind: %v", c.name, left)
		}
		if strings.Contains(text, "<b>") {
			t.Errorf("%s: text from the result was not escaped", c.name)
		}
	}
}

func TestComparisonSection(t *testing.T) {
	dir := reporttest.RecordedComparison(t, t.TempDir())
	text := html.UnescapeString(reporttest.DrawnReport(t, dir, ""))
	for _, word := range []string{
		"Yes: CPU to produce 5.8 to 6.31 s per million records", "+5.1 to +11.2 %: worse", "-3.0 to +2.1 %: better",
		": within its limit", "fails from +2 % if confirmed", "passes within +5 %",
		"Changed counters", "WAIVED: waiver until", "1 were discarded", "base vs. base",
		" --micro --mutant spin-record:300 --steal-max 0.3",
	} {
		if !strings.Contains(text, word) {
			t.Errorf("the report lacks %q", word)
		}
	}
	if again := regexp.MustCompile(`\b(7\.92?|8\.(47|9)) %`).FindString(text); again != "" {
		t.Errorf("the report states the change again, as %s", again)
	}
	if n := strings.Count(text, `class="mark ring c0"`); n != 4*12 {
		t.Errorf("%d blocks drawn, want 12 of each metric", n)
	}
	if err := os.WriteFile(filepath.Join(dir, "verdict.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := report.Write(dir); err == nil || !strings.Contains(err.Error(), "verdict.json") {
		t.Errorf("a torn verdict: %v", err)
	}
}

func TestAgainst(t *testing.T) {
	root := t.TempDir()
	dir := reporttest.RecordedLoad(t, root)
	const id = "20261126.02-produce"
	other := filepath.Join(root, "results", id)
	reporttest.CopyFile(t, filepath.Join(dir, record.RunFile), filepath.Join(other, record.RunFile))
	reporttest.RewriteRun(t, other, func(run *record.Run) {
		run.ID, run.Config["window_s"], run.Environment.Go.Version = id, 7, "go1.25.0"
	})
	text := reporttest.DrawnReport(t, dir, other)
	for _, word := range []string{"Compared with " + id, "Go settings differ", "go1.25.0", "window_s",
		"Configuration: 12 equal, 1 different"} {
		if !strings.Contains(text, word) {
			t.Errorf("the report lacks %q", word)
		}
	}
	if strings.Contains(text, "CPU cost per record") {
		t.Error("the report has a differential flame graph although one profile is missing")
	}
	reporttest.StoreProfile(t, filepath.Join(root, "profiles", id, report.CpuProfile),
		map[string]int64{"runtime.goexit;dyno/wal.(*Log).flush;syscall.Syscall6": 9})
	if text := reporttest.DrawnReport(t, dir, other); !strings.Contains(text,
		"CPU cost per record, "+id+" vs. 20261126.01-produce") || !strings.Contains(text, "more3") {
		t.Error("the report lacks the differential flame graph")
	}
	if _, err := report.WriteReportAgainst(dir, t.TempDir()); !errors.Is(err, record.ErrNotResult) {
		t.Errorf("compared with an empty directory: %v", err)
	}
}

// cellNames matches the labels that table cells show on narrow screens.
var cellNames = regexp.MustCompile(` data-name="[^"]*"`)

// The report plots the offered rate next to the acknowledged rate, and always states whether there was backpressure.
// All time axes start with the load, even if the latency log starts later.
func TestLoadSection(t *testing.T) {
	dir := reporttest.RecordedComparison(t, t.TempDir())
	reporttest.WriteLog(t, filepath.Join(dir, "latency.hlog"), 4)
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const second = `{"start_ns":0,"end_ns":1000000000,"warmup":true,"sent":110,"acked":100,"backpressure":0}` + "\n"
	for _, c := range []struct {
		arrivals, more string
		words          []string
	}{
		{"uniform", "", []string{"<td>5</td><td>9</td><td>9.9</td><td>9.99</td><td>10</td><td>4000</td>",
			">99.9</text>", "Response time during the run", "Offered, sent and acknowledged over time",
			"Backpressure: none."}},
		{"burst", `{"start_ns":1000000000,"end_ns":2000000000,"sent":10,"acked":100,"backpressure":7}`,
			[]string{ // A bursty load has no single offered rate.
				"<figcaption>Sent and acknowledged over time", "Backpressure over time", "7 times in total"}},
		{"uniform", `{"start_ns":1000000000,"end_ns":2000000000,"response_ns":null}` + "\n" +
			`{"start_ns":2500000000,"end_ns":3000000000,"response_ns":{"p50":1}}`,
			[]string{"<th scope=\"row\">3</th><td>5</td><td>9.9</td><td>10</td>", "the first 2.5 s are warm-up"}},
	} {
		write("series.jsonl", second+c.more)
		write("detail.json", `{"config":{"mode":"open","rate":120,"profile":{"arrivals":"`+c.arrivals+`"}}}`)
		text := cellNames.ReplaceAllString(reporttest.DrawnReport(t, dir, ""), "")
		for _, word := range c.words {
			if !strings.Contains(text, word) {
				t.Errorf("%s arrivals: the report lacks %q", c.arrivals, word)
			}
		}
	}
	write("series.jsonl", second+"{")
	if _, err := report.Write(dir); err == nil || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("a torn series: %v", err)
	}
}
