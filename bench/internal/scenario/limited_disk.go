package scenario

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/internal/proc"
	"dyno/loadgen"
)

// LimitedDisk describes loads on brokers that have disks with a bandwidth limit. Rates are shares of that bandwidth,
// and amounts of data are the time in which a disk could write them, so a load takes equally long on any disk.
type LimitedDisk struct {
	Setup
	Warmup  time.Duration // unmeasured start of each load
	Window  time.Duration // length of a measurement
	Backlog time.Duration // size of the data that background work or a cold read handles
	// WarmupKafka is the least time for which Kafka is loaded before its first measurement.
	WarmupKafka time.Duration
}

const (
	fillShare      = 0.75 // the share of the bandwidth at which backlogs are written
	metricUnsorted = "dyno_disk_unsorted_bytes"
	// The wait for sorted data ends early if the brokers sort nothing for sortPause.
	sortPause, sortTimeout = 45 * time.Second, 3 * time.Minute
)

// diskClient sends batches of one or two records at the default limits.
var diskClient = Client{Producers: 1, Linger: 5 * time.Millisecond}

// diskbed is a testbed whose brokers have disks with a bandwidth limit.
type diskbed struct {
	*testbed
	load      LimitedDisk
	bandwidth float64 // of each disk, in bytes/s
	sorted    bool    // the brokers have had the idle time to sort their segments

	backlogOnOneNode bool
}

// with starts a cluster that keeps all records, and calls the work callback.
func (d LimitedDisk) with(ctx context.Context, b *lab.CellEnv, work func(context.Context, *diskbed) error) error {
	d.Growing, d.KeepAll = true, true
	return withTestbed(ctx, b, d.Setup, func(ctx context.Context, t *testbed) error {
		return work(ctx, &diskbed{testbed: t, load: d, bandwidth: float64(b.Lab.Opt.Disk.BytesPerSecond)})
	})
}

// rate returns the records/s whose payload takes the given share of a disk's bandwidth.
func (t *diskbed) rate(share float64) float64 {
	return math.Round(share * t.bandwidth / float64(t.RecordBytes))
}

// write writes about the given number of payload bytes to a topic at a share of the bandwidth. The number of records is
// exact even if the brokers fall behind.
func (t *diskbed) write(ctx context.Context, topic string, share float64, bytes int64) error {
	spec := t.spec(topic, diskClient, 0)
	spec.Rate, spec.Records = t.rate(share), bytes/int64(t.RecordBytes)
	if topic == backlogTopic && t.backlogOnOneNode {
		spec.RF = 1
	}
	res, err := t.start(ctx, "fill "+topic, spec).Wait()
	if err == nil && res.Report.Acked != spec.Records {
		err = fmt.Errorf("%w: fill topic %s: only %d of %d records were acknowledged", process.ErrInvalid, topic,
			res.Report.Acked, spec.Records)
	}
	return err
}

// passBudget writes more than the WAL holds, so that all earlier records have left the WAL. It warms up Kafka instead.
func (t *diskbed) passBudget(ctx context.Context) error {
	bytes := t.BudgetBytes + t.WALSegmentBytes
	if t.Kafka {
		bytes = max(bytes, int64(fillShare*t.bandwidth*t.load.WarmupKafka.Seconds()))
	}
	return t.write(ctx, process.LoadTopic, fillShare, bytes)
}

// backlogBytes returns the payload of the backlog, which is a whole number of records.
func (t *diskbed) backlogBytes() int64 {
	return int64(t.load.Backlog.Seconds()*t.rate(1)) * int64(t.RecordBytes)
}

// writeBacklog writes the backlog to a new topic.
func (t *diskbed) writeBacklog(ctx context.Context) error {
	if err := t.createTopic(ctx, backlogTopic, -1); err != nil {
		return err
	}
	return t.write(ctx, backlogTopic, fillShare, t.backlogBytes())
}

func (t *diskbed) dropCache() error { return t.env.Lab.Disks.DropCache(t.trial.Dir) }

// metrics returns the sums of the brokers' metrics, which are empty for Kafka.
func (t *diskbed) metrics(ctx context.Context) (process.Counters, error) {
	total, err := t.sampled().Sample(ctx, t.env.Http)
	if err != nil {
		err = fmt.Errorf("%w: read the brokers' metrics: %w", process.ErrInvalid, err)
	}
	return total.Seen, err
}

// awaitSorted leaves the brokers idle until they have sorted their segments. It does not wait for brokers that do not
// export the gauge.
func (t *diskbed) awaitSorted(ctx context.Context) error {
	least := math.Inf(1)
	begun := time.Now()
	fell := time.Now()
	for {
		seen, err := t.metrics(ctx)
		left := seen[metricUnsorted] / float64(t.Nodes)
		if err != nil || left <= float64(t.WALSegmentBytes)/2 {
			return err
		}
		if left < least {
			least, fell = left, time.Now()
		}
		if time.Since(fell) > sortPause || time.Since(begun) > sortTimeout {
			t.env.Lab.Caution(fmt.Sprintf("%s: %.0f MB of each node were still unsorted after %.0f idle seconds",
				t.env.Name, left/1e6, time.Since(begun).Seconds()))
			return nil
		}
		t.say("wait for sorting", fmt.Sprintf("%.0f MB left", left/1e6))
		if err := proc.Sleep(ctx, time.Second/2); err != nil {
			return err
		}
	}
}

// pacedLoad is the outcome of a load at a fixed rate.
type pacedLoad struct {
	*lab.LoadResult
	all, window lab.Window // the samples of the whole load, and after its warm-up
}

func (p pacedLoad) p99() float64 { return float64(p.Report.Response.P99) }

// paced produces at a fixed rate for the given time after the warm-up. If the beside callback is set, the callback runs
// after the warm-up, and the load ends when the callback returns.
func (t *diskbed) paced(ctx context.Context, phase string, client Client, rate float64, length time.Duration,
	beside func() error) (p pacedLoad, err error) {
	spec := t.spec(process.LoadTopic, client, length)
	spec.Rate, spec.Warmup = rate, t.load.Warmup
	if beside != nil {
		spec.Window = overtime
	}
	g := t.start(ctx, phase, spec)
	defer g.Close()
	end := g.Wait
	if beside != nil {
		if _, err = g.After(spec.Warmup); err == nil {
			err = beside()
		}
		end = g.Finish
	}
	if err == nil {
		p.LoadResult, err = end()
	}
	if err != nil {
		return p, err
	}
	noteErrors(t.env, p.LoadResult)
	if p.all = g.Samples(); len(p.all) < 2 || p.Report.Response == nil {
		return p, fmt.Errorf("%w: %s: the load was too short, or no response was measured", process.ErrInvalid, phase)
	}
	if p.Report.Saturated == loadgen.BottleneckGenerator {
		t.env.NoteLag(p.Detail.Why)
	}
	p.window = p.all.Since(spec.Warmup)
	return p, nil
}

// note stores the values that every paced load has.
func (t *diskbed) note(p pacedLoad, rate float64) {
	v := t.env.Rep.Values
	first := p.window[0]
	last := p.window.Last()
	v["offered"], v["throughput"] = rate, p.Report.MsgsPerS
	v["response_p50"], v["response_p99"] = float64(p.Report.Response.P50), p.p99()
	v["cpu_busy"] = machine.BusyShare(first.Machine, last.Machine)
	last.Disks.AddSince(first.Disks, v)
	t.env.Rep.Series = map[string][]float64{"throughput": p.all.FromStart().Rates()}
}

// Fixture returns a fixture with a cluster that is past its WAL budget, for the method Ingest.
func (d LimitedDisk) Fixture(name string) *lab.Fixture {
	with := func(ctx context.Context, b *lab.CellEnv, measure func(context.Context, any) error) error {
		return d.with(ctx, b, func(ctx context.Context, t *diskbed) error {
			if err := t.passBudget(ctx); err != nil {
				return err
			}
			return measure(ctx, t)
		})
	}
	return &lab.Fixture{Name: name, With: with}
}

// onFixture returns a Measure function that runs a load on the cluster of a fixture.
func onFixture(load func(context.Context, *diskbed) error) func(context.Context, *lab.CellEnv) error {
	return func(ctx context.Context, b *lab.CellEnv) error {
		t := b.Shared.(*diskbed)
		t.env, t.trial.Name = b, b.Name
		err := load(ctx, t)
		if lost := t.cluster.Whole(); lost != nil && ctx.Err() == nil {
			return errors.Join(err, lost) // No further load can use the cluster.
		}
		return markInvalid(ctx, b, err)
	}
}

// Ingest returns a Measure function that produces at a share of the bandwidth. It measures the response times, and the
// bytes that the disks move for each produced byte.
func (d LimitedDisk) Ingest(share float64) func(context.Context, *lab.CellEnv) error {
	return onFixture(func(ctx context.Context, t *diskbed) error {
		// Kafka writes a record many seconds after it has acknowledged the record, so its bytes are counted between two
		// syncs. For dyno, this would add the idle work after the load.
		whole := make(lab.Window, 2)
		if err := t.syncAndCount(&whole[0]); err != nil {
			return err
		}
		p, err := t.paced(ctx, "produce", diskClient, t.rate(share), d.Window, nil)
		if err != nil {
			return err
		}
		t.note(p, t.rate(share))
		counted := p.window
		if t.Kafka {
			whole[1].Acked, counted = p.Report.Acked, whole
			err = t.syncAndCount(&whole[1])
		}
		if written, read, ok := counted.Traffic(t.RecordBytes * t.Nodes); ok {
			v := t.env.Rep.Values
			v[conclusion.ValueDiskTraffic], v["write_amplification"] = written+read, written
		}
		return err
	})
}

func (t *diskbed) syncAndCount(s *lab.Sample) error {
	err := machine.SyncFS(t.trial.Dir)
	s.Written, _ = machine.DiskWritten(t.trial.Dir)
	s.Read, _ = machine.DiskRead(t.trial.Dir)
	return err
}

// Commits sends single records at the given rate to idle brokers that are past their WAL budget, so that each record is
// one commit. It measures the writes of the busiest disk for each record.
func (d LimitedDisk) Commits(ctx context.Context, b *lab.CellEnv, rate float64) error {
	d.Settings += noScrub
	d.Warmup *= 5 // When its frames become small, a broker first fills its next segments with zeros.
	return markInvalid(ctx, b, d.with(ctx, b, func(ctx context.Context, t *diskbed) error {
		if err := t.passBudget(ctx); err != nil {
			return err
		}
		p, err := t.paced(ctx, "commit single records", Client{Producers: 1}, rate, d.Window, nil)
		if err != nil {
			return err
		}
		if p.window.Records() == 0 {
			return fmt.Errorf("%w: no record was acknowledged after the warm-up", process.ErrInvalid)
		}
		t.note(p, rate)
		v := b.Rep.Values
		for _, use := range conclusion.DiskUses(v) {
			v["writes_per_commit"] = max(v["writes_per_commit"], use.Writes/p.window.Records())
		}
		return nil
	}))
}
