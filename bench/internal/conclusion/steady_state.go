package conclusion

import (
	"fmt"
	"strings"

	"dyno/bench/record"
	"dyno/bench/stats"
)

// ConfigWALBudget is the config key of each node's WAL budget, in bytes. The key is present if a benchmark suite
// measures the steady state, and absent if the suite measures a burst on empty brokers.
const ConfigWALBudget = "wal_budget_bytes"

// BurstNote is added to the result of a benchmark that measured a short burst on empty brokers.
const BurstNote = "a burst on empty brokers: a cluster past its WAL budget may be slower"

// AimsAtSteadyState reports whether a run is a benchmark suite that was set up to measure with WAL reclaim and
// retention both active.
func AimsAtSteadyState(run *record.Run) bool {
	return run.Kind == record.KindSuite && run.Config[ConfigWALBudget] != nil
}

// StorageText describes the WAL and retention sizes of a steady-state benchmark.
func StorageText(config map[string]any) string {
	size := func(key string) string { return ByteWord(int64(number(config[key]))) }
	return fmt.Sprintf("WAL budget %s per node, retention.bytes %s and segment.bytes %s per partition, "+
		"retention check every %v s", size(ConfigWALBudget), size("retention_bytes"), size("segment_bytes"),
		config["retention_every_s"])
}

// NotSteadyState explains why the brokers were not in a steady state during a measurement window. It returns "" if WAL
// reclaim and retention were both active.
func NotSteadyState(values map[string]float64) string {
	var reasons []string
	for _, c := range [][2]string{{ValueReclaimed, "WAL reclaim"}, {ValueFreed, "retention"}} {
		if v, ok := values[c[0]]; !ok {
			reasons = append(reasons, "the brokers have no metric for "+c[1])
		} else if v <= 0 {
			reasons = append(reasons, c[1]+" was not active")
		}
	}
	return strings.Join(reasons, " and ")
}

// steadyStateOf judges whether WAL reclaim and retention were active during every valid measurement of a benchmark.
// It omits the light load, which writes too little to fill a segment in its window.
func steadyStateOf(run *record.Run) Judgement {
	windows, shifted := 0, 0
	for _, arm := range run.Arms {
		for _, rep := range arm.Repetitions {
			if rep.Status != record.OK || arm.Name == ArmLight {
				continue
			}
			if why := NotSteadyState(rep.Values); why != "" {
				return Judgement{record.Unclear, "Not the steady state", fmt.Sprintf("%s, repetition %d: %s (%s)",
					ArmTitle(arm.Name), rep.Number, why, StorageText(run.Config))}
			}
			windows++
			if level, known := rep.Values[ValueSteady]; known && level == 0 {
				shifted++
			}
		}
	}
	if windows == 0 {
		return Judgement{record.Unclear, "Not the steady state", "no repetition is valid"}
	}
	j := Judgement{record.OK, "Steady state",
		"WAL reclaim and retention were active in every window at full and medium load (" +
			StorageText(run.Config) + ")"}
	if shifted > 0 {
		j.Why += fmt.Sprintf("; throughput or latency still shifted in %d of %d windows", shifted, windows)
	}
	return j
}

// addSteadyState extends a benchmark's summary with the disk traffic and with whether the steady state was reached.
func addSteadyState(a *Answer, run, last *record.Run) {
	j := steadyStateOf(run)
	a.Judgements = append(a.Judgements, j)
	if j.Result == record.OK {
		a.Title += ", steady state"
		a.Figures[0].About = "sustained " + a.Figures[0].About
	} else {
		a.Figures[0].Result, a.Figures[1].Result = record.Unclear, record.Unclear
	}
	full := run.Arm(ArmSaturate)
	if full == nil || len(full.Values(ValueDiskTraffic)) == 0 {
		return
	}
	about := "written plus read per payload byte and replica"
	raw, payload := full.Values(ValueDiskWrite), full.Values("bandwidth")
	if len(raw) > 0 && len(payload) > 0 {
		about += fmt.Sprintf("; the replicas store %s MB/s, and the disk's raw write rate is %s MB/s",
			Grouped(stats.Median(payload)*number(run.Config["rf"])), Grouped(stats.Median(raw)))
	}
	a.Figures = append(a.Figures, headline(run, last, ArmSaturate, ValueDiskTraffic, "disk bytes", about))
}
