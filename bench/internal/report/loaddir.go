package report

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
	"dyno/loadgen"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// loadDir is the content of a directory that `dyno load --out` wrote.
type loadDir struct {
	loadgen.Result
	dir     string
	outcome *conclusion.LoadOutcome
	seconds []second
	hists   map[string]*hdr.Histogram // the latencies of the measurement window, by the names in latencyNames
}

const loadFile = "load.json"

var latencyNames = []string{"response", "service", "delay", "e2e"}

// isLoad reports whether dir holds the result of `dyno load`. The result of a benchmark can also contain the files of a
// load, and is recognized by its run.json.
func isLoad(dir string) bool {
	_, loadErr := os.Stat(filepath.Join(dir, loadFile))
	_, runErr := os.Stat(filepath.Join(dir, record.RunFile))
	return loadErr == nil && runErr != nil
}

// openLoad reads the result of a load. Only load.json and detail.json are required, and unknown fields are ignored.
func openLoad(dir string) (*loadDir, error) {
	l := &loadDir{dir: dir, outcome: new(conclusion.LoadOutcome)}
	found, err := readJSON(filepath.Join(dir, loadFile), loadgen.JSONSchema, &l.Report)
	if found {
		found, err = readJSON(filepath.Join(dir, "detail.json"), "", &l.Detail)
	}
	if !found {
		missing := fmt.Errorf("%w: `dyno load --out` writes %s and detail.json", record.ErrNotResult, loadFile)
		return nil, fmt.Errorf("open the load in %s: %w", dir, cmp.Or(err, missing))
	}
	found, err = readJSON(filepath.Join(dir, conclusion.OutcomeFile), conclusion.OutcomeSchema, l.outcome)
	if !found { // Older versions wrote no outcome.
		l.outcome = conclusion.JudgeLoad(&l.Result, nil, nil)
		// A decoded result assumes acks=all. At the other levels, only corruption is a violation.
		if v := l.Detail.Verification; v != nil && v.Corrupted == 0 &&
			conclusion.LoadSettings(&l.Result)["acks"] != "all" {
			l.outcome.Violation = ""
		}
	}
	var seriesErr error
	l.seconds, seriesErr = readSeries(filepath.Join(dir, "series.jsonl"))
	if err = errors.Join(err, seriesErr, l.readHistograms()); err != nil {
		return nil, fmt.Errorf("open the load in %s: %w", dir, err)
	}
	return l, nil
}

// readHistograms reads the percentile tables (NAME.hgrm). It uses latency.hlog only if there are no such tables,
// because that log has several histograms for each second of the run.
func (l *loadDir) readHistograms() error {
	l.hists = map[string]*hdr.Histogram{}
	for _, name := range latencyNames {
		raw, err := readFile(filepath.Join(l.dir, name+".hgrm"))
		if err != nil {
			return err
		}
		h := hdr.New(int64(time.Microsecond), int64(time.Hour), 3)
		for line := range bytes.Lines(raw) {
			var ms, percentile float64
			var count int64
			if _, err := fmt.Sscan(string(line), &ms, &percentile, &count); err != nil || count <= h.TotalCount() {
				continue // The line is a heading or a comment, or adds no records.
			}
			if err := h.RecordValues(int64(ms*1e6), count-h.TotalCount()); err != nil {
				return fmt.Errorf("read %s.hgrm: %w", name, err)
			}
			l.hists[name] = h
		}
	}
	if len(l.hists) > 0 || cmp.Or(l.Response, l.Delay, l.E2E) == nil {
		return nil
	}
	log, err := readLog(filepath.Join(l.dir, "latency.hlog"))
	if log != nil {
		l.hists = log.Total
	}
	return err
}

// LoadFiles lists the files that a report adds to the directory of a load.
var LoadFiles = []string{conclusion.OutcomeFile, record.ReportFile, record.BenchFile, conclusion.JUnitFile,
	conclusion.SummaryFile}

// SaveLoad writes the measurements of a load, its outcome and its reports to dir. The reports are rendered from the
// saved files, so rendering them again gives the same result.
func SaveLoad(dir string, r *loadgen.Result, outcome *conclusion.LoadOutcome) error {
	raw, err := json.MarshalIndent(outcome, "", "  ")
	if err = errors.Join(err, r.WriteDir(dir)); err != nil {
		return err
	}
	if err := record.WriteWhole(filepath.Join(dir, conclusion.OutcomeFile), append(raw, '\n')); err != nil {
		return fmt.Errorf("write the outcome of the load: %w", err)
	}
	_, err = writeLoad(dir, "")
	return err
}

// writeLoad renders report.html, bench.txt, junit.xml and summary.md for the load in dir, and returns the path of
// report.html. If other is not empty, report.html also compares the load with the load in that directory.
func writeLoad(dir, other string) (string, error) {
	l, err := openLoad(dir)
	if err != nil {
		return "", err
	}
	loads := []*loadDir{l}
	if other != "" {
		then, err := openLoad(other)
		if err != nil {
			return "", err
		}
		loads = append(loads, then)
	}
	list := conclusion.LoadChecklist(&l.Result, l.outcome)
	if note := l.eventsText(); note != "" {
		list.Notes = append(list.Notes, note)
	}
	var bench bytes.Buffer
	junit, err := list.JUnit()
	path := filepath.Join(dir, record.ReportFile)
	if err = errors.Join(err, record.WriteBench(&bench, l.benchRun())); err == nil {
		err = cmp.Or(record.WriteWhole(filepath.Join(dir, conclusion.JUnitFile), junit),
			record.WriteWhole(filepath.Join(dir, conclusion.SummaryFile), list.Markdown()),
			record.WriteWhole(filepath.Join(dir, record.BenchFile), bench.Bytes()),
			DrawPage(path, ReportTemplate.Lookup("load"), newLoadPage(loads)))
	}
	if err != nil {
		return "", fmt.Errorf("report the load in %s: %w", dir, err)
	}
	return path, nil
}

// benchRun converts the load for record.WriteBench. A run that did not complete or violated a guarantee gets a
// benchmark name of its own, so that benchstat does not mix it with valid runs.
func (l *loadDir) benchRun() *record.Run {
	run := &record.Run{ID: "dyno-load"}
	rep := record.Repetition{Status: record.OK, Values: map[string]float64{}}
	for _, f := range conclusion.LoadFigures(&l.Result) {
		run.Units, rep.Values[f.Name] = append(run.Units, f.Unit), f.Value
	}
	name := l.Detail.Mode
	if l.outcome.Problem != "" || l.outcome.Violation != "" {
		name += "-" + record.Invalid
	}
	run.Arms = []record.Arm{{Name: name, Repetitions: []record.Repetition{rep}}}
	return run
}

// writeLoadChart writes the timeline or the percentile chart of the load in dir to path.
func writeLoadChart(dir, name, path string) error {
	l, err := openLoad(dir)
	if err != nil {
		return err
	}
	t, p := loadTimeline([]*loadDir{l}), loadPercentiles([]*loadDir{l})
	switch name = cmp.Or(name, "timeline"); {
	case name == "timeline" && len(t.Panels) > 0:
		return writeSVG(path, t.Document())
	case name == "percentiles" && len(p.Series) > 0:
		return writeSVG(path, p.Document())
	}
	return fmt.Errorf("%w: %q in %s; a load that sent records has the charts timeline and percentiles", ErrNoChart,
		name, dir)
}
