package store

import (
	"cmp"
	"context"
	"errors"
	"math"
	"path"
	"slices"

	"dyno/engine/ids"
	"dyno/internal/iosched"
	"dyno/wal"
)

// Scrubbing holds the arguments of Shared.Scrub.
type Scrubbing struct {
	// Done is the segment up to which an interrupted call has verified all segments, or 0.
	Done uint64
	// Progress receives the size of each read, and the new value for Done. It may sleep to limit the rate.
	Progress func(bytes int64, done uint64)
	// Suspect receives each batch that could not be verified. Log.Verify tells whether the batch is damaged.
	Suspect func(*Log, ids.LogIndex)
	// Mended receives each sorted segment whose table was damaged in one copy, and has been rewritten.
	Mended func(seq uint64)
}

// scrubBytes is the most that Scrub reads at a time, unless one batch is larger.
const scrubBytes = 1 << 20

// storedBatch is a batch in a shared segment.
type storedBatch struct {
	item
	log *Log
}

// Scrub verifies the shared segments in which Log.Verify would need one disk operation for each small batch. It reads
// them in the order of their files, and returns them for Log.Scrub. It also checks the tables of sorted segments. It
// uses the disk's idle time, and is safe for concurrent use.
func (s *Shared) Scrub(ctx context.Context, o Scrubbing) (verified map[uint64]bool) {
	var unpacked []uint64
	for _, seg := range s.log.Shared() {
		if seg.Packed && ctx.Err() == nil {
			if mended, _ := s.log.View(iosched.Scrub, 0).MendTable(seg.Seq); mended { // Log.Scrub reports any error
				o.Mended(seg.Seq)
			}
		} else if !seg.InLog {
			unpacked = append(unpacked, seg.Seq)
		}
	}
	refs := s.currentReferences()
	gapAt := uint64(math.MaxUint64) // the first segment that is left to Log.Scrub; o.Done must not pass it
	if i := slices.IndexFunc(unpacked, refs.isHeld); i >= 0 {
		gapAt = unpacked[i]
	}
	unpacked = slices.DeleteFunc(unpacked, refs.isHeld)
	orders, _ := refs.examine(iosched.Scrub, unpacked) // Log.Scrub reports a damaged index
	verified = map[uint64]bool{}
	for len(unpacked) > 0 && ctx.Err() == nil {
		wanted, order, batches := map[uint64]bool{}, []uint64(nil), int64(0)
		for ; len(unpacked) > 0 && batches < batchesMax/4; unpacked = unpacked[1:] {
			switch seq := unpacked[0]; {
			case !orders[seq].scattered(cachedBatchBytes):
			case seq <= o.Done:
				verified[seq] = true
			default:
				wanted[seq], order, batches = true, append(order, seq), batches+orders[seq].batches
			}
		}
		stored := map[uint64][]storedBatch{}
		_ = refs.walk(iosched.Scrub, wanted, func(l *Log, it *item) {
			stored[it.segment] = append(stored[it.segment], storedBatch{*it, l})
		})
		for _, seq := range order {
			bytes, err := s.scrubSegment(ctx, &o, seq, stored[seq])
			if verified[seq] = err == nil && bytes == refs.live[seq]; !verified[seq] {
				gapAt = min(gapAt, seq)
			} else if seq < gapAt {
				o.Done = seq
				o.Progress(0, seq)
			}
		}
	}
	return verified
}

// scrubSegment returns the size of the batches that it has checked. After an error, Log.Scrub must check the segment.
func (s *Shared) scrubSegment(ctx context.Context, o *Scrubbing, seq uint64, batches []storedBatch) (int64, error) {
	slices.SortFunc(batches, func(a, b storedBatch) int { return cmp.Compare(a.pos, b.pos) })
	var total int64
	for len(batches) > 0 {
		var extents []wal.Extent
		var bytes int64
		for i := 0; i < len(batches) && (i == 0 || batches[i].pos+batches[i].bytes-batches[0].pos <= scrubBytes); i++ {
			extents = append(extents, wal.Extent{Pos: batches[i].pos, Bytes: batches[i].bytes})
			bytes += batches[i].bytes
		}
		pieces, err := s.log.View(iosched.Scrub, 0).ReadShared(seq, extents)
		if err == nil && path.Ext(pieces[0].File) != ".shared" {
			err = errors.New("the segment was sorted meanwhile")
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return total, err
		}
		for i, p := range pieces {
			if b := &batches[i]; b.check(p.Data) != "" {
				o.Suspect(b.log, b.index)
			}
		}
		batches, total = batches[len(pieces):], total+bytes
		o.Progress(bytes, o.Done)
	}
	return total, nil
}
