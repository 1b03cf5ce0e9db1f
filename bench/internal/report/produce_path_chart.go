package report

import (
	"cmp"
	"fmt"
	"path/filepath"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// pathTitles describes the produce paths of the experiments rwlock and batching.
var pathTitles = map[string]string{
	"none":             "no lock (dyno's default)",
	"read":             "a read lock, released before the write",
	"read-writer":      "a read lock, with a writer every 10 ms",
	"mutex":            "a mutex, released before the write",
	"exclusive":        "a lock held across the write",
	"origin":           "a read lock and a 100 ms commit window (baseline)",
	"A-origin":         "lock, polling, sync per entry, nested commit (baseline)",
	"B-unlocked":       "A without the lock",
	"C-events":         "B without polling",
	"D-group-commit":   "C with shared syncs",
	"D2-not-nested":    "D without the nested commit",
	"E-timer":          "D2 with batches of 100 entries or 100 ms",
	"F-natural":        "D2 with natural batching (dyno's default)",
	"A2-locked-events": "A without polling",
}

// pathChart compares the throughput of the produce paths under an experiment's headline load. It returns nil if the run
// has no valid measurement of that load.
func pathChart(run *record.Run) *draw.Strip {
	var st draw.Strip
	for _, arm := range run.Arms {
		params, values := arm.Params, arm.Values("throughput")
		path := params[conclusion.ParamPath]
		if arm.Name != conclusion.FamilyHeadline+"/"+path || len(values) == 0 {
			continue
		}
		st.Title = fmt.Sprintf("Throughput: %s clients, %s-byte records, %s-node cluster",
			params[conclusion.ParamProducers], params["size"], params["nodes"])
		iv := stats.MedianInterval(values, conclusion.Confidence)
		median := stats.Median(values)
		st.Rows = append(st.Rows, draw.Row{Name: path + ": " + cmp.Or(pathTitles[path], "another path"), Dots: values,
			Low: iv.Low, Mid: median, High: iv.High, Note: conclusion.Grouped(median) + " records/s"})
	}
	if len(st.Rows) == 0 {
		return nil
	}
	st.Text = fmt.Sprintf("Each ring is one repetition. The diamond is the median, and the bar is its confidence "+
		"interval. Result %s.", run.ID)
	st.Fit("records/s", valueAxis)
	return &st
}

// WritePathChart writes the chart of an experiment's produce paths into the result's directory, and returns the path
// of the file. It returns "" if the run has no such chart.
func WritePathChart(dir string, run *record.Run) (string, error) {
	st := pathChart(run)
	if st == nil {
		return "", nil
	}
	path := filepath.Join(dir, "chart.svg")
	return path, writeSVG(path, st.Document())
}
