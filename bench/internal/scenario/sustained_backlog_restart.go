package scenario

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
)

// This file measures how stored data affects dyno's cold reads, disk space and restarts.

// fill writes the given number of payload bytes to a new topic with unlimited retention.
func (s Sustained) fill(ctx context.Context, t *testbed, topic string, bytes int64) error {
	if err := t.createTopic(ctx, topic, -1); err != nil {
		return err
	}
	records := bytes / int64(s.RecordBytes)
	res, err := t.trial.Preload(ctx, t.cluster, t.spec(topic, s.Clients[0], 0), records, t.track("fill")).Wait()
	if err == nil && res.Report.Acked != records {
		err = fmt.Errorf("%w: preloading topic %s failed: only %d of %d records were acknowledged",
			process.ErrInvalid, topic, res.Report.Acked, records)
	}
	return err
}

// Backlog reads a backlog of the given size from the disk while producers write another topic at half of the sustained
// rate. It measures the rate of the readers, and the producers' p99 with and without the readers.
func (s Sustained) Backlog(ctx context.Context, b *lab.CellEnv, bytes int64) error {
	const topic = "backlog"
	v := b.Rep.Values
	return s.measure(ctx, b, s.Setup, func(ctx context.Context, t *testbed) (err error) {
		if err := s.measureDisk(ctx, t); err != nil {
			return err
		}
		if err := s.fill(ctx, t, topic, bytes); err != nil {
			return err
		}
		if err := s.findHalfRate(ctx, t); err != nil { // This also moves the backlog out of the WAL.
			return err
		}
		if err := evictFromPageCache(t.trial.Dir); err != nil {
			return err
		}
		if v["p99_before"], err = s.p99(ctx, t, "half rate", s.FixedRate, nil); err != nil {
			return err
		}
		v["p99_after"], err = s.p99(ctx, t, "", s.FixedRate, func() error { return s.drain(ctx, t, topic, bytes) })
		if err == nil {
			v["p99_of_before"] = v["p99_after"] / v["p99_before"]
		}
		return err
	})
}

// drain reads a whole topic that was preloaded with records, and checks every record. Error: ErrViolation.
func (s Sustained) drain(ctx context.Context, t *testbed, topic string, bytes int64) error {
	spec := t.spec(topic, Client{}, 0)
	spec.Readers = readers
	before, _ := machine.DiskRead(t.trial.Dir)
	res, err := t.start(ctx, "drain the backlog", spec).Wait()
	if err != nil {
		return err
	}
	if err := s.checkBacklog(t.env, res, bytes); err != nil {
		return err
	}
	v := t.env.Rep.Values
	v["drain_rate"] = res.Report.BytesPerS / 1e6
	if raw := v[conclusion.ValueDiskRead]; raw > 0 {
		v["drain_of_raw"] = v["drain_rate"] / raw
	}
	if after, ok := machine.DiskRead(t.trial.Dir); ok { // A ratio below 1 means that part of the backlog was cached.
		v["drain_reads"] = float64(after-before) / float64(bytes)
	}
	return nil
}

// checkBacklog returns ErrViolation unless a reader got every record of a backlog of the given size intact.
func (s Sustained) checkBacklog(b *lab.CellEnv, res *lab.LoadResult, bytes int64) error {
	if err := noteRead(b, res); err != nil {
		return err
	}
	got, want := res.Detail.Verification.Read, bytes/int64(s.RecordBytes)
	if got != want {
		return fmt.Errorf("%w: read %d records from the backlog, but %d were acknowledged", process.ErrViolation, got,
			want)
	}
	return nil
}

// LongLived describes a topic with unlimited retention that is written at a fixed rate.
type LongLived struct {
	Topic  string
	Rate   float64 // records/s
	Client Client
}

// MixedRetention saturates a topic that has a retention limit, and writes topics with unlimited retention at the same
// time. The records of all topics therefore share WAL segments. MixedRetention measures the write amplification, and
// the disk use before the load stops.
func (s Sustained) MixedRetention(ctx context.Context, b *lab.CellEnv, others []LongLived) error {
	return s.measure(ctx, b, s.Setup, func(ctx context.Context, t *testbed) error {
		if err := s.measureDisk(ctx, t); err != nil {
			return err
		}
		topics := []string{process.LoadTopic}
		var beside []*lab.Generator
		for _, other := range others {
			if err := t.createTopic(ctx, other.Topic, -1); err != nil {
				return err
			}
			spec := t.spec(other.Topic, other.Client, s.Duration+2*overtime)
			spec.Rate = other.Rate
			g := t.start(ctx, "", spec)
			defer g.Close()
			topics, beside = append(topics, other.Topic), append(beside, g)
		}
		b.Observe(ObservedClient, s.Clients[0].String())
		_, err := s.saturate(ctx, t, s.Clients[0], s.Duration, func() error { return s.measureSpace(ctx, t, topics) })
		if err != nil {
			return err
		}
		for _, g := range beside {
			res, err := g.Finish()
			if err != nil {
				return err
			}
			noteErrors(b, res)
		}
		return s.checkOldest(ctx, t)
	})
}

// measureSpace compares the disk space that one node uses with the size of the records that the topics retain.
func (s Sustained) measureSpace(ctx context.Context, t *testbed, topics []string) error {
	allocated, err := allocatedBytes(t.trial.Dir)
	if err != nil {
		return err
	}
	live, err := t.liveBytes(ctx, topics...)
	if err != nil {
		return err
	}
	v := t.env.Rep.Values
	v["disk_use"], v["live_data"] = float64(allocated)/float64(s.Nodes), float64(live)
	v["use_of_live"] = (v["disk_use"] - float64(s.BudgetBytes)) / v["live_data"]
	return nil
}

// Restart stores the given number of bytes, stops the nodes and starts them with a cold page cache. It measures the
// time until the nodes are ready, and their memory use before the stop and after the start.
func (s Sustained) Restart(ctx context.Context, b *lab.CellEnv, bytes int64) error {
	const topic = "stored"
	v := b.Rep.Values
	return s.measure(ctx, b, s.Setup, func(ctx context.Context, t *testbed) (err error) {
		c := t.cluster
		if err := s.fill(ctx, t, topic, bytes); err != nil {
			return err
		}
		if v["heap_before"], _, err = t.memory(ctx); err != nil {
			return err
		}
		t.say("restart", "")
		if err := c.Each(func(i int) error { _, err := c.End(i, syscall.SIGTERM); return err }); err != nil {
			return err
		}
		if err := evictFromPageCache(t.trial.Dir); err != nil {
			return err
		}
		begun := time.Now()
		if err := startAll(c); err != nil {
			return err
		}
		if err := c.Each(func(i int) error { return c.AwaitReady(ctx, b.Http, i) }); err != nil {
			return err
		}
		v["restart"] = float64(time.Since(begun))
		if v["heap"], v["rss"], err = t.memory(ctx); err != nil {
			return err
		}
		if err := s.measureSpace(ctx, t, []string{topic}); err != nil {
			return err
		}
		if want := bytes - bytes%int64(s.RecordBytes); v["live_data"] != float64(want) {
			return fmt.Errorf("%w: only %.0f of %d bytes remain after the restart",
				process.ErrViolation, v["live_data"], want)
		}
		return nil
	})
}

// memory returns the heap size and the resident memory, in bytes per node. It forces a garbage collection first.
func (t *testbed) memory(ctx context.Context) (heap, resident float64, err error) {
	client := t.cluster.AdminClient(t.env.Http)
	for _, node := range t.cluster.Nodes {
		if _, err := process.FetchPage(ctx, client, node.Admin, "/debug/pprof/heap?gc=1"); err != nil {
			return 0, 0, fmt.Errorf("could not trigger garbage collection on node %d: %w", node.ID, err)
		}
	}
	total, err := t.cluster.Sample(ctx, t.env.Http)
	if err == nil {
		err = total.Seen.Need(metricHeap)
	}
	return total.Seen[metricHeap] / float64(t.Nodes), float64(total.Use.RssBytes) / float64(t.Nodes), err
}
