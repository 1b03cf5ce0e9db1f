package compare

import (
	"path/filepath"
	"slices"

	"dyno/bench/attribute"
	"dyno/bench/gate"
	"dyno/bench/internal/benchmark"
	"dyno/bench/paired"

	"github.com/google/pprof/profile"
)

// waitMetric returns a confirmed regression that waiting can explain, or "" if there is none. It prefers latency,
// because both commits do the same work at a fixed rate.
func waitMetric(d *gate.Decision) string {
	if d.Tails.Text(gate.Fail) != "" {
		return benchmark.ValueP99
	}
	for _, metric := range []string{benchmark.ValueP99, benchmark.ValueP50, benchmark.ValueSustainedP99,
		benchmark.ValueSaturated, benchmark.ValueSustained} {
		if slices.ContainsFunc(d.Findings, func(f gate.Finding) bool { return f.Confirmed && f.Metric == metric }) {
			return metric
		}
	}
	return ""
}

// waitBlocksOf reads the wait profiles of each valid block of runs.
func waitBlocksOf(p *benchmark.Profiling, led *paired.Ledger) []attribute.WaitBlock {
	blocks := make([]attribute.WaitBlock, led.Kept())
	for _, r := range led.Stored() {
		if r.Status == paired.OK && p.TakesWaits(r.Place) {
			blocks[r.Number][slices.Index(sides, r.Side)] = p.ReadWaits(r.Dir)
		}
	}
	return blocks
}

// saveWaits writes one merged profile for each commit and kind, such as head-mutex.pprof.
func saveWaits(dir string, blocks []attribute.WaitBlock) error {
	files := map[string][]*profile.Profile{}
	for _, b := range blocks {
		for i, side := range sides {
			for source, list := range b[i] {
				name := string(side) + "-" + string(source) + ".pprof"
				files[name] = append(files[name], list...)
			}
		}
	}
	for name, list := range files {
		if err := writeMerged(filepath.Join(dir, name), list); err != nil {
			return err
		}
	}
	return nil
}
