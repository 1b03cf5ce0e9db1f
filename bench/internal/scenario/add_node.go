package scenario

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"dyno/bench/internal/process"
	"dyno/bench/stats"
	"dyno/internal/proc"
)

const (
	evenEvery = 250 * time.Millisecond // interval between checks of the replica placement
	// A rebalance fails if it takes longer than evenTimeout plus evenFactor times its planned duration.
	evenTimeout = time.Minute
	evenFactor  = 5
)

// Grows returns an Events function that adds one node to the cluster. The optional arguments are passed to `dyno
// serve`. The function first measures a baseline p99, for the duration given by quiet. It then records the p99 during
// the rebalance, and the rebalance time relative to the minimum that the rate limit allows.
func Grows(quiet time.Duration, more ...string) Events {
	return func(ctx context.Context, o *Outage) error {
		o.phase.Store("wait for WAL reclaim") // The WALs still hold the preloaded records.
		// Evict the preloaded records from the page cache, because a real rebalance usually copies uncached data. Evict
		// them long before the baseline p99 is measured, because a virtual machine can stall while it returns gigabytes
		// of free memory to its host.
		if err := evictFromPageCache(o.B.Dir); err != nil {
			return err
		}
		if err := proc.Sleep(ctx, 2*quiet); err != nil {
			return err
		}
		o.phase.Store("quiet")
		from := proc.Monotonic()
		if err := proc.Sleep(ctx, quiet); err != nil {
			return err
		}
		before, err := o.p99(ctx, from, proc.Monotonic())
		if err != nil {
			return err
		}
		plan, err := o.C.PlanForOneMore(ctx, o.B.Http)
		if err != nil {
			return err
		}
		o.phase.Store(fmt.Sprintf("a node joins and gets %d MB", plan.Bytes/1e6))
		dir := filepath.Join(o.B.Dir, "added")
		if err := o.B.Lab.Disks.Mount(dir, len(o.C.Nodes)+1); err != nil {
			return err
		}
		from = proc.Monotonic()
		if err := o.C.Add(ctx, o.B.Http, filepath.Join(dir, "data"), more...); err != nil {
			return err
		}
		least := plan.Seconds * float64(time.Second)
		if err := o.awaitEven(ctx, evenTimeout+time.Duration(evenFactor*least)); err != nil {
			return err
		}
		to := proc.Monotonic()
		during, err := o.p99(ctx, from, to)
		if err != nil {
			return err
		}
		o.Found["moved"] = float64(plan.Bytes)
		o.Found["even"] = float64(to - from)
		o.Found["even_of_limit"] = float64(to-from) / least
		o.Found["quiet_p99"] = before
		o.Found["moving_p99"] = during
		o.Found["p99_of_quiet"] = during / before
		return nil
	}
}

// p99 returns the p99 latency of the records sent in [from, to). It waits until all of them are acknowledged.
func (o *Outage) p99(ctx context.Context, from, to int64) (float64, error) {
	if _, err := o.Away(ctx, o.partitions(), to); err != nil {
		return 0, err
	}
	waits := o.Line.Waits(from, to)
	if len(waits) == 0 {
		return 0, fmt.Errorf("cannot measure p99: the load generator sent no record in %v", time.Duration(to-from))
	}
	return stats.Quantile(waits, 0.99), nil
}

// awaitEven waits until the replicas are spread evenly over all nodes, no replica is moving, and every partition is led
// by its preferred leader.
func (o *Outage) awaitEven(ctx context.Context, timeout time.Duration) error {
	for begun := time.Now(); time.Since(begun) < timeout; {
		l, err := o.C.Layout(ctx, o.B.Http, 0)
		if err != nil || l.Even(len(o.C.Nodes)) && l.Preferred() {
			return err
		}
		if err := proc.Sleep(ctx, evenEvery); err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: the cluster is still unbalanced after %v", process.ErrViolation, timeout)
}
