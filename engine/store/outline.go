package store

import (
	"context"
	"encoding/binary"
	"sort"

	"dyno/engine/ids"
	"dyno/internal/iosched"
)

// Outline is the content of a log at a checkpoint, without its batches. Every entry that is not in Others is a batch. A
// batch always has the term of the previous entry, because the first entry of a term is never a batch. A log can
// therefore be rebuilt from its outline and its batches.
type Outline struct {
	After, Last Boundary
	Others      []Entry // the entries that are not batches, in order and with their data
	State       []byte  // the caller's state that was passed to Checkpoint
}

// Outline returns the log's content without its batches, starting at the batch that contains the given offset. If that
// offset is before the start of the log, the outline covers the whole log. Outline reads only the index files, and
// checks for cancellation between files. It is safe for concurrent use. It returns the same errors as Entries.
func (l *Log) Outline(ctx context.Context, from ids.Offset) (o Outline, err error) {
	err = l.retry(func(v *view) (err error) {
		o, err = l.outline(ctx, v, from)
		return err
	})
	return o, err
}

func (l *Log) outline(ctx context.Context, v *view, from ids.Offset) (o Outline, err error) {
	if o.After, o.Last = v.bounds(); o.Last == (Boundary{}) {
		return o, nil
	}
	if o.State, err = l.stateOf(v.tail()); err != nil {
		return o, err
	}
	begun := from <= o.After.End
	for _, f := range v.files {
		if err := ctx.Err(); err != nil {
			return o, err
		}
		if !begun && f.sum.end <= from {
			continue
		}
		before := f.id.prevTerm
		err := l.withFile(iosched.Repair, f, func(h reader, blocks []block) error {
			return walk(f, h, blocks, allFrames, func(it *item) bool {
				if !begun && it.kind == entryBatch && it.base+ids.Offset(it.delta) >= from {
					begun, o.After = true, Boundary{Index: it.index - 1, Term: before, End: it.base}
				}
				before = it.term
				if begun && it.kind != entryBatch {
					o.Others = append(o.Others, Entry{Index: it.index, Term: it.term, Type: it.typ, Data: it.payload})
				}
				return true
			})
		})
		if err != nil {
			return o, err
		}
	}
	if !begun {
		o.After = o.Last
	}
	return o, nil
}

// Follow rebuilds the log from an outline and its batches. It durably appends the outline's entries that come after the
// log's last entry, and stops when the given batches are used up. The batches must start at the end of the log. If
// o.After is beyond the end of the log, the batches must start at o.After instead, and all existing entries are
// deleted. A batch that does not match the outline is rejected. Follow returns the errors of Append and Checkpoint.
func (l *Log) Follow(o *Outline, batches []byte) error {
	_, at := l.Bounds()
	if at.Index < o.After.Index {
		if err := l.TruncateAll(o.After, o.State); err != nil {
			return err
		}
		at = o.After
	}
	others := o.Others[sort.Search(len(o.Others), func(i int) bool { return o.Others[i].Index > at.Index }):]
	var list []Entry
	for at.Index < o.Last.Index {
		e := Entry{Index: at.Index + 1, Term: at.Term}
		if len(others) > 0 && others[0].Index == e.Index {
			e, others = others[0], others[1:]
		} else if e.Data, batches = cutBatch(batches); e.Data == nil {
			break
		}
		list = append(list, e)
		at.Index, at.Term = e.Index, e.Term
	}
	if err := l.Append(list); err != nil {
		return err
	}
	return l.Checkpoint(o.State)
}

// cutBatch returns the first batch of b and the remaining bytes. The batch is nil if it is incomplete.
func cutBatch(b []byte) (one, rest []byte) {
	if len(b) < batchHeaderBytes {
		return nil, b
	}
	n := int64(binary.BigEndian.Uint32(b[posLength:])) + posEpoch
	if n > int64(len(b)) {
		return nil, b
	}
	return b[:n:n], b[n:]
}
