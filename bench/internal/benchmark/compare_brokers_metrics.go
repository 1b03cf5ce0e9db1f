package benchmark

import (
	"fmt"
	"slices"

	"dyno/bench/gate"
	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/process"
	"dyno/bench/record"
)

// The Value constants name the metrics that decide the verdict; gate.Default and gate.Sustained use the same names. The
// Load constants name the load parameters that all runs share.
const (
	valueProduceCPU = "produce_cpu_s_per_million"
	valueBurstCPU   = "burst_cpu_s_per_million"
	ValueConsumeCPU = "consume_cpu_s_per_million"
	ValueSaturated  = "records_per_s"
	ValueP50        = "response_p50_ms"
	ValueP99        = "response_p99_ms"
	ValueSustained  = "sustained_records_per_s"

	ValueSustainedP99 = "sustained_p99_ms"
	valueSustainedP50 = "sustained_p50_ms" // informational

	LoadRate    = "rate"    // records/s in the fixed-rate phase
	LoadRecords = "records" // number of records in the saturated phase
)

// relatedValues lists the informational values that a reader compares with a metric. They must cover the same blocks as
// the metric. Otherwise, the median of the p99 could exceed the median of the maximum.
var relatedValues = map[string][]string{
	valueProduceCPU: {"broker_cpu_1", "broker_cpu_2", "broker_cpu_3"},
	ValueP50:        {"response_p50"},
	ValueP99:        {"response_p999", "response_max"},

	ValueSustainedP99: {valueSustainedP50},
}

func (m *Macro) Name() string { return "t" }

func (m *Macro) Described() map[string]any {
	d := map[string]any{"nodes": process.DefaultNodes, "rf": process.DefaultNodes,
		"partitions": process.DefaultPartitions, "acks": "all", "record_bytes": macroRecordBytes,
		"warmup_s": m.Warmup.Seconds(), "window_s": m.Window.Seconds(), "read_turns": m.passes(),
		"saturated_turns": m.turns(), "saturated_records": m.turns() * burstRecords,
		"rate": fmt.Sprintf("%d records/s, to two clusters at once", fixedRate), "fsync": true}
	if m.Settings != "" {
		d["settings"] = m.Settings
	}
	if m.PastBudget {
		phase := smallStorage().Described()
		phase["records"] = m.sustainedRecords()
		phase["fixed_rate"] = map[string]any{"window_s": m.reclaimWindow().Seconds(), "partitions": reclaimPartitions,
			"record_bytes": reclaimRecordBytes}
		d["past_budget"] = phase
	}
	return d
}

// Metrics omits the p50 in the long form, because each further metric makes the test stricter.
func (m *Macro) Metrics() []gate.Metric {
	form := anybroker.Short
	if m.Long {
		form = anybroker.Relinked
	}
	metrics := []gate.Metric{
		form.Metric(valueProduceCPU, anybroker.CPU), form.Metric(valueBurstCPU, anybroker.CPU),
		form.Metric(ValueConsumeCPU, anybroker.CPU), form.Metric(ValueSaturated, anybroker.Throughput),
		form.Metric(ValueP50, anybroker.Median), form.Metric(ValueP99, anybroker.Tail),
	}
	if m.PastBudget {
		metrics = append(metrics, form.Metric(ValueSustained, anybroker.SustainedThroughput),
			form.Metric(ValueSustainedP99, anybroker.SustainedTail))
	}
	return slices.DeleteFunc(metrics, func(g gate.Metric) bool { return m.Long && g.Name == ValueP50 })
}

func (m *Macro) Columns() []conclusion.Column {
	return []conclusion.Column{
		{Name: valueProduceCPU, Label: "produce, broker CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: ValueConsumeCPU, Label: "consume, broker CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: ValueSaturated, Label: "saturated, records/s", Scale: 1, Form: "%.0f"},
		{Name: valueBurstCPU, Label: "saturated, broker CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: ValueP50, Label: "response p50, ms", Scale: 1, Form: "%.2f"},
		{Name: ValueP99, Label: "response p99, ms", Scale: 1, Form: "%.2f"},
		{Name: ValueSustained, Label: "sustained, records/s", Scale: 1, Form: "%.0f"},
		{Name: ValueSustainedP99, Label: "sustained, response p99, ms", Scale: 1, Form: "%.2f"},
		{Name: valueSustainedP50, Label: "sustained, response p50, ms", Scale: 1, Form: "%.2f"},
		{Name: conclusion.ValueDiskTraffic, Label: "sustained, disk B/replica B", Scale: 1, Form: "%.2f"},
		{Name: "response_p999", Label: "response p99.9, ms", Scale: 1e-6, Form: "%.2f"},
		{Name: "response_max", Label: "response max, ms", Scale: 1e-6, Form: "%.2f"},
		{Name: "fsync_mean", Label: "fsync mean, ms", Scale: 1e-6, Form: "%.3f"},
		{Name: "entries_per_sync", Label: "log entries per sync", Scale: 1, Form: "%.1f"},
		{Name: "objects_per_batch", Label: "heap objects per batch", Scale: 1, Form: "%.2f"},
		{Name: "broker_cpu_1", Label: "node 1, produce, CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: "broker_cpu_2", Label: "node 2, produce, CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: "broker_cpu_3", Label: "node 3, produce, CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: "consume_cpu_1", Label: "node 1, consume, CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: "consume_cpu_2", Label: "node 2, consume, CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: "consume_cpu_3", Label: "node 3, consume, CPU-s/M", Scale: 1, Form: "%.3f"},
		{Name: "broker_rss", Label: "RSS of the brokers, MiB", Scale: 1.0 / conclusion.Mib, Form: "%.0f"},
		{Name: "client_cpu", Label: "client CPU-s/M", Scale: 1, Form: "%.3f"},
	}
}

// macroUnits declares the units of the values that only the Macro benchmark measures.
var macroUnits = []record.Unit{
	{Name: valueProduceCPU, Unit: "cpu-s/Mrecord", Better: "lower"},
	{Name: ValueConsumeCPU, Unit: "cpu-s/Mrecord", Better: "lower"},
	{Name: ValueSaturated, Unit: "records/s", Better: "higher"},
	{Name: ValueSustained, Unit: "records/s", Better: "higher"},
	{Name: valueBurstCPU, Unit: "cpu-s/Mrecord", Better: "lower"},
	{Name: ValueP50, Unit: "ms", Better: "lower"},
	{Name: ValueP99, Unit: "ms", Better: "lower"},
	{Name: ValueSustainedP99, Unit: "ms", Better: "lower"},
	{Name: valueSustainedP50, Unit: "ms", Better: "lower"},
	{Name: "response_max", Unit: "ns", Better: "lower"},
	{Name: "consume_cpu_1", Unit: "cpu-s/Mrecord", Better: "lower"},
	{Name: "consume_cpu_2", Unit: "cpu-s/Mrecord", Better: "lower"},
	{Name: "consume_cpu_3", Unit: "cpu-s/Mrecord", Better: "lower"},
}

func (m *Macro) Units() (units []record.Unit) {
	known := record.Run{Units: slices.Concat(macroUnits, conclusion.SustainedUnits)}
	for _, c := range m.Columns() {
		u, _ := known.Unit(c.Name)
		units = append(units, u)
	}
	nanoseconds, _ := known.Unit("response_p50") // repeats ValueP50
	return append(units, nanoseconds)
}
