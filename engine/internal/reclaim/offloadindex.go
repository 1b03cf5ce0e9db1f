package reclaim

import (
	"math"
	"sync/atomic"

	"dyno/internal/mutant"
	"dyno/wal"
)

const (
	// entryCost is the memory of one entry in the WAL's index and in its partition's hot index: 8 and 16 bytes, and the
	// spare capacity of their slices. perRunCost is the memory of one stream's list of entries in one segment.
	entryCost, perRunCost = 40, 80

	// These are fractions of the budget. A pass starts early and offloads nearly everything, because it costs one
	// checkpoint for each partition, however few entries it moves.
	offloadFrom  = 4.0 / 8
	offloadTo    = 1.0 / 8
	sealFrom     = 2.0 / 8 // the newest segment is sealed early if it has that much
	throttleFrom = 5.0 / 8

	// throttleSeconds sets how hard producers are throttled. In the middle between throttleFrom and the budget, they
	// may add entries at the rate that would cover this whole distance in throttleSeconds.
	throttleSeconds = 2
)

func runCost(run wal.Run) int64 { return int64(run.Last-run.First+1)*entryCost + perRunCost }

// IndexBudget limits the memory that grows with the number of entries in the WAL, which the WAL's size limits only if
// the entries are large. From half of the budget, the Offloader empties the WAL. If it falls behind, the rate of new
// entries falls, and reaches zero at the budget. If it cannot work at all, waiting would not help, and would block the
// deletions that can help. New entries are then accepted up to the budget, and refused beyond it.
//
// An IndexBudget is safe for concurrent use. A nil IndexBudget has no limit.
type IndexBudget struct {
	log      *wal.Log
	bytesMax func() int64
	wake     chan struct{} // capacity 1; tells the Loop that offloading is due
	pinned   atomic.Int64  // the cost of the entries that cannot be offloaded; see Offloader.pinned
	stalled  atomic.Bool   // the Offloader is not running, or its last pass has freed nothing
}

// NewIndexBudget returns the budget for the entries of a WAL. The result of bytesMax may change at any time.
func NewIndexBudget(log *wal.Log, bytesMax func() int64) *IndexBudget {
	b := &IndexBudget{log: log, bytesMax: bytesMax, wake: make(chan struct{}, 1)}
	b.stalled.Store(true)
	return b
}

func (b *IndexBudget) cost() int64 {
	entries, runs := b.log.Live()
	return entries*entryCost + runs*perRunCost
}

// above returns by how much the entries that can be offloaded exceed a fraction of the budget.
func (b *IndexBudget) above(fraction float64) int64 {
	if b == nil || mutant.NoIndexBudget.On() {
		return math.MinInt64
	}
	return b.cost() - b.pinned.Load() - int64(fraction*float64(b.bytesMax()))
}

// due reports whether the entries must be offloaded.
func (b *IndexBudget) due() bool { return b.above(offloadFrom) > 0 }

// used returns the used fraction of the budget. Pinned entries are exempt, up to the size of the budget.
func (b *IndexBudget) used() float64 {
	if b == nil || mutant.NoIndexThrottle.On() {
		return 0
	}
	most := b.bytesMax()
	return float64(b.cost()-min(b.pinned.Load(), most)) / float64(most)
}

func (b *IndexBudget) throttles() bool { return b.used() > throttleFrom }

// EntryRate implements multiraft.Config.EntryRate. It also wakes the Loop when offloading is due.
func (b *IndexBudget) EntryRate() float64 {
	if b.due() {
		select {
		case b.wake <- struct{}{}:
		default:
		}
	}
	used := b.used()
	if used <= throttleFrom || b.stalled.Load() {
		return math.Inf(1)
	}
	middleRate := (1 - throttleFrom) * float64(b.bytesMax()) / entryCost / throttleSeconds
	return middleRate * max(0, 1-used) / (used - throttleFrom)
}

// Refuses implements multiraft.Config.RefusesEntries.
func (b *IndexBudget) Refuses() bool { return b != nil && b.stalled.Load() && b.used() >= 1 }

// noteProgress records whether the Offloader has just freed memory. Without progress, the Offloader counts as stalled
// only while producers would have to wait for it.
func (b *IndexBudget) noteProgress(progress bool) {
	if b != nil {
		b.stalled.Store(!progress && b.throttles())
	}
}

func (b *IndexBudget) noteRunning(running bool) {
	if b != nil {
		b.stalled.Store(!running)
	}
}

func (b *IndexBudget) setPinned(cost int64) {
	if b != nil {
		b.pinned.Store(min(cost, b.cost()))
	}
}

// dueSignal returns a channel that signals when offloading becomes due. It returns nil if offloading is already due,
// so that a round that cannot offload enough is not repeated without a pause.
func (b *IndexBudget) dueSignal() <-chan struct{} {
	if b == nil || b.stalled.Load() || b.due() {
		return nil
	}
	return b.wake
}

// sealIfCrowded seals the newest segment if offloading is due, and that segment alone takes much of the budget.
func (o *Offloader) sealIfCrowded() error {
	index, log := o.cfg.Index, o.cfg.WAL
	if !index.due() || log.Full() {
		return nil
	}
	if _, sealed := log.Oldest(); sealed && o.failed { // another segment would not help
		return nil
	}
	newest := index.cost()
	for seg, ok := log.Next(0); ok; seg, ok = log.Next(seg.Seq) {
		newest -= segmentCost(&seg)
	}
	if float64(newest) < sealFrom*float64(index.bytesMax()) {
		return nil
	}
	_, err := log.Seal()
	return err
}

func segmentCost(seg *wal.SegmentInfo) (cost int64) {
	for _, run := range seg.Runs {
		cost += runCost(run)
	}
	return cost
}
