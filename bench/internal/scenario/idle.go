package scenario

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/internal/proc"
)

const (
	IdleWindow = 20 * time.Second
	// IdleQuiet is how long the cluster must be idle before the measurement begins. The duration exceeds the 30 s after
	// which idle brokers release memory.
	IdleQuiet      = 35 * time.Second
	IdleQuickQuiet = 2 * time.Second // replaces IdleQuiet in a quick run; too short for brokers to free memory
	IdleRecord     = 100             // size in bytes of the single record in each partition
	idleQuietTries = 6               // timeout for becoming idle, in multiples of the required idle time
	idleSamples    = 7               // metric scrapes per required idle time; each scrape allocates memory
	idleFillRate   = 2_000           // records/s at which the partitions are first written
	idleConnect    = 3 * time.Minute // timeout for every partition to have a leader
)

// Broker metrics that show the activity and resource use of an idle cluster.
const (
	MetricAppends  = "dyno_raft_appends_total"
	MetricMessages = "dyno_raft_messages_total"
	metricWire     = "dyno_peer_sent_bytes_total"
	metricHeap     = "go_memstats_heap_inuse_bytes"
	metricRoutines = "go_goroutines"
)

// Idle creates partitions with one record each, waits until the cluster is idle, and measures the brokers' resource
// use.
func Idle(ctx context.Context, b *lab.CellEnv, partitions int, restarted bool, quiet, window time.Duration) error {
	return onCluster(ctx, b, func(ctx context.Context, c *process.Cluster) error {
		if partitions > 0 {
			spec := lab.LoadSpec{Brokers: strings.Split(c.Bootstrap, ","), Partitions: partitions,
				RF: process.DefaultNodes, Acks: "all", SizeBytes: IdleRecord,
				Rate: idleFillRate, Records: int64(partitions), Producers: 1, Spread: 1, Seed: b.Seed, Probe: -1,
				Connect: idleConnect}
			if err := Write(ctx, b, spec); err != nil {
				return err
			}
		}
		if restarted {
			if err := restart(ctx, b, c); err != nil {
				return err
			}
		}
		if ok, err := AwaitQuiet(ctx, b, c, quiet); err != nil || !ok {
			return err
		}
		return WatchIdle(ctx, b, c, window)
	})
}

// restart stops all nodes gracefully and starts them again.
func restart(ctx context.Context, b *lab.CellEnv, c *process.Cluster) error {
	b.Lab.Progress.Say(b.Name, "restart", "")
	if err := c.Each(func(i int) error { _, err := c.End(i, syscall.SIGTERM); return err }); err != nil {
		return err
	}
	if err := startAll(c); err != nil {
		return err
	}
	return c.Each(func(i int) error { return c.AwaitReady(ctx, b.Http, i) })
}

// AwaitQuiet waits until the cluster has been idle for the given duration. The cluster is idle while no node appends an
// entry or sends a Raft message. If the wait times out, AwaitQuiet marks the repetition invalid and returns false. It
// returns an error if the brokers lack the required metrics.
func AwaitQuiet(ctx context.Context, b *lab.CellEnv, c *process.Cluster, quiet time.Duration) (bool, error) {
	b.Lab.Progress.Say(b.Name, "wait until idle", "")
	begun, since := time.Now(), time.Now()
	var last process.Counters
	for time.Since(begun) < idleQuietTries*quiet {
		now, err := c.Sample(ctx, b.Http)
		if err == nil {
			err = now.Seen.Need(MetricAppends, MetricMessages)
		}
		if err != nil {
			return false, err
		}
		if last == nil || now.Seen[MetricAppends] != last[MetricAppends] ||
			now.Seen[MetricMessages] != last[MetricMessages] {
			last, since = now.Seen, now.At
		}
		if now.At.Sub(since) >= quiet {
			b.Rep.Values["quiet_after"] = float64(since.Sub(begun))
			return true, nil
		}
		if err := proc.Sleep(ctx, quiet/idleSamples); err != nil {
			return false, err
		}
	}
	b.Rep.Status = record.Invalid
	b.Rep.Problem = fmt.Sprintf("the Raft groups did not become idle within %v", idleQuietTries*quiet)
	return false, nil
}

// WatchIdle measures the brokers' resource use during one measurement window. It scrapes the metrics only before and
// after the window, so that the scrapes do not count as CPU use.
func WatchIdle(ctx context.Context, b *lab.CellEnv, c *process.Cluster, window time.Duration) error {
	b.Lab.Progress.Say(b.Name, "measure", "")
	before, err := c.Sample(ctx, b.Http)
	if err != nil {
		return err
	}
	from, err := c.Used()
	if err == nil {
		err = proc.Sleep(ctx, window)
	}
	if err != nil {
		return err
	}
	to, err := c.Used()
	if err != nil {
		return err
	}
	after, err := c.Sample(ctx, b.Http)
	if err != nil {
		return err
	}
	seconds, nodes := to.At.Sub(from.At).Seconds(), float64(len(c.Nodes))
	b.Rep.Values["cpu"] = 100 * (to.Use.Cpu - from.Use.Cpu) / seconds
	b.Rep.Values["rss"] = float64(to.Use.RssBytes) / nodes
	for name, metric := range map[string]string{"wire": metricWire, "messages": MetricMessages,
		"syncs": lab.MetricSyncs} {
		from, had := before.Seen[metric]
		if to, has := after.Seen[metric]; had && has {
			b.Rep.Values[name] = (to - from) / after.At.Sub(before.At).Seconds()
		}
	}
	for name, metric := range map[string]string{"heap": metricHeap, "goroutines": metricRoutines} {
		if v, ok := after.Seen[metric]; ok {
			b.Rep.Values[name] = v / nodes
		}
	}
	return nil
}
