package reclaim

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/store"
)

// limitEntries gives the offloader a budget for the given number of entries.
func (f *fixture) limitEntries(entries int64) *IndexBudget {
	f.offloader.cfg.Index = NewIndexBudget(f.Storage.WAL, func() int64 { return entries * entryCost })
	return f.offloader.cfg.Index
}

// withDamagedReplica returns a node whose partition 0 is damaged, so that its entries cannot leave the WAL. Partition 1
// is open. The arguments are the numbers of batches of the two partitions, which are spread over all segments.
func withDamagedReplica(t *testing.T, damaged, healthy int) *fixture {
	before := newFixture(t, replaySegment)
	first, second := before.Host(hostingtest.Spec(0)), before.Host(hostingtest.Spec(1))
	const turns = 10
	for range turns {
		before.Fill(first, damaged/turns, smallBatch)
		before.Fill(second, healthy/turns, smallBatch)
	}
	must(t, before.Stop())
	f := startFixture(t, before.mem, replaySegment)
	f.MarkDamaged(hostingtest.Spec(0), store.ErrCorrupt, nil)
	f.Host(hostingtest.Spec(1))
	return f
}

// Producers wait for a Loop from its start, also before its first pass. Without a Loop, they are refused.
func TestProducersWaitOnlyForARunningLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, replaySegment)
		f.fillTurns(200, smallBatch)
		index := f.limitEntries(100)
		loop := StartLoop(f.offloader, LoopConfig{Node: testNode{}, Every: time.Hour, Logger: f.Storage.Logger})
		synctest.Wait()
		if index.Refuses() || index.EntryRate() != 0 {
			t.Errorf("before the first pass, the rate is %v, and entries are refused: %t", index.EntryRate(),
				index.Refuses())
		}
		must(t, loop.Close())
		if !index.Refuses() || !math.IsInf(index.EntryRate(), 1) {
			t.Errorf("after the loop has ended, producers still wait, at the rate %v", index.EntryRate())
		}
	})
}

// A pass that frees entries lets the producers wait, although it also rewrites the entries of a damaged replica.
func TestDamagedReplicaDoesNotRefuseOtherProducers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := withDamagedReplica(t, 20, 1000)
		index := f.limitEntries(200)
		index.noteRunning(true)
		var passes, refusals int // of the passes after which the entries still exceed the budget
		// The offloader calls this function before each pass, and then takes only one segment.
		f.offloader.cfg.LowOnSpace = func() bool {
			if f.offloader.Stats().Segments > 0 && index.used() >= 1 {
				passes++
			}
			if index.Refuses() {
				refusals++
			}
			return true
		}
		must(t, f.offloader.Round(t.Context()))
		if passes < 2 || refusals > 0 || index.due() {
			t.Errorf("%d of %d passes led to a refusal, and %.2f of the budget is used", refusals, passes, index.used())
		}
	})
}

// Passes that only rewrite entries free no memory, so waiting producers would wait for ever.
func TestRewrittenEntriesAreNoProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := withDamagedReplica(t, 1000, 0)
		index := f.limitEntries(200)
		index.noteRunning(true)
		err := f.offloader.Round(t.Context())
		if err == nil || f.offloader.Stats().Segments == 0 || !index.Refuses() {
			t.Errorf("after %+v, the rate is %v, and entries are refused: %t; %v", f.offloader.Stats(),
				index.EntryRate(), index.Refuses(), err)
		}
	})
}
