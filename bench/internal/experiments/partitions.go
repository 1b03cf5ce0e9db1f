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

var partitions = known{
	purpose:  "how cost grows from 1 to 4,096 partitions at one byte rate, and with 0 to 10,000 unused ones",
	question: "How does cost grow with the number of partitions: 1 to 4,096 that share one byte rate, and 0 to 10,000 unused ones, on three brokers?",
	expectation: "The log is one, so at one rate the syncs stay within 1.2x from 8 to 512 partitions; batches get smaller as records spread, so each record costs more CPU, and at 4,096 " +
		"partitions the rate is still kept. Unused partitions go quiet: CPU, network and syncs do not grow with them, memory does, by at most 16 KiB a replica. " +
		"10,000 are as quiet as 1,000 and take at most 10 % of a core in all brokers.",
	build: buildPartitions,
}

const (
	partitionsRate    = 20_000 // records/s of 1 KiB, each to the next partition
	partitionsConnect = 3 * time.Minute
)

var (
	partitionsCounts = []int{1, 8, 64, 512, 4096}
	partitionsIdle   = []int{0, 100, scenario.ManyPartitions, 10_000}
)

func buildPartitions(cfg lab.ExperimentConfig) lab.Experiment {
	p := scenario.NewPlan(cfg)
	p.E.Units, p.Connect = slices.Concat(lab.LoadUnits, conclusion.UnitsOf(idleValues...)), partitionsConnect
	p.E.Columns = slices.Concat(conclusion.ColumnsOf("throughput", "response_p50", "response_p99", "response_p999", "fsyncs", "entries_per_sync",
		"broker_cpu", "client_cpu", "broker_rss", "lost"), conclusion.ColumnsOf(idleValues...))
	counts, unused := partitionsCounts, partitionsIdle
	if cfg.Quick {
		counts, unused = []int{8, 512}, partitionsIdle[:2]
	}
	// Clients fill 64 KiB for one partition before they take the next. At this rate few
	// partitions would have records at a time, however many there are: hence spread.
	for _, n := range counts {
		reps := cfg.Plain()
		if n != 1 && n != 64 {
			reps = p.Headline()
		}
		p.Dyno(loadName(n), "load", scenario.Shape{SizeBytes: conclusion.Kib, Partitions: n, Rate: partitionsRate, Spread: 1}, reps, nil)
	}
	var configs []idleConfig
	for _, n := range unused {
		configs = append(configs, idleConfig{name: unusedName(n), partitions: n})
		if n >= scenario.ManyPartitions {
			cpu := idleMost
			if n > scenario.ManyPartitions {
				cpu = 2 * idleMost
			}
			word := fmt.Sprintf(", %d unused partitions", n)
			p.Always("CPU of three brokers"+word, "cpu", unusedName(n), cpu)
			p.Always("resident memory of a replica"+word, "rss_per_replica", unusedName(n), idlePerReplica)
		}
	}
	window, quiet, _ := idleCells(p, configs)
	p.E.Config["rate"], p.E.Config["idle_window_s"], p.E.Config["idle_quiet_s"], p.E.Config["idle_limit_s"] = partitionsRate, window.Seconds(), quiet.Seconds(), idleLimit.Seconds()
	p.AtMost("syncs/s at one rate, 8 partitions against 512", "fsyncs", loadName(512), loadName(8), 1.2)
	if !cfg.Quick {
		p.AtLeast("throughput at one rate, 4,096 partitions against 8", "throughput", loadName(4096), loadName(8), 0.95)
	}
	p.E.Answer = partitionsAnswer
	return p.E
}

func loadName(n int) string   { return "load/" + strconv.Itoa(n) }
func unusedName(n int) string { return "idle/" + strconv.Itoa(n) }

// partitionsAnswer says how costs grow.
func partitionsAnswer(run *record.Run) (string, []record.Factor) {
	var busy, quiet []string
	for _, n := range partitionsCounts {
		if cpu := conclusion.Median(run, loadName(n), "broker_cpu"); cpu > 0 {
			busy = append(busy, fmt.Sprintf("%d: %.1f, p99 %.1f ms, %.0f syncs/s", n, cpu, conclusion.Median(run, loadName(n), "response_p99")/1e6, conclusion.Median(run, loadName(n), "fsyncs")))
		}
	}
	for _, n := range partitionsIdle {
		if rss := conclusion.Median(run, unusedName(n), "rss"); rss > 0 {
			quiet = append(quiet, fmt.Sprintf("%d: %.2f %% and %s", n, conclusion.Median(run, unusedName(n), "cpu"), conclusion.ByteWord(int64(rss))))
		}
	}
	var words []string
	if len(busy) > 0 {
		words = append(words, fmt.Sprintf("CPU s of the brokers for a million records at %d/s by partitions, %s", partitionsRate, strings.Join(busy, "; ")))
	}
	if len(quiet) > 0 {
		words = append(words, "CPU of all brokers and memory of each with unused partitions, "+strings.Join(quiet, "; "))
	}
	return conclusion.Join(words...), nil
}
