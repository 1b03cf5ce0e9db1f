//go:build linux

package bench

import (
	"context"

	"dyno/bench/gate"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/history"
	"dyno/bench/internal/simtime"
)

// CheckLatency compares the latencies and the work of two commits in simulated time. It writes the report
// to the directory gate-latency below the results directory; if only that fails, it returns the report with the error.
// The verdict is UNMEASURABLE if the base commit or the Go version does not support the check. Errors: ErrUsage,
// and the errors of bench/build.
func CheckLatency(ctx context.Context, opt Options, cfg CompareConfig) (*gate.Report, error) {
	l, err := compare.RunLatency(ctx, opt, cfg, compare.ForGate)
	if err != nil {
		return nil, err
	}
	return l.Report, l.Write(opt)
}

// IsLatencyMetric reports whether the name of a metric belongs to CheckLatency.
func IsLatencyMetric(name string) bool { return simtime.HasMetric(name) }

// ForgetLatencies removes the report of an earlier CheckLatency.
func ForgetLatencies(opt Options) error { return compare.ForgetLatencies(opt) }

// RecordLatencyHistory is like RecordHistory, but compares the commits as CheckLatency does.
func RecordLatencyHistory(ctx context.Context, opt Options, cfg CompareConfig, root string) (*HistoryLine, error) {
	return history.RecordLatency(ctx, opt, cfg, root)
}
