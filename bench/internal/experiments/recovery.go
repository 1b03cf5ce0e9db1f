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

var recovery = known{
	purpose: "how long writes stand still when nodes are killed, restarted in turn, or all gone at once",
	question: "How long do writes stand still when the node that leads them is killed, when nodes are restarted in turn, and when all of them " +
		"are gone at once; and does the producer see an error, or lose a record?",
	expectation: "The connections of a killed process end with it, so the others ask for votes at once: writes resume after a quarter of a second in the " +
		"median. Where that hint is missed it takes an election timeout (600 ms) and a retry of the client, so 2.5 s are never reached. A node that is asked to stop hands over " +
		"first: no partition stands still for more than half a second, and no error reaches the producer. 1,000 partitions that start together elect their leaders in " +
		"parallel and share the log's syncs: 10 s are enough. Nothing acknowledged is lost, twice there or out of order.",
	build: buildRecovery,
}

const (
	recoveryRate     = 5_000 // records/s of 1 KiB, one after the other to each partition
	recoveryFullRate = 2_000 // of the configurations with 1,000 partitions: each has two a second, or one waiting
	recoveryKills    = 9     // of one repetition: 54 in six
)

// recoveryMeans says what the values are; the result carries it.
var recoveryMeans = map[string]any{
	"resume_is": "from the kill to the first acknowledgement of a record that the client got after the kill, of each partition that the killed node led; median and worst over kills and partitions of a repetition",
	"rejoin_is": "from the start of a killed node's new process until it is in every in-sync set and has committed what the others had when it served; median",
	"stall_is":  "the longest time in which some partition had no acknowledgement, from the first SIGTERM until all nodes are back and lead what they are to lead",
	"full_is":   "from the start of the processes until every partition has acknowledged a record and every node says that it serves",
}

func buildRecovery(cfg lab.ExperimentConfig) lab.Experiment {
	kills, many, fill := recoveryKills, scenario.ManyPartitions, int64(128*conclusion.Kib)
	if cfg.Quick {
		kills, many, fill = 2, many/10, 4*conclusion.Kib
	}
	headline, plain := cfg.Once(process.DefaultRepetitions), cfg.Once(conclusion.PlainReps)
	p := &scenario.Plan{Cfg: cfg, E: lab.Experiment{DiskNeed: 4 << 30, Units: conclusion.UnitsOf(
		"resume_median", "resume_worst", "rejoin", "stall_max", "restart", "full", "full_ready", "full_acked", "stop",
		"errors", "lost", "duplicated", "reordered", "corrupted", "acked", "kills", "killed_nodes"), Columns: conclusion.ColumnsOf(
		"kills", "resume_median", "resume_worst", "rejoin", "stall_max", "restart", "stop", "full_ready", "full_acked",
		"errors", "acked:records", "lost", "duplicated", "reordered")}}
	p.E.Config = map[string]any{"fsync": true, "nodes": process.DefaultNodes, "rf": process.DefaultNodes, "acks": "all", "record_bytes": conclusion.Kib,
		"rate": recoveryRate, "rate_full": recoveryFullRate, "kills": kills, "fill_records": fill, "linger_ms": 0, "compression": "none",
		"client_retry_ms": lab.SteadyRetry.Milliseconds(), "repetitions_headline": headline, "repetitions": plain}
	maps.Copy(p.E.Config, recoveryMeans)

	outage(p, "kill", "KILL", headline, process.DefaultPartitions, recoveryRate, 0, scenario.Kills(kills))
	p.Usually(fmt.Sprintf("leader killed %d times, writes resume", kills*headline), "resume_median", "kill", 1e9)
	p.Always("the same, at worst", "resume_worst", "kill", 2.5e9)
	outage(p, "roll", "TERM", headline, process.DefaultPartitions, recoveryRate, 0, scenario.Rolls)
	p.Always("nodes restarted in turn, longest stall of a partition", "stall_max", "roll", 500e6)
	p.Always("nodes restarted in turn, errors of the producer", "errors", "roll", 0)
	for _, a := range []struct {
		name, signal string
		sig          syscall.Signal
	}{{"full", "TERM", syscall.SIGTERM}, {"full-kill", "KILL", syscall.SIGKILL}} {
		outage(p, a.name, a.signal, plain, many, recoveryFullRate, fill, scenario.Whole(a.sig))
		p.Always(fmt.Sprintf("all nodes ended at once with SIG%s, %d partitions back", a.signal, many), "full", a.name, 10e9)
	}
	return p.E
}

// outage adds a configuration with a producer that goes on, and three brokers that do not. fill is how
// many records there are before.
func outage(p *scenario.Plan, name, signal string, reps, partitions int, rate float64, fill int64, events scenario.Events) {
	before := lab.LoadSpec{Partitions: partitions, RF: process.DefaultNodes, Acks: "all", SizeBytes: conclusion.Kib, Probe: -1}
	spec := before
	before.Records = fill
	spec.Rate, spec.Producers, spec.Spread = rate, 1, 1
	p.Add(lab.Cell{Arm: name, Block: name, Repetitions: reps, NeedsDyno: true,
		Params: map[string]string{"signal": signal, "partitions": strconv.Itoa(partitions), "load": scenario.Shape{Rate: rate}.Word(),
			"records-before": strconv.FormatInt(fill, 10), "verified": "all-read-back"},
		Measure: func(ctx context.Context, b *lab.CellEnv) error {
			return scenario.MeasureOutage(ctx, b, spec, before, events)
		}})
}
