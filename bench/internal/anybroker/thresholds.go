package anybroker

import "dyno/bench/gate"

// Kind says what a metric of a timed comparison measures.
type Kind int

const (
	CPU Kind = iota
	Throughput
	SustainedThroughput
	Median
	Tail
	// SustainedTail is the p99 while the brokers reclaim space. A window has only a few offloads, whose syncs vary
	// widely, so its thresholds are wide. A wait for background I/O multiplies this p99.
	SustainedTail
	// Cost is any other figure that is better if it is lower, such as the bytes that a disk writes.
	Cost
)

// Form says how precisely a comparison can measure.
type Form int

const (
	// Short runs share their processes, and so see only a few link orders. Their p99 is noisy too. The default
	// comparison has such runs.
	Short Form = iota
	// Long runs of another broker or of a cluster can keep a few percent of luck in every block, because dyno can
	// neither relink that broker nor move a cluster to other hardware.
	Long
	// Relinked runs have new binaries and fresh processes in each block. dyno's commits have such runs with --long and
	// with --micro, which CI uses.
	Relinked
)

// thresholds holds gate.Metric.Effect and gate.Metric.Bound of all timed comparisons, by Kind and Form.
var thresholds = [...][3]struct{ effect, bound float64 }{
	CPU:                 {{0.05, 0.10}, {0.05, 0.10}, {0.02, 0.05}},
	Throughput:          {{0.05, 0.10}, {0.05, 0.10}, {0.02, 0.05}},
	SustainedThroughput: {{0.05, 0.10}, {0.10, 0.25}, {0.10, 0.25}},
	Median:              {{0.05, 0.10}, {0.05, 0.10}, {0.05, 0.10}},
	Tail:                {{0.20, 0.50}, {0.10, 0.25}, {0.10, 0.25}},
	SustainedTail:       {{0.50, 1.00}, {0.50, 1.00}, {0.50, 1.00}},
	Cost:                {{0.05, 0.10}, {0.05, 0.10}, {0.05, 0.10}},
}

// percentiles holds gate.Metric.Percentile for the kinds that have one.
var percentiles = map[Kind]int{Median: 50, Tail: 99, SustainedTail: 99}

// Metric returns a deciding metric with its thresholds.
func (f Form) Metric(name string, k Kind) gate.Metric {
	return gate.Metric{Name: name, Effect: thresholds[k][f].effect, Bound: thresholds[k][f].bound,
		Higher: k == Throughput || k == SustainedThroughput, Percentile: percentiles[k]}
}
