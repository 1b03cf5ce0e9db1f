package loadgen

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/nullsink"
	"dyno/loadgen/internal/timeline"
)

// nullSinkBuffer is the size of the fake broker's read buffer for each connection. A load with many clients uses a
// smaller buffer.
const nullSinkBuffer = 256 << 10

// probeCapacity runs the load generator against a fake broker (the null sink), and returns its maximum rate in
// records/s. For an open loop, the probe sends as fast as possible, to find the highest rate that a schedule could
// reach. The sink uses plain TCP, so the result excludes the client's cost of TLS.
func probeCapacity(ctx context.Context, cfg *Config, layout *client.Layout, part part) (rate float64, err error) {
	buffer, topics := nullSinkBuffer, map[string]int{}
	if cfg.ClosedLoop > 0 || part.count(cfg.Producers) > recordersMax {
		buffer = 4 << 10
	}
	for t, partitions := range layout.Counts() {
		topics[layout.Names[t]] = partitions
	}
	sink, err := nullsink.Start(topics, buffer)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, sink.Close()) }()
	c := *cfg
	c.Brokers = []string{sink.Addr()}
	c.Rate = 0
	c.Records = 0
	c.TLS = TLSConfig{}
	c.SASL = SASLConfig{}
	c.Acked = nil
	c.Verify = false
	c.Transactions = false
	c.Faults = nil
	c.Profile.Curve = nil
	// Use the buffer size of a saturating run, because a larger buffer only takes longer to empty at the end.
	c.BufferedBytesMax = min(c.BufferedBytesMax, max(saturatingBytesMax, c.sizes.most))
	l := &load{target: target{cfg: &c, layout: layout, witness: client.NewWitness()}, clk: newClock(), part: part}
	if c.Events { // the probe pays for the events as the run does
		l.witness.Events = timeline.NewLog(l.clk.now)
	}
	if err := l.prepareClients(ctx); err != nil {
		return 0, err
	}
	defer l.close()
	l.createProducers()
	if err = l.connect(ctx, make([]int32, layout.Len())); err == nil {
		rate, err = l.saturateFor(ctx, cfg.ProbeDuration)
	}
	if err != nil {
		return 0, fmt.Errorf("failed to measure the generator's capacity: %w", err)
	}
	return rate, nil
}

// saturateFor sends for the given time, of which the first fifth is a warm-up. It counts every acknowledgement from the
// end of the warm-up to the last response, and divides by that whole time. The result is 0 if there was no response.
func (l *load) saturateFor(ctx context.Context, d time.Duration) (float64, error) {
	start := l.clk.now()
	l.openWindow(windowStep{Start: start, WarmEnd: start + int64(d/5), End: start + int64(d)})
	var from, before int64
	var marker sync.WaitGroup
	marker.Go(func() {
		if sleep.For(ctx, d/5) {
			from, before = l.clk.now(), l.acked()
		}
	})
	sendErr := l.send(ctx)
	o, err := l.drain(context.WithoutCancel(ctx), l.cfg.DrainTimeout)
	marker.Wait()
	if err = errors.Join(sendErr, err); err != nil || from == 0 || o.Last <= from {
		return 0, err
	}
	return float64(l.acked()-before) / float64(o.Last-from) * 1e9, nil
}
