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

// scrubBatchesMax limits the batches whose descriptions Scrub holds in memory, at about 100 bytes each. Scrub reads the
// indexes several times for a segment with more batches.
const scrubBatchesMax = 48 << 10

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
	refs := s.references(unpacked)
	isHeld := func(seq uint64) bool { return refs.held[seq] }
	gapAt := uint64(math.MaxUint64) // the first segment that is left to Log.Scrub; o.Done must not pass it
	if i := slices.IndexFunc(unpacked, isHeld); i >= 0 {
		gapAt = unpacked[i]
	}
	unpacked = slices.DeleteFunc(unpacked, isHeld)
	orders, _ := refs.examine(iosched.Scrub, unpacked) // Log.Scrub reports a damaged index
	verified = map[uint64]bool{}
	for len(unpacked) > 0 && ctx.Err() == nil {
		var wanted []uint64
		var batches int64
		for ; len(unpacked) > 0 && batches < scrubBatchesMax/2; unpacked = unpacked[1:] {
			switch seq := unpacked[0]; {
			case !orders[seq].scattered(cachedBatchBytes):
			case seq <= o.Done:
				verified[seq] = true
			default:
				wanted, batches = append(wanted, seq), batches+orders[seq].batches
			}
		}
		checked, failed := s.scrubSegments(ctx, &o, refs, wanted)
		for _, seq := range wanted {
			if verified[seq] = !failed[seq] && checked[seq] == refs.live[seq]; !verified[seq] {
				gapAt = min(gapAt, seq)
			} else if seq < gapAt {
				o.Done = seq
				o.Progress(0, seq)
			}
		}
	}
	return verified
}

// scrubSegments checks the batches of some segments, in the order of the segments and the positions. It returns the
// size of the checked batches of each segment, and the segments that Log.Scrub must check.
func (s *Shared) scrubSegments(ctx context.Context, o *Scrubbing, refs *references, segments []uint64) (
	checked map[uint64]int64, failed map[uint64]bool,
) {
	checked, failed = map[uint64]int64{}, map[uint64]bool{}
	var after storedBatch
	for more := true; more && ctx.Err() == nil; {
		var batches []storedBatch
		batches, more = refs.firstBatches(segments, &after)
		for len(batches) > 0 {
			seq, n := batches[0].segment, 1
			for n < len(batches) && batches[n].segment == seq {
				n++
			}
			bytes, err := s.scrubSegment(ctx, o, seq, batches[:n])
			checked[seq] += bytes
			failed[seq] = failed[seq] || err != nil
			after, batches = batches[n-1], batches[n:]
		}
	}
	return checked, failed
}

// firstBatches lists the batches of the segments that follow a batch, in the order of the segments and the positions.
// It stops at scrubBatchesMax batches or earlier, and reports whether it has omitted any. Log.Scrub reports a damaged
// index.
func (r *references) firstBatches(segments []uint64, after *storedBatch) (batches []storedBatch, more bool) {
	var limit *storedBatch
	_ = r.walk(iosched.Scrub, segments, func(l *Log, it *item) {
		b := storedBatch{*it, l}
		if byPlace(b, *after) <= 0 || limit != nil && byPlace(b, *limit) >= 0 {
			return
		}
		batches = append(batches, b)
		if len(batches) == scrubBatchesMax {
			slices.SortFunc(batches, byPlace)
			const kept = scrubBatchesMax * 3 / 4
			batches, limit = batches[:kept], new(batches[kept])
		}
	})
	slices.SortFunc(batches, byPlace)
	return batches, limit != nil
}

func byPlace(a, b storedBatch) int {
	return cmp.Or(cmp.Compare(a.segment, b.segment), cmp.Compare(a.pos, b.pos))
}

// scrubSegment returns the size of the batches that it has checked. After an error, Log.Scrub must check the segment.
func (s *Shared) scrubSegment(ctx context.Context, o *Scrubbing, seq uint64, batches []storedBatch) (int64, error) {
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
