package experiments

import (
	"context"
	"fmt"
	"maps"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/scenario"
)

var compaction = definition{
	purpose: "the disk use, latency and disk writes of a compacted topic vs. a plain topic and Apache Kafka",
	question: "While producers update 1 million keys at a quarter of the sustained rate, does compaction bound the " +
		"disk use without slowing the producers? How many bytes does the disk write, compared with Apache Kafka? " +
		"What does it cost to clean one large partition?",
	expectation: "A node uses at most the WAL budget plus 2.5x the live data, and writes at most 2.1 bytes " +
		"per produced byte. The producers' p99 is at most 1.5x their p99 on a topic without compaction.",
	build: buildCompaction,
}

// compactionMeans explains the values and the limits of the compaction experiment.
var compactionMeans = map[string]any{
	"throughput_is": "records per second of the fixed-rate load; offered is a quarter of the rate that dyno sustains " +
		"with the same producers and keys on a topic without compaction",
	"disk_use_is":  "the peak of the allocated blocks of all nodes, sampled once a second, divided by the nodes",
	"live_data_is": "the size of one value for each key that was written",
	"use_of_live_is": "disk_use minus the WAL budget, divided by live_data; Kafka has no WAL, so nothing is " +
		"subtracted",
	"write_amplification_is": "bytes that the block device wrote during the load, for each payload byte and replica",
	"p99_is":                 "measured from the scheduled send time, after a warm-up of a tenth of the duration",
	"kafka_is": "default settings, so it acknowledges without syncing, and its idle cleaner looks for work every " +
		"15 s; with dyno's segment.bytes, and no delete delay",
	"written_of_table_is": "bytes that the block device wrote for each replica while the old values of the newest " +
		"1 % of the keys were removed and erased, divided by live_data",
	"use_rise_is": "the peak of a node's disk use while the old values of two thirds of the keys were removed, minus " +
		"its disk use before",
	"checked_is": "after the load, the last value of every key of a compacted topic is verified",
}

func buildCompaction(cfg lab.ExperimentConfig) lab.Experiment {
	const row, reference = "updates", "updates/uncompacted"
	p := newSustainedPlan(cfg)
	p.E.Units = append(p.E.Units, conclusion.UnitsOf("response_p99")...)
	p.E.Columns = append(conclusion.ColumnsOf("throughput", "response_p99", "errors"), []conclusion.Column{
		{Name: "disk_use", Label: "peak disk use GB", Scale: 1e-9, Form: "%.2f"},
		{Name: "live_data", Label: "live GB", Scale: 1e-9, Form: "%.2f"},
		{Name: "use_of_live", Label: "use/live", Scale: 1, Form: "%.2f"},
		{Name: "write_amplification", Label: "written/produced", Scale: 1, Form: "%.2f"},
	}...)
	p.E.Units, p.E.Columns = withOwn(p.E.Units, p.E.Columns, []ownQuantity{
		{"written_of_table", "x", "lower", "written/table", 1, "%.3f"},
		{"use_rise", "B", "lower", "rise in use MiB", 1.0 / conclusion.Mib, "%.0f"},
	})
	maps.Copy(p.E.Config, compactionMeans)
	// Kafka never cleans the active segment, so a segment is a quarter of a partition's live data.
	setup := eightPartitions(3)
	setup.Keyed, setup.Keys = true, int(p.scaled(1_000_000))
	setup.BudgetBytes, setup.SegmentBytes = gib, 32*conclusion.Mib
	s := p.load(setup, longRow, scenario.Client{Producers: 2, Buffered: 4096, Linger: 5 * time.Millisecond})
	p.E.Config["title_"+row] = fmt.Sprintf("3 nodes, updates to %s keys", conclusion.Grouped(float64(s.Keys)))
	add := func(name string, s scenario.Sustained) *lab.Cell {
		live := int64(s.Nodes * s.Keys * s.RecordBytes)
		return p.add(row, name, s, live, func(ctx context.Context, b *lab.CellEnv) error {
			return s.Updates(ctx, b, reference)
		})
	}
	add("uncompacted", s).First = true
	s.Compacted = true
	compacted := add("compacted", s).Arm
	s.Kafka = true
	add("kafka-compacted", s)
	p.Usually("peak disk use above the WAL budget vs. the live data", "use_of_live", compacted, 2.5)
	p.Usually("bytes written per produced byte and replica", "write_amplification", compacted, 2.1)
	p.AtMost("producers' p99 with compaction vs. without", "response_p99", compacted, reference, 1.5)
	addTable(p)
	return p.E
}

// addTable adds the configurations that clean one large partition.
func addTable(p *sustainedPlan) {
	const row = "table"
	setup := eightPartitions(3)
	setup.Partitions = 1
	setup.Compacted = true
	setup.Keyed = true
	setup.Keys = int(p.scaled(2_000_000))
	setup.BudgetBytes, setup.SegmentBytes = gib, 32*conclusion.Mib
	s := p.load(setup, 0, scenario.Client{Producers: 1})
	p.E.Config["title_"+row] = fmt.Sprintf("3 nodes, one partition with %s keys", conclusion.Grouped(float64(s.Keys)))
	stored := 2 * int64(s.Nodes*s.Keys*s.RecordBytes)
	arm := p.add(row, "dyno", s, stored, s.Table).Arm
	s.Kafka = true
	p.add(row, "kafka", s, stored, s.Table)
	p.Usually("bytes written to clean after updates to 1 % of the keys vs. the table", "written_of_table", arm, 0.05)
	p.Usually("rise in disk use while the whole table is cleaned", "use_rise", arm, 128*conclusion.Mib)
}
