package experiments

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
	"dyno/bench/stats"
)

var age = definition{
	purpose: "memory, disk use, CPU time and p99 during an hour of mixed load with restarts, vs. Apache Kafka",
	question: "While the live data is constant, do the memory, the disk use, the CPU time per record and the p99 of " +
		"three nodes level off? Do dyno's nodes stay within 512 MiB each, also when they restart?",
	expectation: "The costs of a node follow its live data and not its history, so all four figures are level in " +
		"the last two thirds of the run. No node is killed for its memory, and no acknowledged record is lost.",
	build:   buildAge,
	prepare: prepareAge,
}

const (
	ageDuration = time.Hour
	// ageDurationMin leaves time for the restarts, and for several retention periods in each third of the run.
	ageDurationMin = 10 * time.Minute
	ageMemoryBytes = gib / 2
)

// ageFigures lists the series that must level off, each with the growth that counts as level.
var ageFigures = []struct {
	series, title string
	growthMax     float64
}{
	{conclusion.SeriesMemory, "memory", 1.1},
	{conclusion.SeriesDisk, "disk use", 1.1},
	{conclusion.SeriesCPU, "CPU time per record", 1.15},
	{conclusion.SeriesUsualP99, "p99", 1.5},
}

var ageOwn = []ownQuantity{
	{conclusion.SeriesMemory, "B", "lower", "RSS MiB", 1.0 / conclusion.Mib, "%.0f"},
	{conclusion.Growth(conclusion.SeriesMemory), "x", "lower", "RSS growth", 1, "%.2f"},
	{"peak_rss", "B", "lower", "peak MiB", 1.0 / conclusion.Mib, "%.0f"},
	{conclusion.SeriesDisk, "B", "lower", "disk GB", 1e-9, "%.2f"},
	{conclusion.Growth(conclusion.SeriesDisk), "x", "lower", "disk growth", 1, "%.2f"},
	{conclusion.SeriesCPU, "ns", "lower", "CPU µs/record", 1e-3, "%.0f"},
	{conclusion.Growth(conclusion.SeriesCPU), "x", "lower", "CPU growth", 1, "%.2f"},
	{conclusion.SeriesUsualP99, "ns", "lower", "p99 ms", 1e-6, "%.1f"},
	{conclusion.Growth(conclusion.SeriesUsualP99), "x", "lower", "p99 growth", 1, "%.2f"},
	{"restarts", "restarts", "", "restarts", 1, "%.0f"},
	{"slowest_recovery", "ns", "lower", "recovery s", 1e-9, "%.1f"},
	{"compacted_acked", "records", "", "", 0, ""},
	{conclusion.SeriesWorstP99, "ns", "lower", "", 0, ""},
	{conclusion.SeriesRestarts, "restarts", "", "", 0, ""},
	{conclusion.ValueStep, "ns", "", "", 0, ""},
}

func buildAge(cfg lab.ExperimentConfig) lab.Experiment {
	load := scenario.Age{Duration: cmp.Or(cfg.Duration, ageDuration), Tail: time.Minute, Restarts: 12, Divisor: 1,
		MemoryBytes: ageMemoryBytes}
	if cfg.Quick {
		load.Duration = cmp.Or(cfg.Duration, time.Minute)
		load.Tail = 10 * time.Second
		load.Restarts = 2
		load.Divisor = 5
	}
	reps := cfg.Once(1)
	p := scenario.Plan{Cfg: cfg, E: lab.Experiment{Long: true, Peers: []string{"kafka"}, Answer: whatLevelsOff,
		Derive: describeLoads, DiskNeed: load.DiskNeed()}}
	p.E.Units, p.E.Columns = withOwn(nil, nil, ageOwn)
	counts := []string{"acked", "lost", conclusion.ValueUnchecked, "errors"}
	p.E.Units = append(p.E.Units, conclusion.UnitsOf(append(counts, "duplicated", "reordered", "corrupted")...)...)
	p.E.Columns = append(p.E.Columns, conclusion.ColumnsOf(counts...)...)
	p.E.Config = map[string]any{"fsync": true, "acks": "all", "nodes": process.DefaultNodes, "rf": process.DefaultNodes,
		"duration_s": load.Duration.Seconds(), "repetitions_headline": reps, "repetitions": reps,
		"busy_retention_s": load.BusyRetention().Seconds(), "other_retention_s": load.QuietRetention().Seconds(),
		"growth_is": "the last third of the run divided by the middle third; memory and disk use are the means of " +
			"the largest node, and CPU time and p99 are medians",
		"kafka_is": "default settings: a heap of 1 GiB without a container, no syncs, and retention every 5 minutes"}
	for _, system := range []string{"dyno", "kafka"} {
		load.Kafka = system == "kafka"
		params := map[string]string{conclusion.ParamSystem: system, "duration": load.Duration.String()}
		if !load.Kafka {
			params[conclusion.ParamMemory] = strconv.FormatInt(load.MemoryBytes, 10)
			params[paramBudget] = strconv.FormatInt(load.WALBudget(), 10)
		}
		p.Add(lab.Cell{Arm: "mixed/" + system, Block: "mixed", Set: system, Params: params, Repetitions: reps,
			Measure: load.Measure, NeedsDyno: !load.Kafka, NeedsPeers: load.Kafka})
	}
	const dyno = "mixed/dyno"
	for _, f := range ageFigures {
		p.Usually(f.title+", last third vs. middle third", conclusion.Growth(f.series), dyno, f.growthMax)
	}
	p.Always("peak memory of a node", "peak_rss", dyno, ageMemoryBytes)
	return p.E
}

func prepareAge(e *lab.Experiment, _ *lab.Options, cfg lab.ExperimentConfig) error {
	if !cfg.Quick && cfg.Duration != 0 && cfg.Duration < ageDurationMin {
		return fmt.Errorf("%w: --duration %v: the targets need a run of at least %v; add --quick for a first look",
			process.ErrUsage, cfg.Duration, ageDurationMin)
	}
	if os.Getenv("KAFKA_HOME") != "" {
		return nil
	}
	noKafka := errors.New("KAFKA_HOME does not name an Apache Kafka")
	return e.LeaveOut(cfg, noKafka, func(c lab.Cell) bool { return c.NeedsPeers })
}

// whatLevelsOff says for each system which figures level off and which still grow. A quick run is too short to tell.
func whatLevelsOff(run *record.Run) (string, []record.Factor) {
	if quick, _ := run.Config["quick"].(bool); quick {
		return "", nil
	}
	var statements []string
	for _, arm := range run.Arms {
		var level, growing []string
		for _, f := range ageFigures {
			switch values := arm.Values(conclusion.Growth(f.series)); {
			case len(values) == 0:
			case stats.Median(values) <= f.growthMax:
				level = append(level, f.title)
			default:
				growing = append(growing, fmt.Sprintf("%s (%.2fx)", f.title, stats.Median(values)))
			}
		}
		if len(level) > 0 {
			statements = append(statements, arm.Name+" levels off in "+strings.Join(level, ", "))
		}
		if len(growing) > 0 {
			statements = append(statements, arm.Name+" still grows in "+strings.Join(growing, ", "))
		}
	}
	return strings.Join(statements, "; "), nil
}
