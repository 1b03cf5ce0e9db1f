package report_test

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"html"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/report"
	"dyno/bench/internal/report/reporttest"
	"dyno/bench/record"
	"dyno/loadgen"

	"golang.org/x/perf/benchfmt"
)

// oldLoad copies the files of a load that an older version wrote.
func oldLoad(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range []string{"load.json", "detail.json", "series.jsonl", "latency.hlog"} {
		reporttest.CopyFile(t, filepath.Join("..", "..", "..", "results", "20261126.01-produce", name),
			filepath.Join(dir, name))
	}
	return dir
}

func read(t *testing.T, dir, name string) string {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

func write(t *testing.T, dir, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// edit changes the top-level fields of a JSON file.
func edit(t *testing.T, dir, name string, fields map[string]any) {
	t.Helper()
	var all map[string]any
	if err := json.Unmarshal([]byte(read(t, dir, name)), &all); err != nil {
		t.Fatal(err)
	}
	maps.Copy(all, fields)
	raw, err := json.Marshal(all)
	if err != nil {
		t.Fatal(err)
	}
	write(t, dir, name, string(raw))
}

func contains(t *testing.T, what, text string, words ...string) {
	t.Helper()
	for _, word := range words {
		if !strings.Contains(html.UnescapeString(text), word) {
			t.Errorf("%s lacks %q", what, word)
		}
	}
}

func wellFormed(t *testing.T, what, text string) {
	t.Helper()
	for d := xml.NewDecoder(strings.NewReader(text)); ; {
		if _, err := d.Token(); err == io.EOF {
			return
		} else if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
}

// benchmarks returns the results that benchstat finds in bench.txt.
func benchmarks(t *testing.T, dir string) (list []*benchfmt.Result) {
	t.Helper()
	for r := benchfmt.NewReader(strings.NewReader(read(t, dir, "bench.txt")), "bench.txt"); r.Scan(); {
		switch rec := r.Result().(type) {
		case *benchfmt.Result:
			list = append(list, rec.Clone())
		case *benchfmt.SyntaxError:
			t.Error(rec)
		}
	}
	return list
}

func TestOldLoad(t *testing.T) {
	dir := oldLoad(t)
	edit(t, dir, "load.json", map[string]any{"msgs_per_s": 1234.5, "added_later": true})
	page := reporttest.DrawnReport(t, dir, "")
	contains(t, "report.html", page, "Records safe", "What the clients saw", "Latency by percentile", "1,234")
	if found := foreign.FindString(page); found != "" {
		t.Errorf("report.html contains %q", found)
	}
	contains(t, "summary.md", read(t, dir, "summary.md"), "dyno load: PASS", "| throughput | 1,234 records/s |")
	contains(t, "junit.xml", read(t, dir, "junit.xml"), `tests="2" failures="0" errors="0" skipped="0"`)
	list := benchmarks(t, dir)
	if v, _ := list[0].Value("throughput-records/s"); len(list) != 1 || v != 1234.5 ||
		list[0].Name.String() != "Load/arm=open" {
		t.Errorf("bench.txt has %+v", list)
	}
	for _, chart := range []string{"", "percentiles"} {
		if err := report.WriteChart(dir, chart, filepath.Join(dir, "chart.svg")); err != nil {
			t.Fatal(err)
		}
		wellFormed(t, "chart "+chart, read(t, dir, "chart.svg"))
	}
	if err := report.WriteChart(dir, "pie", filepath.Join(dir, "pie.svg")); !errors.Is(err, report.ErrNoChart) {
		t.Errorf("an unknown chart: %v", err)
	}
}

// An older version saved no outcome, so the report derives it. Lost records are a violation only at acks=all.
func TestOldLoadWithLostRecords(t *testing.T) {
	for acks, verdict := range map[string]string{"all": "FAIL", "1": "PASS"} {
		dir := oldLoad(t)
		edit(t, dir, "detail.json", map[string]any{"config": map[string]any{"acks": acks},
			"verification": loadgen.Verification{Lost: 3}})
		contains(t, "report.html", reporttest.DrawnReport(t, dir, ""), "Records not safe", "3 lost")
		contains(t, "summary.md", read(t, dir, "summary.md"), "dyno load: "+verdict)
	}
}

func TestDamagedLoad(t *testing.T) {
	for name, text := range map[string]string{"load.json": `{"schema":"dyno.load/9"}`, "detail.json": "{",
		"series.jsonl": "{}\n{", "outcome.json": "[]", "response.hgrm": "1e30 0.5 3"} {
		dir := oldLoad(t)
		write(t, dir, name, text)
		if _, err := report.Write(dir); err == nil || !strings.Contains(err.Error(), strings.Split(name, ".")[0]) {
			t.Errorf("damaged %s: %v", name, err)
		}
	}
	if _, err := report.WriteReportAgainst(oldLoad(t), t.TempDir()); !errors.Is(err, record.ErrNotResult) {
		t.Errorf("against an empty directory: %v", err)
	}
}

func TestTwoLoads(t *testing.T) {
	dir, other := oldLoad(t), oldLoad(t)
	for d, rate := range map[string]float64{dir: 900, other: 1000} {
		edit(t, d, "load.json", map[string]any{"msgs_per_s": rate})
		edit(t, d, "detail.json", map[string]any{"config": map[string]any{"acks": "all", "linger_ns": rate * 1e6}})
	}
	contains(t, "report.html", reporttest.DrawnReport(t, dir, other), "Two single runs give no verdict", "-10.0 %",
		"Settings: 2 equal, 1 different", `"other run">1s<`, `"this run">900ms<`, "acknowledged, this run",
		"acknowledged, other run", "p99, other run", "response, this run", "response, other run")
}

func TestTextOfALoadStaysText(t *testing.T) {
	const text = "<b>x</b> ]]> | `c` ![i](ftp://h/i) @all\r\n# h\nBenchmarkX 1 2 ns\x1b[2J\x00\u0085\u202e\xff"
	r := &loadgen.Result{}
	r.Schema, r.Saturated = loadgen.JSONSchema, loadgen.BottleneckCluster
	r.Detail = loadgen.Detail{Mode: "open", Config: map[string]any{"topic": text, text: text}, Why: text,
		Errors: map[string]int64{text: 1}, Events: []loadgen.Event{{Kind: "error", Text: text}, {Kind: text}},
		Fleet: &loadgen.Fleet{Agents: []loadgen.AgentResult{{Name: text, Failure: text}}}}
	dir := t.TempDir()
	if err := report.SaveLoad(dir, r, conclusion.JudgeLoad(r, nil, errors.New(text))); err != nil {
		t.Fatal(err)
	}
	edit(t, dir, "detail.json", map[string]any{"mode": text})
	reporttest.DrawnReport(t, dir, "")
	for _, name := range report.LoadFiles[1:] {
		got := read(t, dir, name)
		if !utf8.ValidString(got) || strings.ContainsAny(got, "\r\x1b\x00\u0085\u202e") ||
			name != "bench.txt" && strings.Contains(got, "<b>") {
			t.Errorf("%s has control characters or markup:\n%s", name, got)
		}
	}
	wellFormed(t, "junit.xml", read(t, dir, "junit.xml"))
	contains(t, "junit.xml", read(t, dir, "junit.xml"), `errors="1"`, "<b>x</b> ]]>")
	contains(t, "summary.md", read(t, dir, "summary.md"), "UNMEASURABLE",
		"\\| \\`c\\` !\\[i\\](ftp\\:\\/\\/h/i) \\@all\uFFFD # h")
	contains(t, "report.html", read(t, dir, "report.html"), "The run did not complete: <b>x</b>", "(lost)")
	if list := benchmarks(t, dir); len(list) != 1 || !strings.HasSuffix(list[0].Name.String(), "-invalid") {
		t.Errorf("bench.txt has %+v", list)
	}
}

// dayLong turns a load into a run of 24 hours with 10,000 events on 3 brokers and 2 groups, and one bad second. The
// series has only every nth second.
func dayLong(t *testing.T, dir string, nth int64) {
	t.Helper()
	const day, bad = 24 * 3600, 49_999
	var series bytes.Buffer
	for s := int64(bad) % nth; s < day; s += nth {
		acked, p99, lag := 5000+s*7919%200, 4e6+s*7919%1e6, s*31%90
		if s == bad {
			acked, p99, lag = 17, 7e9, 88_000
		}
		fmt.Fprintf(&series, `{"start_ns":%d,"end_ns":%d,"acked":%d,"lag":%d,"response_ns":{"p50":1000000,"p99":%d,`+
			`"max":%[5]d}}`+"\n", s*1e9, (s+1)*1e9, acked, lag, p99)
	}
	write(t, dir, "series.jsonl", series.String())
	events := []loadgen.Event{{Kind: "stall", From: bad * time.Second, To: (bad + 7) * time.Second, Broker: 2,
		Count: 1}}
	for i := range 9999 {
		e := []loadgen.Event{{Kind: "stall"}, {Kind: "error", Text: fmt.Sprint("error ", i)}, {Kind: "leader"},
			{Kind: "absent"}, {Kind: "rebalance", Text: fmt.Sprint("orders-", i%2)}}[i%5]
		e.Broker, e.Count, e.From = int32(1+i%3), 1, time.Duration(i)*8*time.Second
		e.To = e.From + time.Duration(i%900)*time.Millisecond
		events = append(events, e)
	}
	edit(t, dir, "detail.json", map[string]any{"events": events, "events_dropped": 12, "begun": "2026-01-02T00:00:00Z",
		"consumption": loadgen.Consumption{Groups: 2, LagMax: 88_000, Pauses: 7},
		"fleet": loadgen.Fleet{StartSkew: 3e6, ClockError: 250e3, Agents: []loadgen.AgentResult{
			{Name: "east", Producers: 2, Sent: 111}, {Name: "west", Producers: 3, Sent: 222}}}})
}

func TestDayOfLoad(t *testing.T) { checkDayOfLoad(t, 50) }

func TestLongDayOfLoad(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("takes ten seconds or more: make test-slow runs it")
	}
	checkDayOfLoad(t, 1)
}

func checkDayOfLoad(t *testing.T, nth int64) {
	dir := oldLoad(t)
	dayLong(t, dir, nth)
	page := reporttest.DrawnReport(t, dir, "")
	if len(page) > 300<<10 {
		t.Errorf("report.html has %d bytes", len(page))
	}
	contains(t, "report.html", page, ">broker 3</text>", ">group 2</text>", ">24h</text>", "Another 12 events",
		"The longest stall began at 13h53m19s and lasted 7 s, on broker 2", ">13:53:19.0<", "88,000 records",
		"within 3 ms of each other", "at most 0.25 ms", ">west<", `"producers">5<`,
		">10k</text>", ">80k</text>") // The axes are fitted to the drawn points, so the bad second was kept.
}
