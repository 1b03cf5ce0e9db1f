package partition

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/internal/mutant"
)

// readRetryMax bounds how often one Read repeats its lookup because the entries moved to the cold tier in the meantime.
const readRetryMax = 8

// Read returns whole committed batches, starting with the batch that contains args.Offset and ending below the high
// watermark (or the last stable offset). If compaction has removed the offset, Read starts with the next batch. At the
// high watermark it returns no batches and no error. It may read the disk and is safe for concurrent use. The offsets
// in the result are valid even if there is an error. Errors: ErrOffsetOutOfRange below the log start or above the high
// watermark, and errors from Hot and Cold.
func (p *Partition) Read(args ReadArgs) (ReadResult, error) {
	if args.Buffers == nil {
		return p.read(args)
	}
	mark := args.Buffers.lent
	res, err := p.read(args)
	args.Buffers.tighten(mark, &res)
	return res, err
}

func (p *Partition) read(args ReadArgs) (ReadResult, error) {
	for {
		p.mu.Lock()
		res := ReadResult{Offsets: p.offsets()}
		g := p.generation
		extended := p.extended
		p.mu.Unlock()
		if args.Offset < res.LogStart || args.Offset > res.HighWatermark {
			return res, fmt.Errorf("%w: %d, the log holds [%d, %d)",
				ErrOffsetOutOfRange, args.Offset, res.LogStart, res.HighWatermark)
		}
		limit := res.HighWatermark
		if args.Committed {
			limit = res.LastStable
		}
		var err error
		live, passed := args, true
		if args.Offset < min(g.horizon, limit) {
			live.Offset = g.horizon
			passed, err = p.readBelowHorizon(g, args, limit, &res)
		}
		if passed && err == nil {
			err = p.readLive(g, live, limit, &res)
			needsAborted := args.Committed && extended && res.Bytes > 0
			if err == nil && needsAborted {
				res.Aborted, err = p.abortedIn(live.Offset, endOffset(res.Batches[len(res.Batches)-1]))
			}
		}
		if err == nil {
			return res, nil
		}
		// A newer generation or log start explains the error. The next attempt then sees that change.
		if res = (ReadResult{Offsets: p.Offsets()}); p.current() == g && args.Offset >= res.LogStart {
			return res, fmt.Errorf("cannot read offset %d: %w", args.Offset, err)
		}
	}
}

// Unread returns the size of the batches that Read would return without a size limit. It does no I/O, and returns false
// if the index in memory cannot tell.
func (p *Partition) Unread(offset ids.Offset, committed bool) (bytes int64, known bool) {
	p.mu.Lock()
	o, start := p.offsets(), p.liveStart()
	p.mu.Unlock()
	limit := o.HighWatermark
	if committed {
		limit = o.LastStable
	}
	if offset < start || offset >= limit {
		return 0, offset == limit
	}
	sp := p.plan(offset, limit, math.MaxInt32, true)
	return sp.bytes, !sp.cold
}

// readLive reads the batches that the producers have sent, up to the given offset. After an error it returns the
// batches that were already read, and the next read runs into the error again.
func (p *Partition) readLive(g *generation, args ReadArgs, limit ids.Offset, res *ReadResult) error {
	at, one := args.Offset, args.One
	for try := 0; at < limit && (one || res.Bytes < args.MaxBytes); {
		sp := p.plan(at, limit, args.MaxBytes-res.Bytes, one)
		sp.buffers = args.Buffers
		batches, err := p.fetch(&sp)
		if err != nil && try < readRetryMax && p.movedSince(&sp) {
			try++
			continue
		}
		if err == nil && len(batches) == 0 && one {
			err = fmt.Errorf("%w: no batch contains the offset", ErrDamaged)
		}
		if len(batches) == 0 || err != nil {
			if len(res.Batches) > 0 {
				break
			}
			return err
		}
		res.Batches = slices.Grow(res.Batches, len(batches))
		for _, b := range batches {
			if sp.cold && baseOffset(b) >= limit {
				return nil
			}
			if IsHollow(b) {
				if len(res.Batches) > 0 {
					return nil
				} else if err := p.checkHollow(g, b, endOffset(b)); err != nil {
					return err
				}
				b = withoutRecords(b)
			}
			if mutant.CopyReads.On() {
				b = mutantCopy(b)
			}
			res.Batches = append(res.Batches, b)
			res.Bytes += len(b)
		}
		at, one = endOffset(batches[len(batches)-1]), false
		if !sp.cold {
			break // the read from the WAL has already returned all batches that fit
		}
	}
	return nil
}

// span describes where one read gets its batches: either from the cold tier or from the log entries [lo, hi).
type span struct {
	cold   bool
	empty  bool
	lo, hi ids.LogIndex
	bytes  int64        // size of the batches in [lo, hi); for the cold tier, the byte limit
	base   ids.Offset   // base offset of the first batch; for the cold tier, the requested offset
	limit  ids.Offset   // the offset at which the read ends; cold tier only
	one    bool         // return the first batch even if it exceeds the limit; cold tier only
	moved  ids.LogIndex // index of the last entry in the cold tier when the read was planned
	hot    hotTier

	buffers *Buffers // may be nil
}

// plan determines where the batches starting at the given offset are stored. The offset must be below the high
// watermark.
func (p *Partition) plan(offset, limit ids.Offset, budget int, one bool) span {
	p.mu.Lock()
	defer p.mu.Unlock()
	sp := span{moved: p.moved, hot: p.hot, one: one, bytes: int64(max(budget, 0)), base: offset, limit: limit}
	if offset < p.index.first() {
		sp.cold = true
		return sp
	}
	at := p.index.find(offset)
	last, ok := p.index.within(at, limit, sp.bytes)
	if !ok && !one {
		sp.empty = true
		return sp
	}
	sp.base = p.index.offset(at)
	sp.lo = p.index.index(at)
	sp.hi = p.index.index(last) + 1
	sp.bytes = p.index.start(last) - p.index.start(at)
	sp.bytes += p.index.size(last)
	return sp
}

// movedSince reports whether batches have moved to the cold tier since the lookup that produced sp.
func (p *Partition) movedSince(sp *span) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.moved != sp.moved
}

// commandSlackBytes is added to the size limit of a WAL read, to allow for entries that are not record batches.
const commandSlackBytes = 4096

var errNoCold = errors.New("offset is no longer in the WAL, and the partition has no cold tier")

// fetch reads the batches that sp describes. It holds no lock.
func (p *Partition) fetch(sp *span) ([][]byte, error) {
	if sp.empty {
		return nil, nil
	}
	if sp.cold {
		if p.cold == nil {
			return nil, errNoCold
		}
		return p.cold.ReadOffsetRange(sp.base, sp.limit, int(sp.bytes), sp.one, sp.buffers.allocator())
	}
	entries, err := sp.readHot()
	if err != nil {
		return nil, err
	}
	batches := make([][]byte, 0, len(entries))
	for i := range entries {
		if d := entries[i].Data; len(d) > 0 && !isCommand(d) && !isCarrier(d) {
			batches = append(batches, d)
		}
	}
	return batches, checkRead(sp, entries, batches)
}

func (sp *span) readHot() ([]replica.Entry, error) {
	if sp.buffers != nil {
		return sp.hot.ReadInto(sp.lo, sp.hi, sp.bytes+commandSlackBytes, sp.buffers.allocator())
	}
	return sp.hot.Read(sp.lo, sp.hi, sp.bytes+commandSlackBytes)
}

// checkRead verifies that the log returned the entries that were looked up. It complements the checks in Apply.
func checkRead(sp *span, entries []replica.Entry, batches [][]byte) error {
	hasFirstBatch := len(batches) > 0 && entries[0].Index == sp.lo && len(batches[0]) >= headerBytes
	if !hasFirstBatch || baseOffset(batches[0]) != sp.base {
		return fmt.Errorf("%w: log entry %d does not contain offset %d", ErrDamaged, sp.lo, sp.base)
	}
	return nil
}
