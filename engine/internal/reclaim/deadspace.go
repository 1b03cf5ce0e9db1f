package reclaim

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"dyno/internal/iosched"
)

// Punching the holes of shared segments can take seconds, during which the WAL would outgrow its budget. An Offloader
// that runs in a Loop therefore frees the space of deleted records on a second goroutine. If the disk is nearly full,
// offloading needs that space first, and the Offloader does the work itself.
//
// If freeing space takes long while the dead space nears its bound, the Offloader reports that pressure to the
// scheduler, which gives the work more of the disk and slows the producers. Dead space that cannot be freed never slows
// them. A merge that falls behind gets more of the disk too.

// collectDelayMax is how long the second goroutine may run before the pressure counts. Punching holes is usually done
// by then.
const collectDelayMax = time.Second

// collect frees the space of deleted records in shared segments, or starts to. A later call returns an error of the
// second goroutine.
func (o *Offloader) collect(ctx context.Context) error {
	shared := o.cfg.Shared
	if shared == nil {
		return nil
	}
	occupied := shared.Stats().Segments > 0 || o.cfg.WAL.Reusable() > 0
	urgent := occupied && o.lowOnSpace()
	if running := o.collected != nil && len(o.collected) == 0; running && !urgent {
		if time.Since(o.collectedAt) >= collectDelayMax {
			o.cfg.Scheduler.SetDeadSpace(shared.Pressure())
			o.lag.set(&o.lag.merge, shared.Stats().MergeLag, o.cfg.Scheduler)
		}
		return nil
	}
	earlier := o.awaitCollect()
	thorough := urgent || occupied && time.Since(o.thoroughAt) >= thoroughEvery
	if thorough {
		o.thoroughAt = time.Now()
	}
	if o.inLoop && occupied && !urgent {
		aside, stop := context.WithCancel(ctx)
		result := make(chan error, 1)
		o.collected = result
		o.stopCollect = stop
		o.collectedAt = time.Now()
		go func() { result <- o.collectUntil(thorough, nil, func() bool { return aside.Err() != nil }) }()
		return earlier
	}
	if urgent {
		o.cfg.Scheduler.SetDeadSpace(shared.Pressure())
		defer o.cfg.Scheduler.SetDeadSpace(0)
	}
	return errors.Join(earlier, o.collectUntil(thorough, o.cfg.Reserve, func() bool {
		overBudget := o.cfg.BudgetBytes > 0 && o.cfg.WAL.Size()-o.pinned > o.cfg.BudgetBytes
		if ctx.Err() != nil {
			return true
		}
		return (overBudget || o.cfg.Index.throttles()) && !o.cfg.WAL.Full()
	}))
}

// awaitCollect stops the second goroutine, if there is one, and waits for its result.
func (o *Offloader) awaitCollect() (err error) {
	if o.collected != nil {
		o.stopCollect()
		err, o.collected = <-o.collected, nil
		o.cfg.Scheduler.SetDeadSpace(0)
		o.lag.set(&o.lag.merge, 0, o.cfg.Scheduler)
	}
	return err
}

// reclaimLag holds how far merging and erasing are behind. They share one class of the scheduler.
type reclaimLag struct {
	mu           sync.Mutex
	merge, erase float64
}

// set changes one of the fields, and tells the scheduler the higher value.
func (l *reclaimLag) set(field *float64, lag float64, disk *iosched.Scheduler) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if *field != lag {
		*field = lag
		disk.SetBehind(iosched.Reclaim, max(l.merge, l.erase))
	}
}

// collectUntil frees space until no work remains or stop returns true. It does not wrap errors, so that callers do not
// mistake a corrupt shared segment for a corrupt WAL.
func (o *Offloader) collectUntil(thorough bool, reserve *Reserve, stop func() bool) error {
	for ; ; thorough = false {
		more := false
		err := reserve.use(func() (err error) { // packing a segment needs room before it frees any
			more, err = o.cfg.Shared.Collect(thorough)
			return err
		})
		if err != nil {
			return fmt.Errorf("cannot free space in shared segments: %v", err)
		}
		if !more || stop() {
			return nil
		}
	}
}

// The WAL's spare segments, its prepared segment and the reserve take about overheadSegments segments beside its
// budget. The WAL may release lateSegments more while slowed producers wait for one step of a merge. Any node may have
// deadSegmentsMin segments of dead space, because space is freed one segment at a time.
const overheadSegments, lateSegments, deadSegmentsMin = 3, 2, 4

// DeadBytesMax returns the dead space in shared segments at which the node uses the WAL's budget plus twice the
// retained bytes. The batches in the WAL are part of its size, so they would allow twice their size. A quarter of that
// is left out for batches that retention has deleted, but that the logs still count. DeadBytesMax is safe for
// concurrent use.
func (o *Offloader) DeadBytesMax() int64 {
	overBudget := max(o.cfg.WAL.Size()-o.cfg.BudgetBytes, 0)
	allowed := -(overheadSegments+lateSegments)*o.cfg.SegmentBytes - overBudget
	var shared int64
	for _, r := range o.cfg.Replicas.List() {
		files := r.Files.Usage()
		shared += files.SharedBytes
		allowed += r.HotBytes()*3/2 + files.SharedBytes + files.DataBytes - files.IndexBytes - files.RimBytes
	}
	return max(allowed, shared, deadSegmentsMin*o.cfg.SegmentBytes)
}
