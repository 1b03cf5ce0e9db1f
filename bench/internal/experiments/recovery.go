package experiments

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"syscall"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
)

var recovery = definition{
	purpose: "how long writes stall after a leader is killed, in a rolling restart, and after a full outage",
	question: "How long do writes stall when their leader is killed, during a rolling restart, and when all nodes " +
		"stop at once? Does the producer see an error or lose a record?",
	expectation: "A killed process's connections close with it, so the other nodes start an election at once, and " +
		"writes resume after a median of 250 ms. If the nodes miss that signal, recovery takes an election timeout " +
		"(600 ms) and a client retry, which is still below 2.5 s. A node that is stopped gracefully transfers its " +
		"leaderships first, so no partition stalls for more than 500 ms and the producer sees no error. 1,000 " +
		"partitions that start together elect their leaders in parallel and share the log's syncs, so they recover " +
		"within 10 s. No acknowledged record is lost, duplicated or reordered.",
	build: buildRecovery,
}

const (
	recoveryRate     = 5_000 // records/s of 1 KiB, sent round-robin to the partitions
	recoveryFullRate = 2_000 // records/s with 1,000 partitions, or 2 records/s per partition
	recoveryKills    = 9     // leader kills per repetition, or 54 in six repetitions
)

// recoveryMeans explains what each measured value means. The explanations are stored in each result.
var recoveryMeans = map[string]any{
	"resume_is": "time from the kill to the first acknowledgement of a record produced after the kill, for each " +
		"partition that the killed node led; median and worst over the kills and partitions of a repetition",
	"rejoin_is": "time from restarting a killed node until it is in every ISR and has committed everything that the " +
		"other nodes had when it became ready; median",
	"stall_is": "the longest time without an acknowledgement on any one partition, between the first SIGTERM and " +
		"the moment when all nodes are back and the preferred leaders lead",
	"full_is": "time from starting the processes until every partition has acknowledged a record and every node " +
		"reports that it is ready",
}

func buildRecovery(cfg lab.ExperimentConfig) lab.Experiment {
	kills := recoveryKills
	many := scenario.ManyPartitions
	fill := int64(128 * conclusion.Kib)
	if cfg.Quick {
		kills = 2
		many /= 10
		fill = 4 * conclusion.Kib
	}
	headline, plain := cfg.Once(process.DefaultRepetitions), cfg.Once(conclusion.PlainReps)
	p := &scenario.Plan{Cfg: cfg, E: lab.Experiment{DiskNeed: 4 << 30, Units: conclusion.UnitsOf(
		"resume_median", "resume_worst", "rejoin", "stall_max", "restart", "full", "full_ready", "full_acked", "stop",
		"errors", "lost", "duplicated", "reordered", "corrupted", "acked", "kills", "killed_nodes"),
		Columns: conclusion.ColumnsOf(
			"kills", "resume_median", "resume_worst", "rejoin", "stall_max", "restart", "stop", "full_ready",
			"full_acked", "errors", "acked:records", "lost", "duplicated", "reordered")}}
	p.E.Config = map[string]any{"fsync": true, "nodes": process.DefaultNodes, "rf": process.DefaultNodes, "acks": "all",
		"record_bytes": conclusion.Kib,
		"rate":         recoveryRate, "rate_full": recoveryFullRate, "kills": kills, "fill_records": fill,
		"linger_ms":       0,
		"compression":     "none",
		"client_retry_ms": lab.SteadyRetry.Milliseconds(), "repetitions_headline": headline, "repetitions": plain}
	maps.Copy(p.E.Config, recoveryMeans)

	addOutage(p, "kill", "KILL", headline, process.DefaultPartitions, recoveryRate, 0, scenario.Kills(kills))
	p.Usually(fmt.Sprintf("leader killed %d times, median time until writes resume", kills*headline), "resume_median",
		"kill", 1e9)
	p.Always("leader killed, worst time until writes resume", "resume_worst", "kill", 2.5e9)
	addOutage(p, "roll", "TERM", headline, process.DefaultPartitions, recoveryRate, 0, scenario.Rolls)
	p.Always("rolling restart, longest stall of a partition", "stall_max", "roll", 500e6)
	p.Always("rolling restart, producer errors", "errors", "roll", 0)
	for _, a := range []struct {
		name, signal string
		sig          syscall.Signal
	}{{"full", "TERM", syscall.SIGTERM}, {"full-kill", "KILL", syscall.SIGKILL}} {
		addOutage(p, a.name, a.signal, plain, many, recoveryFullRate, fill, scenario.Whole(a.sig))
		p.Always(fmt.Sprintf("all nodes stopped with SIG%s, time to recover %d partitions", a.signal, many), "full",
			a.name, 10e9)
	}
	return p.E
}

// addOutage adds a configuration in which a producer keeps writing while the events callback disrupts a three-broker
// cluster. The argument fill is the number of records that are written beforehand.
func addOutage(p *scenario.Plan, name, signal string, reps, partitions int, rate float64, fill int64,
	events scenario.Events) {
	before := lab.LoadSpec{Partitions: partitions, RF: process.DefaultNodes, Acks: "all", SizeBytes: conclusion.Kib,
		Probe: -1}
	spec := before
	before.Records = fill
	spec.Rate = rate
	spec.Producers = 1
	spec.Spread = 1
	p.Add(lab.Cell{Arm: name, Block: name, Repetitions: reps, NeedsDyno: true,
		Params: map[string]string{"signal": signal, "partitions": strconv.Itoa(partitions),
			"load":           scenario.Shape{Rate: rate}.Word(),
			"records-before": strconv.FormatInt(fill, 10), "verified": "all-read-back"},
		Measure: func(ctx context.Context, b *lab.CellEnv) error {
			return scenario.MeasureOutage(ctx, b, spec, before, events)
		}})
}
