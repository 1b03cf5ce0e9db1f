package simulation

import (
	"context"
	"fmt"
	"time"

	"dyno/internal/sleep"
)

// checkOwners compares the owners that resting nodes report with the real files and the real heap. It cuts the power
// of all nodes, whose heap is the memory that the process then frees.
func (r *ageRun) checkOwners(ctx context.Context) {
	var owned int64
	var owners []string
	running := r.awaitSteadyHeap(ctx)
	for _, n := range r.c.founders {
		usage, used := n.running().Status().Usage, n.usedBytes()
		owned += usage.Heap.Sum() - usage.Heap.Of("compaction_cache").Bytes // that cache belongs to the process
		owners = append(owners, fmt.Sprint(usage.Heap))
		r.checkSum(diskOwned, usage.Disk.Sum(), used, 2, fmt.Sprintf("node %d reports %v", n.id, usage.Disk))
	}
	for _, n := range r.c.founders {
		n.cutPower()
	}
	r.c.tasks.Wait()
	sleep.For(ctx, time.Minute) // gossip does not wait for its sleeping goroutines
	_, stopped := r.census.live()
	heap := running.minus(stopped)
	r.checkSum(heapOwned, owned, heap.sum(), 15, fmt.Sprintf("the nodes report %q%s", owners, heap.grownSince(nil)))
}

// awaitSteadyHeap returns the live heap once two samples agree within 2 %. A periodic task has a buffer only while
// it runs, and reports no owner for that buffer.
func (r *ageRun) awaitSteadyHeap(ctx context.Context) sites {
	_, earlier := r.census.live()
	for {
		sleep.For(ctx, 1300*time.Millisecond) // no task has this period
		_, heap := r.census.live()
		if change := heap.sum() - earlier.sum(); max(change, -change)*50 < heap.sum() || ctx.Err() != nil {
			return heap
		}
		earlier = heap
	}
}

func (r *ageRun) checkSum(p property, owned, actual, percent int64, details string) {
	var err error
	if max(owned-actual, actual-owned)*100 > actual*percent {
		err = fmt.Errorf("the owners have %d bytes, want %d within %d %%; %s", owned, actual, percent, details)
	}
	r.t.fail(r.t.check(p, err))
}
