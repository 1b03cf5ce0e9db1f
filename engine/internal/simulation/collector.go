package simulation

import (
	"context"
	"runtime"
	"testing/synctest"
	"time"

	"dyno/engine/internal/lifecycle"
	"dyno/internal/sleep"
)

// collectEvery is the number of network deliveries between two garbage collections. Unlike the size of the heap, that
// number is the same in every run of a seed.
const collectEvery = 20_000

// startCollector collects garbage only while all other goroutines are blocked, so that a collection cannot change their
// order. The returned function stops the collector and waits for it.
func startCollector(t *trace) (stop func()) {
	loop := lifecycle.Go(func(ctx context.Context) {
		for ; ctx.Err() == nil; sleep.For(ctx, time.Second) {
			if t.deliveries.Load() >= collectEvery {
				synctest.Wait()
				t.deliveries.Store(0)
				runtime.GC()
			}
		}
	})
	return func() { _ = loop.Close() } // Close never fails
}
