package scenario

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/loadgen"
)

// Everyday describes a load on a topic that keeps every record. Several such loads run one after another on a
// SharedCluster. The producers use Clients[0].
type Everyday struct {
	Sustained
	Rate         float64 // records/s; 0 saturates the cluster
	Consumers    int
	Warmup       time.Duration // unmeasured load before Duration
	BacklogBytes int64
}

// GrownBytesMax is the payload of all replicas at which a saturating Everyday load ends early.
const GrownBytesMax = 38_000_000_000

// Paced writes at e.Rate, and measures the latency and the brokers' CPU, memory and disk writes.
func (e Everyday) Paced(ctx context.Context, c *SharedCluster) error {
	if err := c.fillBacklog(ctx); err != nil { // The backlog takes dyno past its WAL budget.
		return err
	}
	return e.produce(ctx, c, func(spec lab.LoadSpec) (lab.Window, error) {
		spec.Rate = e.Rate
		spec.Warmup = e.Warmup
		spec.Shape.Consumers = e.Consumers
		g := c.start(ctx, "fixed rate", spec)
		res, err := g.Wait()
		if err != nil {
			return nil, err
		}
		noteErrors(c.env, res)
		v := c.env.Rep.Values
		v["offered"] = e.Rate
		if q := res.Report.Response; q != nil {
			v["response_p50"], v["response_p99"] = float64(q.P50), float64(q.P99)
		}
		if q := res.Report.E2E; q != nil {
			v["e2e_p99"] = float64(q.P99)
		}
		if by := res.Report.Saturated; by == loadgen.BottleneckGenerator {
			c.env.NoteLag(res.Detail.Why)
		} else if by != loadgen.BottleneckNone {
			c.env.Lab.Caution(fmt.Sprintf("%s: the %s fell behind the schedule: %s", c.env.Name, by, res.Detail.Why))
		}
		return g.Samples().Since(e.Warmup), nil
	})
}

// Saturated writes at full speed, and measures the throughput and the brokers' CPU, memory and disk writes.
func (e Everyday) Saturated(ctx context.Context, c *SharedCluster) error {
	if e.Kafka || e.Keyed { // Only large batches can reach the disk's rate.
		return e.saturateGrowing(ctx, c)
	}
	if err := e.measureDisk(ctx, c.testbed); err != nil {
		return err
	}
	v := c.env.Rep.Values
	if v[conclusion.ValueDiskWrite] == 0 { // The file system has no direct I/O.
		return e.saturateGrowing(ctx, c)
	}
	// The rate of a shared disk drifts, so the load is compared with the mean of the rates before and after it.
	before, err := e.growthRate(ctx, c)
	if err != nil {
		return err
	}
	if err := e.saturateGrowing(ctx, c); err != nil {
		return err
	}
	after, err := e.growthRate(ctx, c)
	if err != nil {
		return err
	}
	v["disk_growth_rate"], v["disk_growth_rate_after"] = (before+after)/2, after
	v["payload_of_growth"] = v["bandwidth"] * float64(e.Nodes) / v["disk_growth_rate"]
	return nil
}

// growthRate measures the disk's rate on new space with one writer for each node.
func (e Everyday) growthRate(ctx context.Context, c *SharedCluster) (float64, error) {
	rate, err := machine.GrowthRate(ctx, filepath.Dir(c.trial.Dir), e.Nodes, e.RawBytes/int64(e.Nodes))
	return rate, errors.Join(err, machine.SyncFS(c.trial.Dir))
}

func (e Everyday) saturateGrowing(ctx context.Context, c *SharedCluster) error {
	return e.produce(ctx, c, func(spec lab.LoadSpec) (lab.Window, error) {
		spec.Window += e.Warmup + overtime
		g := c.start(ctx, "saturate", spec)
		defer g.Close()
		warm, err := g.Until(e.warmedUp)
		if err != nil {
			return nil, err
		}
		from := warm.Last().Elapsed
		all, err := g.Until(func(w lab.Window) bool { return e.measuredEnough(w, from) })
		if err != nil {
			return nil, err
		}
		res, err := g.Finish()
		if err != nil {
			return nil, err
		}
		noteErrors(c.env, res)
		return c.steadyPart(all, from), nil
	})
}

// measuredEnough reports whether a saturating load can end, if its warm-up has ended at the given time.
func (e Everyday) measuredEnough(w lab.Window, from time.Duration) bool {
	return w.Last().Elapsed >= from+e.Duration || e.payload(w)*int64(e.Nodes) >= GrownBytesMax
}

// steadyPart stores the throughput series of a saturating load, and returns its steady samples after the given time.
func (c *SharedCluster) steadyPart(all lab.Window, from time.Duration) lab.Window {
	steady, level := all.Since(from).Steady(c.env.Rep.Values)
	c.env.Rep.Series = map[string][]float64{"throughput": all.FromStart().Rates()}
	c.env.Observe(ObservedSteady, fmt.Sprintf("measured from %.0f s to %.0f s, %s",
		steady[0].Elapsed.Seconds(), steady.Last().Elapsed.Seconds(), level))
	return steady
}

// payload returns the bytes that were acknowledged from the start of a load until its last sample.
func (e Everyday) payload(w lab.Window) int64 { return w.Last().Acked * int64(e.RecordBytes) }

// warmedUp reports whether the warm-up of a saturating load is over. The load must have filled dyno's WAL, because
// segments with the records of a deleted topic are reclaimed at no cost. A warm-up ends early if it has used a quarter
// of the disk space.
func (e Everyday) warmedUp(w lab.Window) bool {
	filledWAL := e.Kafka || e.payload(w) >= e.BudgetBytes
	usedQuarterOfDisk := e.payload(w)*int64(e.Nodes) >= GrownBytesMax/4
	return w.Last().Elapsed >= e.Warmup && filledWAL || usedQuarterOfDisk
}

// produce creates a topic, calls the load callback, and stores the values of the samples that the callback returns.
func (e Everyday) produce(ctx context.Context, c *SharedCluster, load func(lab.LoadSpec) (lab.Window, error)) error {
	c.env.Observe(ObservedClient, e.Clients[0].String())
	if err := c.newTopic(ctx, e.Setup); err != nil {
		return err
	}
	before, err := c.counters(ctx)
	if err != nil {
		return err
	}
	w, err := load(c.spec(c.topic, e.Clients[0], e.Duration))
	if err != nil {
		return err
	}
	after, err := c.counters(ctx)
	if err != nil {
		return err
	}
	return e.addValues(c.env.Rep.Values, w, lab.Window{before, after})
}

// overloadCounts lists the broker counters whose increases add up to each value.
var overloadCounts = map[string][]string{
	"elections":        {"dyno_raft_elected_total"},
	"dropped_messages": {"dyno_raft_lost_messages_total", "dyno_peer_dropped_messages_total"},
	"worker_reads":     {"dyno_raft_worker_disk_reads_total"},
	"rejected_appends": {"dyno_raft_rejected_appends_total"},
}

// addValues adds the values of the measured samples w. The window whole spans the load from before its warm-up until
// after the writeback.
func (e Everyday) addValues(v map[string]float64, w, whole lab.Window) error {
	if len(w) < 2 || w.Records() == 0 {
		return fmt.Errorf("%w: no record was acknowledged after the warm-up", process.ErrInvalid)
	}
	first, last := w[0].Brokers, w.Last().Brokers
	v["throughput"], v["bandwidth"] = w.Rate(), w.Rate()*float64(e.RecordBytes)/1e6
	w.AddCPU(v)
	v["broker_cores"] = (last.Use.Cpu - first.Use.Cpu) / last.At.Sub(first.At).Seconds()
	v["broker_rss"] = float64(last.Use.RssBytes)
	v["cpu_busy"] = machine.BusyShare(w[0].Machine, w.Last().Machine)
	if raw := v[conclusion.ValueDiskWrite]; raw > 0 {
		v["payload_of_raw"] = v["bandwidth"] * float64(e.Nodes) / raw
	}
	if e.Kafka { // Kafka's records can stay in the page cache for longer than the load runs.
		w = whole
	}
	if written, read, ok := w.Traffic(e.RecordBytes * e.Nodes); ok {
		v[conclusion.ValueDiskTraffic], v["write_amplification"] = written+read, written
	}
	before, after := whole[0].Brokers.Seen, whole.Last().Brokers.Seen
	for name, metrics := range overloadCounts {
		if after.Need(metrics...) != nil {
			continue
		}
		for _, metric := range metrics {
			v[name] += after[metric] - before[metric]
		}
	}
	return nil
}
