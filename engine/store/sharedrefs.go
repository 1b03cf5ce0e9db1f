package store

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"dyno/engine/ids"
	"dyno/internal/iosched"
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
	extentValid := m.pos >= 0 && m.bytes >= batchHeaderBytes
	if r.Base != end || !validDelta(m.delta) || !extentValid {
		return m, fmt.Errorf("%w: reference %+v is invalid (the next offset of the log is %d)", ErrBadBatch, *r, end)
	}
	return m, nil
}

// segmentUse is the number of bytes of a shared segment that a file refers to.
type segmentUse struct {
	segment uint64
	bytes   int64
}

// segmentUses lists references in the order of their entries. A segment may occur several times.
type segmentUses []segmentUse

// add appends a use, or adds it to the last use if that has the same segment. It ignores segment 0, the data file.
func (u *segmentUses) add(segment uint64, bytes int64) {
	switch last := len(*u) - 1; {
	case segment == 0:
	case last >= 0 && (*u)[last].segment == segment:
		(*u)[last].bytes += bytes
	default:
		*u = append(*u, segmentUse{segment, bytes})
	}
}

func (u segmentUses) bytes() (sum int64) {
	for _, use := range u {
		sum += use.bytes
	}
	return sum
}

// segmentRange is the shared segments [lo, hi]. The zero value is empty, because no segment has the number 0.
type segmentRange struct{ lo, hi uint64 }

// add extends the range to include a segment. It ignores segment 0.
func (r *segmentRange) add(segment uint64) {
	if segment != 0 {
		r.lo, r.hi = min(cmp.Or(r.lo, segment), segment), max(r.hi, segment)
	}
}

func (r segmentRange) contains(segment uint64) bool { return r.lo <= segment && segment <= r.hi }

// containsAny reports whether the range includes one of the segments, which are in ascending order.
func (r segmentRange) containsAny(segments []uint64) bool {
	i, _ := slices.BinarySearch(segments, r.lo)
	return i < len(segments) && segments[i] <= r.hi
}

// segments returns a range that includes all shared segments that the view refers to.
func (v *view) segments() (r segmentRange) {
	for _, f := range v.files {
		r.add(f.sum.segments.lo)
		r.add(f.sum.segments.hi)
	}
	return r
}

// readUses is the result of reading references from the disk. The zero value means that the references are unknown.
type readUses struct {
	list  segmentUses
	known bool
}

// usesOf reads the references of some files. The scrub reports a damaged index, so usesOf returns no error.
func (l *Log) usesOf(files []*file) readUses {
	var all segmentUses
	for _, f := range files {
		if own, ok := f.sum.onlyUse(); ok {
			all = append(all, own...)
			continue
		}
		var own segmentUses
		err := l.withIndex(iosched.Checkpoint, f, func(h reader) (err error) {
			if f.isTail() {
				own, err = usesInBlocks(f, h)
				return err
			}
			s, err := readSeal(f, h)
			own = s.uses
			return err
		})
		if err != nil || own.bytes() != f.sum.sharedBytes {
			return readUses{}
		}
		all = append(all, own...)
	}
	return readUses{list: all, known: true}
}

// onlyUse returns the references of a file that refers to at most one segment, and false for any other file.
func (s *summary) onlyUse() (uses segmentUses, ok bool) {
	if s.segments.lo != s.segments.hi {
		return nil, false
	}
	uses.add(s.segments.lo, s.sharedBytes)
	return uses, true
}

// usesInBlocks reads the references of a log's last file.
func usesInBlocks(f *file, h reader) (uses segmentUses, err error) {
	c := newCursor(f, h, f.blocks)
	for c.next() {
		uses.add(c.span.segment, c.span.bytes)
	}
	return uses, c.close()
}

// walkSegments calls visit for each batch of f in the given segments, which are in ascending order, until visit returns
// false.
func walkSegments(f *file, h reader, blocks []block, segments []uint64, visit func(*item) bool) error {
	var overlapping []block
	for _, b := range blocks {
		if b.segments.containsAny(segments) {
			overlapping = append(overlapping, b)
		}
	}
	return walk(f, h, overlapping, func(sp *span) bool { return inSorted(segments, sp.segment) }, visit)
}

func inSorted(segments []uint64, segment uint64) bool {
	_, found := slices.BinarySearch(segments, segment)
	return found
}

func (l *Log) sharedView(h reader) wal.View { return l.opt.Shared.log.View(h.class, l.owner) }

// dropped reports whether f has left the log's list of files.
func (l *Log) dropped(f *file) bool {
	before, _ := l.Bounds()
	return (before.Index >= f.id.first || l.isEmpty()) && !mutant.NoRecheck.On()
}

// isEmpty reports whether the log has no files, because it is new or was removed.
func (l *Log) isEmpty() bool { return len(l.view.Load().files) == 0 }
