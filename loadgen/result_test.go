package loadgen

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the golden files")

func TestSteadyState(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	noisy := func(n int, at func(i int) float64) []float64 {
		x := make([]float64, n)
		for i := range x {
			x[i] = at(i) * (1 + 0.02*rng.NormFloat64())
		}
		return x
	}
	flat := func(int) float64 { return 1000 }
	for _, c := range []struct {
		name    string
		x       []float64
		checked bool
		stable  bool
		cut     [2]int
	}{
		{"too short", noisy(9, flat), false, false, [2]int{0, 0}},
		{"flat", noisy(30, flat), true, true, [2]int{0, 10}},
		{"flat, long", noisy(300, flat), true, true, [2]int{0, 100}},
		{"warms up for 5 s", noisy(30, func(i int) float64 {
			return 1000 - 150*float64(max(0, 5-i))
		}), true, true, [2]int{3, 12}},
		{"warms up for 20 s", noisy(200, func(i int) float64 {
			return 1000 - 40*float64(max(0, 20-i))
		}), true, true, [2]int{15, 60}},
		{"never settles", noisy(40, func(i int) float64 { return 100 + 50*float64(i) }), true, false, [2]int{21, 40}},
	} {
		s := steadyState(c.x)
		if s.Checked != c.checked || s.Stable != c.stable || s.TransientS < c.cut[0] || s.TransientS > c.cut[1] {
			t.Errorf("%s: %+v, want checked %v, stable %v, transient %v s", c.name, s, c.checked, c.stable, c.cut)
		}
	}
}

func TestBottleneck(t *testing.T) {
	onTime := lag{}
	blocked := lag{Late: 900, LateFor: 10e9, Blocked: 8e9, Unsent: 5}
	lazy := lag{Late: 900, LateFor: 10e9, Blocked: 1e9, Final: 200e6}
	for _, c := range []struct {
		name string
		e    evidence
		want Bottleneck
		why  string
	}{
		{"open, on time", evidence{mode: "open", rate: 100, capacity: 1000, sent: 1000, lag: onTime, ioShare: -1},
			BottleneckNone, ""},
		{"open, above half of the capacity", evidence{mode: "open", rate: 501, capacity: 1000, sent: 1000, ioShare: -1},
			BottleneckGenerator, "null sink"},
		{"open, waiting for answers", evidence{mode: "open", rate: 100, sent: 1000, lag: blocked, ioShare: -1},
			BottleneckCluster, "never sent"},
		{"open, late with free slots", evidence{mode: "open", rate: 100, sent: 1000, lag: lazy, ioShare: -1},
			BottleneckGenerator, "free buffers"},
		{"open, few late", evidence{mode: "open", rate: 100, sent: 1000, lag: lag{Late: 40}, ioShare: -1},
			BottleneckNone, ""},
		{"open, disk busy", evidence{mode: "open", rate: 100, sent: 1000, lag: blocked, ioShare: 0.9}, BottleneckDisk,
			"disk"},
		{"open, on time with a busy disk", evidence{mode: "open", rate: 100, sent: 1000, ioShare: 0.9}, BottleneckNone,
			""},
		{"open, a breath late", evidence{mode: "open", rate: 98, scheduled: 100, late: 90e6, window: 10e9, sent: 1000},
			BottleneckNone, ""},
		{"open, missed by 2 %", evidence{mode: "open", rate: 98, scheduled: 100, late: 200e6, window: 10e9, sent: 1000},
			BottleneckCluster, "of the requested"},
		{"open, a long run's last second", evidence{mode: "open", rate: 98, scheduled: 100, late: 200e6, window: 60e9,
			sent: 1000}, BottleneckNone, ""},
		{"closed", evidence{mode: "closed", rate: 100, capacity: 1000, ioShare: 0.9}, BottleneckNone, ""},
		{"closed, half of it the client's", evidence{mode: "closed", rate: 600, capacity: 1000, ioShare: -1},
			BottleneckNone, ""},
		{"closed, all of it the client's", evidence{mode: "closed", rate: 901, capacity: 1000, ioShare: -1},
			BottleneckGenerator, "null sink"},
		{"saturating", evidence{rate: 100, capacity: 1000, ioShare: 0.1}, BottleneckCluster, "saturating"},
		{"saturating unprobed, waiting", evidence{senders: 2e9, lag: lag{Blocked: 1.5e9}, ioShare: -1},
			BottleneckCluster, "75 %"},
		{"saturating unprobed, busy", evidence{senders: 2e9, lag: lag{Blocked: 0.5e9}, ioShare: -1},
			BottleneckGenerator, "25 %"},
		{"saturating, disk full", evidence{rate: 100, capacity: 1000, storageErrors: true, ioShare: -1}, BottleneckDisk,
			"storage"},
	} {
		got, why := c.e.bottleneck()
		if got != c.want || !strings.Contains(why, c.why) {
			t.Errorf("%s: %s (%s), want %s (%s)", c.name, got, why, c.want, c.why)
		}
	}
}

// TestPerSecondIsTheWindows: the per-second series excludes the interval that began in the warm-up, and the drain.
func TestPerSecondIsTheWindows(t *testing.T) {
	tl := &tally{}
	for s := range int64(5) {
		tl.intervals = append(tl.intervals, interval{StartNs: s * 1e9, EndNs: (s + 1) * 1e9, Acked: s})
	}
	if got := tl.timed(1e9, 4e9).rates(); len(got) != 3 || got[0] != 1 || got[2] != 3 {
		t.Fatalf("%v, want 1, 2, 3", got)
	}
}

// Records of other writers must not be mistaken for acknowledged records that are not visible yet.
func TestHidden(t *testing.T) {
	cfg := &Config{Acks: AcksLeader}
	s := newSession(*cfg)
	s.first, s.outcome.Ends, s.tally = []int64{0, 0}, []int64{41, 8}, &tally{sum: counts{Acked: 2}}
	for _, c := range []struct{ a, b, want int64 }{{100, 8, 0}, {41, 8, 0}, {40, 8, 1}, {100, 5, 3}} {
		if got := s.hidden([]int64{c.a, c.b}); got != c.want {
			t.Errorf("ends %d and %d hide %d, want %d", c.a, c.b, got, c.want)
		}
	}
	s.cfg.Acks = AcksNone
	if got := s.hidden([]int64{1, 0}); got != 1 {
		t.Errorf("at acks 0 with one of two records visible, %d are hidden", got)
	}
}

// TestFigure: a rate below 1 is not formatted as 0, and a large rate has no exponent.
func TestFigure(t *testing.T) {
	for _, c := range []struct {
		v        float64
		decimals int
		want     string
	}{{0, 0, "0"}, {0.5, 0, "0.5"}, {0.000512, 1, "0.000512"}, {1.0 / 3, 0, "0.333"}, {12.345, 0, "12.3"},
		{99.96, 0, "100"}, {261.3, 1, "261.3"}, {1234567, 0, "1234567"}} {
		if got := formatRate(c.v, c.decimals); got != c.want {
			t.Errorf("%v reads %s, want %s", c.v, got, c.want)
		}
	}
}

// readLog merges the histograms of a log by tag.
func readLog(t *testing.T, raw []byte) map[string]*hdr.Histogram {
	t.Helper()
	sum := map[string]*hdr.Histogram{}
	r := hdr.NewHistogramLogReader(bytes.NewReader(raw))
	for {
		h, err := r.NextIntervalHistogram()
		if err != nil {
			t.Fatal(err)
		}
		if h == nil {
			if sum[""] == nil || !sum[""].Equals(sum["response"]) {
				t.Error("the lines without a tag do not repeat the response time")
			}
			delete(sum, "")
			return sum
		}
		if h.EndTimeMs() <= h.StartTimeMs() {
			t.Errorf("interval %d..%d ms", h.StartTimeMs(), h.EndTimeMs())
		}
		if sum[h.Tag()] == nil {
			sum[h.Tag()] = newHist()
		}
		if dropped := sum[h.Tag()].Merge(h); dropped != 0 {
			t.Fatalf("%d values dropped", dropped)
		}
	}
}

// fixed returns a result with two known intervals.
func fixed(t *testing.T) *Result {
	t.Helper()
	rec := newRecorder(seriesResponse, seriesDelay, seriesService)
	tl := newTally()
	for sec := range int64(2) {
		rec.active.Acked = 100
		for i := range int64(100) {
			rec.active.record(seriesResponse, (sec+1)*(i+1)*1_000_000)
			rec.active.record(seriesService, (i+1)*500_000)
			rec.active.record(seriesDelay, i*1_000)
		}
		iv, err := tl.merge(gather([]*recorder{rec}, new(histograms)))
		if err != nil {
			t.Fatal(err)
		}
		iv.StartNs, iv.EndNs, iv.Warmup = sec*1e9, (sec+1)*1e9, false
		tl.add(iv)
	}
	r := &Result{intervals: tl.intervals, begun: time.UnixMilli(1_441_812_279_474)}
	r.Acked, r.Lost, r.Response, r.Detail.Mode = tl.sum.Acked, new(int64), QuantilesOf(tl.total[seriesResponse]), "open"
	for s := range seriesE2E {
		r.hists[s] = tl.total[s]
	}
	return r
}

// TestWriteDir: WriteDir writes every file that Files lists, except for unmeasured series, and the files match the
// result.
func TestWriteDir(t *testing.T) {
	r, dir := fixed(t), filepath.Join(t.TempDir(), "a", "run")
	if err := r.WriteDir(dir); err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	written, err := os.ReadDir(dir)
	for _, file := range written {
		raw, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err != nil || !slices.Contains(Files(), file.Name()) {
			t.Errorf("%s: %v", file.Name(), err)
		}
		files[file.Name()] = string(raw)
	}
	if err != nil || len(files) != len(Files())-3 || files["e2e.hgrm"]+files["batch.hgrm"]+files["cluster.hgrm"] != "" {
		t.Errorf("%d files of %v, %v", len(files), Files(), err)
	}
	for name, h := range readLog(t, []byte(files["latency.hlog"])) {
		total := fmt.Sprintf("Total count    = %12d]", h.TotalCount())
		if !h.Equals(r.Histogram(name)) || !strings.Contains(files[name+".hgrm"], total) {
			t.Errorf("%s: the log does not add up to the histogram, or the table does not hold %q", name, total)
		}
	}
	acked, lines := int64(0), strings.Split(strings.TrimSpace(files["series.jsonl"]), "\n")
	for _, line := range lines {
		var second interval
		if err := json.Unmarshal([]byte(line), &second); err != nil {
			t.Fatal(err)
		}
		acked += second.Acked
	}
	if len(lines) != 2 || acked != r.Acked || strings.Count(files["series.csv"], "\n") != 3 {
		t.Errorf("%d acked of %d in %q and %q", acked, r.Acked, lines, files["series.csv"])
	}
	if raw, _ := r.JSON(); string(raw) != files["load.json"] ||
		!strings.Contains(files["detail.json"], `"mode": "open"`) {
		t.Errorf("load.json is %s, detail.json %s", files["load.json"], files["detail.json"])
	}
	for _, want := range []string{
		`dyno_load_records{fate="acked",mode="open"} 200`, `dyno_load_records{fate="lost",mode="open"} 0`,
		`dyno_load_latency_seconds{mode="open",series="response",quantile="0.99"} `,
		"dyno_load_records_per_second{", "# TYPE dyno_load_client_cpu_seconds gauge",
	} {
		if !strings.Contains(files["load.prom"], want) {
			t.Errorf("no %s in\n%s", want, files["load.prom"])
		}
	}
	if strings.Contains(files["load.prom"], `series="delay"`) {
		t.Error("a delay that was not measured")
	}
	var text strings.Builder
	if err := r.WriteText(&text); err != nil || !strings.Contains(text.String(), "p99.9") {
		t.Errorf("%v:\n%s", err, &text)
	}
}

// officialLine is a data line of the HdrHistogram log format 1.2 and later, as jHiccup and HistogramLogWriter write it.
var officialLine = regexp.MustCompile(`^(Tag=[^, \r\n]+,)?\d+\.\d{3,6},\d+\.\d{3,6},\d+\.\d{3,6},HIST[A-Za-z0-9+/]+=*$`)

// TestLogFormat compares the log and the percentile table of a known result with golden files, and checks the log's
// lines against the official grammar. It also decodes a line written by the Java implementation, from HdrHistogram's
// test data.
func TestLogFormat(t *testing.T) {
	var log, table bytes.Buffer
	r := fixed(t)
	if err := r.WriteLog(&log); err != nil {
		t.Fatal(err)
	}
	if err := WritePercentiles(&table, r.Histogram("response")); err != nil {
		t.Fatal(err)
	}
	for name, got := range map[string][]byte{"latency.hlog": log.Bytes(), "response.hgrm": table.Bytes()} {
		path := filepath.Join("testdata", name)
		if *rewrite {
			if err := os.WriteFile(path, got, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		// Payloads are compared by content below: their compression may change with the toolchain.
		if payload := regexp.MustCompile("HIST.*"); !bytes.Equal(payload.ReplaceAll(got, nil),
			payload.ReplaceAll(want, nil)) {
			t.Errorf("%s differs from its golden file:\n%s", name, got)
		}
	}
	data := 0
	for i, line := range strings.Split(strings.TrimSpace(log.String()), "\n") {
		switch {
		case strings.HasPrefix(line, "#"):
		case line == `"StartTimestamp","Interval_Length","Interval_Max","Interval_Compressed_Histogram"`:
		case officialLine.MatchString(line):
			data++
		default:
			t.Errorf("line %d is not of the format: %s", i+1, line)
		}
	}
	if data != 8 {
		t.Errorf("%d data lines, want 2 s of 3 series, and of the series without a tag", data)
	}
	java := "#[Histogram log format version 1.2]\n" +
		"#[StartTime: 1441812279.474 (seconds since epoch), Wed Sep 09 08:24:39 PDT 2015]\n" +
		"Tag=A,0.127,1.007,2.769,HISTFAAAAEV42pNpmSzMwMCgyAABTBDKT4GBgdnNYMcCBvsPEBEJISEuATEZMQ4uASkh" +
		"IR4nrxg9v2lMaxhvMekILGZkKmcCAEf2CsI=\n"
	h, err := hdr.NewHistogramLogReader(strings.NewReader(java)).NextIntervalHistogram()
	if err != nil || h.Tag() != "A" || (h.Max()+500)/1000 != 2769 {
		t.Errorf("Java's line: %v, %v", h.Max(), err)
	}
	golden, err := os.ReadFile(filepath.Join("testdata", "latency.hlog"))
	if err != nil {
		t.Fatal(err)
	}
	for _, raw := range [][]byte{log.Bytes(), golden} {
		if got := readLog(t, raw); !got["response"].Equals(r.Histogram("response")) ||
			!got["delay"].Equals(r.Histogram("delay")) {
			t.Error("the log does not read back")
		}
	}
}
