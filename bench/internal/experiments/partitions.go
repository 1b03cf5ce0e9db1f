package experiments

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
)

var partitions = definition{
	purpose: "how cost grows with 1 to 4,096 active partitions at a fixed rate, and with 0 to 10,000 idle ones",
	question: "How does cost grow with the number of partitions on three brokers: with 1 to 4,096 partitions that " +
		"share a fixed byte rate, and with 0 to 10,000 idle partitions?",
	expectation: "All partitions share one log, so at a fixed rate the number of syncs grows by at most 1.2x from 8 " +
		"to 512 partitions. Batches shrink as records spread over more partitions, so each record costs more CPU, " +
		"but 4,096 partitions still sustain the rate. Idle partitions become quiescent: they add no CPU, network " +
		"traffic or syncs, and at most 16 KiB of memory per replica. 10,000 idle partitions are as quiet as 1,000, " +
		"and all brokers together use at most 10 % of a core.",
	build: buildPartitions,
}

const (
	partitionsRate    = 20_000 // records/s of 1 KiB, sent round-robin to the partitions
	partitionsConnect = 3 * time.Minute
)

var (
	partitionsCounts = []int{1, 8, 64, 512, 4096}
	partitionsIdle   = []int{0, 100, scenario.ManyPartitions, 10_000}
)

func buildPartitions(cfg lab.ExperimentConfig) lab.Experiment {
	p := scenario.NewPlan(cfg)
	p.E.Units = slices.Concat(conclusion.LoadUnits, conclusion.UnitsOf(idleValues...))
	p.Connect = partitionsConnect
	p.E.Columns = slices.Concat(conclusion.ColumnsOf("throughput", "response_p50", "response_p99", "response_p999",
		"fsyncs", "entries_per_sync",
		"broker_cpu", "client_cpu", "broker_rss", "lost"), conclusion.ColumnsOf(idleValues...))
	counts, unused := partitionsCounts, partitionsIdle
	if cfg.Quick {
		counts, unused = []int{8, 512}, partitionsIdle[:2]
	}
	// By default, clients send 64 KiB to one partition before they switch to the next. At this experiment's rate, only
	// a few partitions would be active at a time, so Spread makes the clients switch after every record.
	for _, n := range counts {
		reps := cfg.Plain()
		if n != 1 && n != 64 {
			reps = p.Headline()
		}
		p.Dyno(loadName(n), "load",
			scenario.Shape{SizeBytes: conclusion.Kib, Partitions: n, Rate: partitionsRate, Spread: 1}, reps, nil)
	}
	var configs []idleConfig
	for _, n := range unused {
		configs = append(configs, idleConfig{name: unusedName(n), partitions: n})
		if n >= scenario.ManyPartitions {
			cpu := idleCPUMax
			if n > scenario.ManyPartitions {
				cpu = 2 * idleCPUMax
			}
			word := fmt.Sprintf(", %d idle partitions", n)
			p.Always("CPU of three brokers"+word, "cpu", unusedName(n), cpu)
			p.Always("resident memory per replica"+word, "rss_per_replica", unusedName(n), idlePerReplica)
		}
	}
	window, quiet, _ := idleCells(p, configs)
	p.E.Config["rate"] = partitionsRate
	p.E.Config["idle_window_s"] = window.Seconds()
	p.E.Config["idle_quiet_s"] = quiet.Seconds()
	p.E.Config["idle_limit_s"] = idleLimit.Seconds()
	p.AtMost("syncs/s at a fixed rate, 512 partitions vs. 8", "fsyncs", loadName(512), loadName(8), 1.2)
	if !cfg.Quick {
		p.AtLeast("throughput at a fixed rate, 4,096 partitions vs. 8", "throughput", loadName(4096), loadName(8), 0.95)
	}
	p.E.Answer = partitionsAnswer
	return p.E
}

func loadName(n int) string   { return "load/" + strconv.Itoa(n) }
func unusedName(n int) string { return "idle/" + strconv.Itoa(n) }

// partitionsAnswer summarizes how the costs grow with the number of partitions.
func partitionsAnswer(run *record.Run) (string, []record.Factor) {
	var busy, quiet []string
	for _, n := range partitionsCounts {
		if cpu := conclusion.Median(run, loadName(n), "broker_cpu"); cpu > 0 {
			busy = append(busy, fmt.Sprintf("%d: %.1f, p99 %.1f ms, %.0f syncs/s", n, cpu,
				conclusion.Median(run, loadName(n), "response_p99")/1e6, conclusion.Median(run, loadName(n), "fsyncs")))
		}
	}
	for _, n := range partitionsIdle {
		if rss := conclusion.Median(run, unusedName(n), "rss"); rss > 0 {
			quiet = append(quiet, fmt.Sprintf("%d: %.2f %% and %s", n, conclusion.Median(run, unusedName(n), "cpu"),
				conclusion.ByteWord(int64(rss))))
		}
	}
	var words []string
	if len(busy) > 0 {
		words = append(words, fmt.Sprintf("broker CPU seconds per million records at %d/s, by partition count: %s",
			partitionsRate, strings.Join(busy, "; ")))
	}
	if len(quiet) > 0 {
		words = append(words, "total CPU and memory per broker, by idle partition count: "+strings.Join(quiet, "; "))
	}
	return conclusion.Join(words...), nil
}
