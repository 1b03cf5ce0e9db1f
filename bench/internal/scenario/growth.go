package scenario

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"dyno/bench/internal/process"
	"dyno/bench/stats"
)

const (
	evenEvery = 250 * time.Millisecond // between two looks at where the replicas are
	// A cluster that is not even after evenPatience and evenFactor times what its plan said never will be.
	evenPatience = time.Minute
	evenFactor   = 5
)

// Grows has one more node join, with more arguments of dyno serve, after the load was measured for a quiet
// time. It notes how long the cluster takes to become even, against what its limit on bytes allows, and the
// load's p99 before and meanwhile.
func Grows(quiet time.Duration, more ...string) Events {
	return func(ctx context.Context, o *Outage) error {
		o.doing.Store("let the logs be emptied") // of what filled the cluster
		// Checking the fill has read it into the page cache. Replicas that move are usually cold, and a virtual machine
		// may stall while it gives gigabytes of free memory back to its host, which must end before the quiet time.
		if err := evictFromPageCache(o.B.Dir); err != nil {
			return err
		}
		if err := pause(ctx, 2*quiet); err != nil {
			return err
		}
		o.doing.Store("quiet")
		from := process.Monotonic()
		if err := pause(ctx, quiet); err != nil {
			return err
		}
		before, err := o.p99(ctx, from, process.Monotonic())
		if err != nil {
			return err
		}
		plan, err := o.C.PlanForOneMore(ctx, o.B.Http)
		if err != nil {
			return err
		}
		o.doing.Store(fmt.Sprintf("a node joins and gets %d MB", plan.Bytes/1e6))
		from = process.Monotonic()
		if err := o.C.Add(ctx, o.B.Http, filepath.Join(o.B.Dir, "added"), more...); err != nil {
			return err
		}
		least := plan.Seconds * float64(time.Second)
		if err := o.awaitEven(ctx, evenPatience+time.Duration(evenFactor*least)); err != nil {
			return err
		}
		to := process.Monotonic()
		during, err := o.p99(ctx, from, to)
		if err != nil {
			return err
		}
		o.Found["moved"], o.Found["even"], o.Found["even_of_limit"] = float64(plan.Bytes), float64(to-from), float64(to-from)/least
		o.Found["quiet_p99"], o.Found["moving_p99"], o.Found["p99_of_quiet"] = before, during, during/before
		return nil
	}
}

// p99 is that of the records that the client got between two moments, once all of them are answered.
func (o *Outage) p99(ctx context.Context, from, to int64) (float64, error) {
	if _, err := o.Away(ctx, o.partitions(), to); err != nil {
		return 0, err
	}
	waits := o.Line.Waits(from, to)
	if len(waits) == 0 {
		return 0, errors.New("the load generator sent nothing meanwhile")
	}
	return stats.Quantile(waits, 0.99), nil
}

// awaitEven returns when the newest node has its part, nothing moves, and the preferred nodes lead.
func (o *Outage) awaitEven(ctx context.Context, patience time.Duration) error {
	for begun := time.Now(); time.Since(begun) < patience; {
		l, err := o.C.Layout(ctx, o.B.Http, 0)
		if err != nil || l.Even(len(o.C.Nodes)) && l.Preferred() {
			return err
		}
		if err := pause(ctx, evenEvery); err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: the cluster is not even after %v", process.ErrViolation, patience)
}
