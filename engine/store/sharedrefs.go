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

func (l *Log) sharedView(h reader) wal.View { return l.opt.Shared.log.View(h.class, l.owner) }

// dropped reports whether f has left the log's list of files.
func (l *Log) dropped(f *file) bool {
	before, _ := l.Bounds()
	return (before.Index >= f.id.first || l.isEmpty()) && !mutant.NoRecheck.On()
}

// isEmpty reports whether the log has no files, because it is new or was removed.
func (l *Log) isEmpty() bool { return len(l.view.Load().files) == 0 }
