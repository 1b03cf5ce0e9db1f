package report_test

import (
	"encoding/xml"
	"errors"
	"html"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dyno/bench/internal/report"
	"dyno/bench/internal/report/reporttest"
)

func TestThroughputOverTime(t *testing.T) {
	dir := reporttest.Sustained(t, t.TempDir())
	page := html.UnescapeString(reporttest.DrawnReport(t, dir, ""))
	for _, want := range []string{
		"Three nodes <b>", "in steps of 5 s", "150,000 for dyno, 50,000 for Apache Kafka.", // the median repetition
		"raw write rate is 600 MB/s. That is 200,000 records/s", "raw disk rate, 600 MB/s",
		`<th scope="row">2.5</th><td data-name="dyno">152k</td>`, // the mean of the first five seconds
		"That is 2,000,000 records/s",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the report lacks %q", want)
		}
	}
	if n := strings.Count(page, "raw disk rate, "); n != 1 {
		t.Errorf("%d charts draw the disk's limit; for small records it is far above the lines", n)
	}
}

func TestStandAloneChart(t *testing.T) {
	root := t.TempDir()
	dir, path := reporttest.Sustained(t, root), filepath.Join(root, "chart.svg")
	for name, title := range map[string]string{"": "Three nodes <b>", "small": "small"} {
		if err := report.WriteChart(dir, name, path); err != nil {
			t.Fatal(err)
		}
		raw, err := os.ReadFile(path)
		var svg struct {
			XMLName xml.Name `xml:"http://www.w3.org/2000/svg svg"`
			Title   string   `xml:"title"`
		}
		if err := errors.Join(err, xml.Unmarshal(raw, &svg)); err != nil || svg.Title != title {
			t.Errorf("chart %q has the title %q: %v", name, svg.Title, err)
		}
		for _, want := range []string{"line c0", "line c1", ">Apache Kafka<", "scheme:dark", filepath.Base(dir)} {
			if !strings.Contains(string(raw), want) {
				t.Errorf("chart %q lacks %q", name, want)
			}
		}
	}
	for want, dir := range map[string]string{"are large, small": dir,
		"did not record": reporttest.RecordedLoad(t, root)} {
		err := report.WriteChart(dir, "x", path)
		if !errors.Is(err, report.ErrNoChart) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestChartOfProducePaths(t *testing.T) {
	root := t.TempDir()
	dir, path := reporttest.RecordedExperiment(t, root), filepath.Join(root, "chart.svg")
	if err := report.WriteChart(dir, "", path); err != nil {
		t.Fatal(err)
	}
	raw, err := os.ReadFile(path)
	for text, want := range map[string]int{" records/s<": 6, "mark ring": 60, ">2,931 ": 1, "across the write": 1} {
		if got := strings.Count(string(raw), text); err != nil || got != want {
			t.Errorf("the chart has %q %d times, want %d (read error: %v)", text, got, want, err)
		}
	}
	if err := report.WriteChart(dir, "x", path); !errors.Is(err, report.ErrNoChart) {
		t.Errorf("got %v for an unknown chart, want ErrNoChart", err)
	}
}
