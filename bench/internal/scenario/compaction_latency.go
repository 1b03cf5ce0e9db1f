package scenario

import (
	"context"
	"errors"
	"fmt"
	"math"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/loadgen"
)

// Updates writes keyed records to an empty topic for s.Duration, at a quarter of the sustained rate. It measures the
// producers' p99, the bytes that the disk writes, and the peak disk use. On a compacted topic, it then verifies the
// last value of every key. Error: ErrViolation.
//
// The rate is taken from the configuration named reference, so that all configurations get the same load. If that
// configuration has not been measured, Updates first saturates a separate cluster whose topic is not compacted.
func (s Sustained) Updates(ctx context.Context, b *lab.CellEnv, reference string) error {
	rate, known := b.Earlier(reference, "offered")
	if !known {
		plain, first := s.Setup, *b
		plain.Compacted = false
		first.Rep = &record.Repetition{Status: record.OK, Values: map[string]float64{}}
		err := s.measure(ctx, &first, plain, func(ctx context.Context, t *testbed) error {
			sustained, err := s.saturate(ctx, t, s.Clients[0], 0, nil)
			rate = math.Ceil(sustained / 4)
			return err
		})
		b.Rep.Status, b.Rep.Problem = first.Rep.Status, first.Rep.Problem
		if err != nil || b.Rep.Status != record.OK {
			return err
		}
		b.Observe("sustained-rate", fmt.Sprintf("%.0f records/s; %s", 4*rate, first.Observed[ObservedSteady]))
	}
	b.Rep.Values["offered"] = rate
	return s.measure(ctx, b, s.Setup, func(ctx context.Context, t *testbed) error { return s.update(ctx, t, rate) })
}

// update runs the fixed-rate load of Updates.
func (s Sustained) update(ctx context.Context, t *testbed, rate float64) error {
	// Use the default buffer size of a fixed-rate load, so that a broker stall does not block the generator.
	client := s.Clients[0]
	client.Buffered = 0
	spec := t.spec(process.LoadTopic, client, s.Duration)
	spec.Rate = rate
	spec.Warmup = s.Duration / 10
	spec.Unverified = !s.Compacted
	g := t.start(ctx, "update the keys", spec)
	defer g.Close()
	var peak int64
	var all lab.Window
	var useErr error
	_, err := g.Until(func(taken lab.Window) bool {
		var use int64
		use, useErr = allocatedBytes(t.trial.Dir)
		all, peak = taken, max(peak, use)
		return useErr != nil
	})
	if !errors.Is(err, lab.ErrLoadEnded) {
		return errors.Join(err, useErr)
	}
	res, _ := g.Wait() // ErrLoadEnded means that the generator had no error.
	v := t.env.Rep.Values
	if res.Violation != "" {
		return fmt.Errorf("%w: %s", process.ErrViolation, res.Violation)
	}
	if res.Report.Response == nil || len(all) < 2 {
		return fmt.Errorf("%w: the load of updates was too short, or no response was measured", process.ErrInvalid)
	}
	if res.Report.Saturated != loadgen.BottleneckNone {
		t.env.Lab.Caution(fmt.Sprintf("%s: the load fell behind its schedule: %s", t.env.Name, res.Detail.Why))
	}
	noteErrors(t.env, res)
	v["throughput"], v["response_p99"] = res.Report.MsgsPerS, float64(res.Report.Response.P99)
	v["disk_use"] = float64(peak) / float64(s.Nodes)
	if written, _, ok := all.Traffic(s.RecordBytes * s.Nodes); ok {
		v["write_amplification"] = written
	}
	if s.Compacted {
		budget := s.BudgetBytes
		if s.Kafka {
			budget = 0
		}
		v["live_data"] = float64(res.Detail.Verification.Keys) * float64(s.RecordBytes)
		v["use_of_live"] = max(0, v["disk_use"]-float64(budget)) / v["live_data"]
	}
	return nil
}
