package history

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"dyno/bench/internal/report/reporttest"
	"dyno/bench/record"
)

// madeTrends returns a history of two metrics, one of which gets worse halfway through.
func madeTrends() []*Trend {
	var lines []Line
	for i := range 12 {
		lines = append(lines, Line{Lane: "micro", Reference: "aaaaaaaaaa", Commit: fmt.Sprintf("%010d", i),
			Ratios: map[string]float64{"produce_cpu": 1 + 0.001*float64(i%3) + 0.05*float64(i/6),
				"append_cpu": 1 - 0.001*float64(i%4)}})
	}
	return Trends(lines)
}

func TestIndex(t *testing.T) {
	root := filepath.Join(t.TempDir(), "results")
	dir := reporttest.RecordedLoad(t, filepath.Dir(root))
	broken := filepath.Join(root, "20261128.01-broken")
	reporttest.CopyFile(t, filepath.Join(dir, "detail.json"), filepath.Join(broken, record.RunFile))
	entries, err := record.List(root)
	if err != nil {
		t.Fatal(err)
	}
	path, err := WriteIndex(filepath.Join(root, "local"), entries, madeTrends())
	if err != nil {
		t.Fatal(err)
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(dir, record.ReportFile)); err != nil {
		t.Errorf("a link leads nowhere: %v", err)
	}
	text := string(raw)
	link := `<a href="../20261126.01-produce/report.html">20261126.01-produce</a>`
	if !strings.Contains(text, link) || !strings.Contains(text, "CPU to produce (microbenchmarks)") ||
		!strings.Contains(text, "unreadable") || strings.Index(text, "20261128.01") > strings.Index(text, link) {
		t.Errorf("index\n%s", text[strings.Index(text, "<body>"):])
	}
	for _, form := range []string{`(?i)<script`, `https?://`, `ZgotmplZ`} {
		if found := regexp.MustCompile(form).FindString(text); found != "" {
			t.Errorf("the index contains %q", found)
		}
	}
}

// A throughput that fell to a fifth is stored as 5, and shown as 0.2.
func TestThroughputIsRelativeToTheReference(t *testing.T) {
	var lines []Line
	for i := range 30 {
		lines = append(lines, Line{Ratios: map[string]float64{"records_per_s": float64(1 + 4*(i/15))}})
	}
	trends := Trends(lines)
	var out strings.Builder
	if err := WriteTrends(&out, trends); err != nil || !regexp.MustCompile(`0.200 +-80.0 %`).MatchString(out.String()) {
		t.Errorf("%v\n%s", err, &out)
	}
	path, err := WritePage(t.TempDir(), trends, nil)
	page, _ := os.ReadFile(path)
	for _, want := range []string{"is 80.0 % worse", ">0.200<", "except for a throughput"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page lacks %q: %v", want, err)
		}
	}
	if got := trends[0].Ratios[29]; got != 5 {
		t.Errorf("the stored ratio is %v, want 5", got)
	}
}
