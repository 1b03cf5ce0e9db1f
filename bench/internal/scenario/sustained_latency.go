package scenario

import (
	"context"
	"fmt"
	"math"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/loadgen"
)

// emptyShare is the share of the WAL budget that a load can write without triggering WAL reclaim. The share is below 1,
// because reclaim begins shortly before the WAL reaches the budget, and the WAL adds overhead of its own.
const emptyShare = 0.6

// Latency compares the p99 before and after WAL reclaim and retention begin. Both values are measured at half of the
// sustained rate. That rate is known only after a cluster has reached its steady state under load, so the "before"
// value is measured on a second, empty cluster.
func (s Sustained) Latency(ctx context.Context, b *lab.CellEnv) error {
	v := b.Rep.Values
	err := s.measure(ctx, b, s.Setup, func(ctx context.Context, t *testbed) (err error) {
		if err := s.findHalfRate(ctx, t); err != nil {
			return err
		}
		v["p99_after"], err = s.p99(ctx, t, "half rate, after", s.FixedRate, nil)
		return err
	})
	if err != nil || b.Rep.Status != record.OK {
		return err
	}
	return s.measure(ctx, b, s.Setup, func(ctx context.Context, t *testbed) (err error) {
		seconds := emptyShare * float64(s.BudgetBytes) / (v["offered"] * float64(s.RecordBytes))
		length := min(s.FixedRate, time.Duration(seconds*float64(time.Second)))
		if v["p99_before"], err = s.p99(ctx, t, "half rate, before", length, nil); err == nil {
			v["p99_of_before"] = v["p99_after"] / v["p99_before"]
		}
		return err
	})
}

// HalfLoad fills a cluster until retention has begun. It then measures the response times for s.Duration, at half of
// the throughput of the configuration named reference.
func (s Sustained) HalfLoad(ctx context.Context, b *lab.CellEnv, reference string) error {
	full, known := b.Earlier(reference, "throughput")
	if !known {
		return markInvalid(ctx, b, fmt.Errorf("%w: the rate of %s is unknown", process.ErrInvalid, reference))
	}
	b.Rep.Values["offered"] = math.Ceil(full / 2)
	return s.measure(ctx, b, s.Setup, func(ctx context.Context, t *testbed) error {
		g := t.start(ctx, "fill", t.spec(process.LoadTopic, s.Clients[0], overtime))
		defer g.Close()
		if _, err := t.awaitRetention(ctx, g); err != nil {
			return err
		}
		if _, err := g.Finish(); err != nil {
			return err
		}
		res, err := s.fixedRate(ctx, t, "half rate", s.Duration*10/9, nil)
		if err == nil {
			v, q := b.Rep.Values, res.Report.Response
			v["throughput"] = res.Report.MsgsPerS
			v["response_p50"] = float64(q.P50)
			v["response_p99"] = float64(q.P99)
		}
		return err
	})
}

// findHalfRate saturates the cluster to measure its steady-state throughput, and stores half of that throughput as the
// value "offered".
func (s Sustained) findHalfRate(ctx context.Context, t *testbed) error {
	t.env.Observe(ObservedClient, s.Clients[0].String())
	rate, err := s.saturate(ctx, t, s.Clients[0], 0, nil)
	t.env.Rep.Values["offered"] = math.Ceil(rate / 2)
	return err
}

// p99 is like fixedRate, but returns only the p99 response time in ns.
func (s Sustained) p99(ctx context.Context, t *testbed, phase string, length time.Duration,
	beside func() error) (float64, error) {
	res, err := s.fixedRate(ctx, t, phase, length, beside)
	if err != nil {
		return 0, err
	}
	return float64(res.Report.Response.P99), nil
}

// fixedRate runs a load at the rate in the value "offered", and returns a result with response times. The load runs for
// the given length of time, and the first tenth is warm-up. If the beside callback is set, the callback runs after the
// warm-up, and the load ends when the callback returns.
func (s Sustained) fixedRate(ctx context.Context, t *testbed, phase string, length time.Duration,
	beside func() error) (*lab.LoadResult, error) {
	// Use the default buffer size of a fixed-rate load, so that a broker stall does not block the generator.
	spec := t.spec(process.LoadTopic, Client{Producers: s.Clients[0].Producers}, length-length/10)
	spec.Rate, spec.Warmup = t.env.Rep.Values["offered"], length/10
	if beside != nil {
		spec.Window = overtime
	}
	g := t.start(ctx, phase, spec)
	defer g.Close()
	end := g.Finish
	if beside == nil {
		end = g.Wait
	} else if _, err := g.After(spec.Warmup); err != nil {
		return nil, err
	} else if err := beside(); err != nil {
		return nil, err
	}
	res, err := end()
	if err != nil {
		return nil, err
	}
	noteErrors(t.env, res)
	if res.Report.Response == nil {
		return nil, fmt.Errorf("%w: %s: no response was measured", process.ErrInvalid, phase)
	}
	if res.Report.Saturated == loadgen.BottleneckGenerator {
		t.env.NoteLag(res.Detail.Why)
	}
	return res, nil
}
