package partition

import (
	"errors"
	"fmt"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// readRetryMax bounds how often one Read repeats its lookup because the entries moved to the cold tier in the meantime.
const readRetryMax = 8

// Read returns whole committed batches, starting with the batch that contains args.Offset and ending below the high
// watermark (or the last stable offset). At the high watermark it returns no batches and no error. It may read the disk
// and is safe for concurrent use. The batches are shared with the log and must not be modified. The offsets in the
// result are valid even if there is an error. Errors: ErrOffsetOutOfRange below the log start or above the high
// watermark, and errors from Hot and Cold.
func (p *Partition) Read(args ReadArgs) (ReadResult, error) {
	res := ReadResult{Offsets: p.Offsets()}
	if args.Offset < res.LogStart || args.Offset > res.HighWatermark {
		return res, fmt.Errorf("%w: %d, the log holds [%d, %d)",
			ErrOffsetOutOfRange, args.Offset, res.LogStart, res.HighWatermark)
	}
	limit := res.HighWatermark
	if args.Committed {
		limit = res.LastStable
	}
	at, one := args.Offset, args.One
	for try := 0; at < limit && (one || res.Bytes < args.MaxBytes); {
		sp := p.plan(at, limit, args.MaxBytes-res.Bytes, one)
		batches, err := p.fetch(&sp)
		if err != nil && try < readRetryMax && p.movedSince(&sp) {
			try++
			continue
		}
		if err != nil {
			return p.readFailed(res, at, err)
		}
		if len(batches) == 0 {
			if !one {
				break
			}
			return p.readFailed(res, at, fmt.Errorf("%w: no batch contains the offset", ErrDamaged))
		}
		for _, b := range batches {
			if forced().has(mutCopyReads) {
				b = copied(b)
			}
			res.Batches = append(res.Batches, b)
			res.Bytes += len(b)
		}
		at, one = endOffset(batches[len(batches)-1]), false
		if !sp.cold {
			break // the read from the WAL has already returned all batches that fit
		}
	}
	return res, nil
}

// readFailed handles an error from a read at the given offset. If some batches were already read, it returns them
// without an error, and the next read runs into the error again. If the log start has advanced past that offset,
// readFailed returns ErrOffsetOutOfRange.
func (p *Partition) readFailed(res ReadResult, at ids.Offset, err error) (ReadResult, error) {
	if len(res.Batches) > 0 {
		return res, nil
	}
	if now := p.Offsets(); at < now.LogStart {
		res.Offsets = now
		return res, fmt.Errorf("%w: offset %d is below the log start %d", ErrOffsetOutOfRange, at, now.LogStart)
	}
	return res, fmt.Errorf("cannot read offset %d: %w", at, err)
}

// span describes where one read gets its batches: either from the cold tier or from the log entries [lo, hi).
type span struct {
	cold   bool
	empty  bool
	lo, hi ids.LogIndex
	bytes  int64        // size of the batches in [lo, hi); for the cold tier, the byte limit
	base   ids.Offset   // base offset of the first batch; for the cold tier, the requested offset
	one    bool         // return the first batch even if it exceeds the limit; cold tier only
	moved  ids.LogIndex // index of the last entry in the cold tier when the read was planned
	hot    Hot
}

// plan determines where the batches starting at the given offset are stored. The offset must be below the high
// watermark.
func (p *Partition) plan(offset, limit ids.Offset, budget int, one bool) span {
	p.mu.Lock()
	defer p.mu.Unlock()
	sp := span{moved: p.moved, hot: p.hot, one: one, bytes: int64(max(budget, 0)), base: offset}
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
	sp.base, sp.lo, sp.hi = p.index.offset(at), p.index.index(at), p.index.index(last)+1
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
		return p.cold.ReadOffset(sp.base, int(sp.bytes), sp.one)
	}
	entries, err := sp.hot.Read(sp.lo, sp.hi, sp.bytes+commandSlackBytes)
	if err != nil {
		return nil, err
	}
	batches := make([][]byte, 0, len(entries))
	for i := range entries {
		if d := entries[i].Data; len(d) > 0 && !isCommand(d) {
			batches = append(batches, d)
		}
	}
	return batches, checkRead(sp, entries, batches)
}

// checkRead verifies that the log returned the entries that were looked up. It complements the checks in Apply.
func checkRead(sp *span, entries []replica.Entry, batches [][]byte) error {
	if len(batches) == 0 || entries[0].Index != sp.lo || len(batches[0]) < headerBytes ||
		baseOffset(batches[0]) != sp.base {
		return fmt.Errorf("%w: log entry %d does not contain offset %d", ErrDamaged, sp.lo, sp.base)
	}
	return nil
}
