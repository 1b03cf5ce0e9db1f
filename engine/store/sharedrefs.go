package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"dyno/engine/ids"
	"dyno/internal/mutant"
	"dyno/wal"
)

// Ref describes a batch that is not copied to the partition's files, but stays in a shared segment of the WAL.
type Ref struct {
	wal.Place
	Base, End      ids.Offset // the batch holds the offsets [Base, End)
	MaxTimestampMS int64
}

// errNotShared is returned for references in a log that was opened without Options.Shared.
var errNotShared = errors.New("store: the log was opened without support for shared segments")

// Refer is like Append, but does not copy the batches: it stages only their index entries. The batches' segments must
// be shared (wal.Log.Share), and must stay in the WAL until Checkpoint or Discard has returned. Refer does not read the
// batches. They are validated whenever they are read later. Refer returns the same errors as Append.
func (l *Log) Refer(refs []Ref) error {
	if l.opt.Shared == nil {
		return errNotShared
	}
	return l.stageAll(len(refs), func(i int) error { return l.stageRef(&refs[i]) })
}

// stageRef validates a reference to a batch in a shared segment, and adds it to the changes for the next checkpoint.
func (l *Log) stageRef(r *Ref) error {
	m, err := l.metaOf(r)
	if err != nil {
		return err
	}
	if m.segment == 0 {
		return fmt.Errorf("%w: reference %+v names no segment", ErrBadBatch, *r)
	}
	if !slices.Contains(l.staged(), r.Segment) {
		l.stagedSegments = new(append(l.staged(), r.Segment))
	}
	return l.stageMeta(&m, nil)
}

// metaOf returns the index metadata of a batch, after checking that the batch can be appended next.
func (l *Log) metaOf(r *Ref) (meta, error) {
	m := meta{kind: entryBatch, term: ids.Term(r.Term), bytes: r.Bytes, delta: int64(r.End-r.Base) - 1,
		maxMS: r.MaxTimestampMS, segment: r.Segment, pos: r.Pos}
	if err := l.w.checkNext(ids.LogIndex(r.Index), m.term); err != nil {
		return m, err
	}
	_, _, end := l.w.position()
	if r.Base != end || m.delta < -1 || m.delta > math.MaxInt32 || m.bytes < batchHeaderBytes || m.pos < 0 {
		return m, fmt.Errorf("%w: reference %+v is invalid (the next offset of the log is %d)", ErrBadBatch, *r, end)
	}
	return m, nil
}

// segmentUse is the number of bytes of a shared segment that one file refers to.
type segmentUse struct {
	segment uint64
	bytes   int64
}

// refer adds the batches of sp, which are in a shared segment, to the summary. It modifies s.shared in place.
func (s *summary) refer(sp *span) {
	s.sharedBytes += sp.bytes
	if n := len(s.shared); n > 0 && s.shared[n-1].segment == sp.segment {
		s.shared[n-1].bytes += sp.bytes
		return
	}
	s.shared = append(s.shared, segmentUse{sp.segment, sp.bytes})
}

// appendShared appends one row for each shared segment that the file refers to. These rows end the file's seal frame.
// A row for segment 0 has the size of the data file's holes.
func (s *summary) appendShared(b []byte) []byte {
	if s.holeBytes > 0 {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, 0), uint64(s.holeBytes))
	}
	for _, u := range s.shared {
		b = binary.BigEndian.AppendUint64(b, u.segment)
		b = binary.BigEndian.AppendUint64(b, uint64(u.bytes))
	}
	return b
}

// readShared reads and validates batches that are all in one shared segment.
//
// Once retention has dropped f, the segment may be trimmed or reused at any moment, and the bytes may then belong to
// another partition. But the segment is freed only after f has been removed from the log's list of files. If the list
// still contains f after the read, the bytes that were read belonged to f.
func (l *Log) readShared(f *file, h reader, items []*item) ([][]byte, error) {
	if l.opt.Shared == nil {
		return nil, errNotShared
	}
	extents, bytes := make([]wal.Extent, len(items)), int64(0)
	for i, it := range items {
		extents[i], bytes = wal.Extent{Pos: it.pos, Bytes: it.bytes}, bytes+it.bytes
	}
	if !h.onDisk && bytes < int64(len(items))*cachedBatchBytes {
		if out := l.readCached(h, items, extents); out != nil && !l.dropped(f) {
			return out, nil
		}
	}
	pieces, err := l.sharedView(h).ReadShared(items[0].segment, extents)
	if l.dropped(f) {
		return nil, ErrCompacted
	}
	if damage := (*wal.DamageError)(nil); errors.As(err, &damage) {
		corrupt := items[0].corrupt(damage.File, damage.Pos, damage.Reason)
		corrupt.BadSector = damage.BadSector
		return nil, corrupt
	} else if err != nil {
		return nil, err
	}
	out := make([][]byte, len(items))
	for i, p := range pieces {
		if what := items[i].check(p.Data); what != "" {
			return nil, items[i].corrupt(p.File, p.Pos, what)
		}
		out[i] = p.Data
	}
	return out, nil
}

// cachedBatchBytes is the mean size below which batches are read through the page cache, so that the readers of several
// partitions share the disk's operations.
const cachedBatchBytes = 12 << 10

// readCached returns the validated batches, or nil after any failure.
func (l *Log) readCached(h reader, items []*item, extents []wal.Extent) [][]byte {
	out := make([][]byte, 0, len(items))
	_ = l.sharedView(h).ReadSharedInto(items[0].segment, extents, nil, func(n int) []byte { return make([]byte, n) },
		func(batch []byte) error {
			if items[len(out)].check(batch) != "" {
				return ErrCorrupt
			}
			out = append(out, batch)
			return nil
		})
	if len(out) < len(items) {
		return nil
	}
	return out
}

func (l *Log) sharedView(h reader) wal.View { return l.opt.Shared.log.View(h.class, l.owner) }

// dropped reports whether f has left the log's list of files.
func (l *Log) dropped(f *file) bool {
	before, _ := l.Bounds()
	return (before.Index >= f.id.first || l.isEmpty()) && !mutant.NoRecheck.On()
}

// isEmpty reports whether the log has no files, because it is new or was removed.
func (l *Log) isEmpty() bool { return len(l.view.Load().files) == 0 }
