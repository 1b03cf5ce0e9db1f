package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"dyno/internal/indexcache"
	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/wal/vfs"
)

// This file implements the life cycle of a shared segment: Share, Release, Discard. See "Shared segments" in doc.go.

const (
	sharedSuffix = ".shared"
	packedSuffix = ".packed"
)

// Extent is a byte range of a segment. Pos is always the position at which the log originally wrote the bytes, even
// after Pack has moved them.
type Extent struct{ Pos, Bytes int64 }

func (e Extent) end() int64 { return e.Pos + e.Bytes }

// Place locates the Data of an entry on disk, by segment and byte range.
type Place struct {
	Index, Term uint64
	Segment     uint64
	Extent
}

// SharedSegment describes a segment whose file Log.Share has marked to be kept after the segment is released.
type SharedSegment struct {
	Seq uint64
	// InLog means that the log still uses the segment, so the segment cannot be trimmed or discarded yet.
	InLog bool
	// Space is the disk space that the segment uses, in bytes. It is 0 while InLog is true.
	Space int64
	// Packed means that Pack or Sort has replaced the segment's file.
	Packed bool
}

// sharedSet tracks the segments whose files are kept after their release (see Log.Share).
type sharedSet struct {
	mu    sync.Mutex
	files map[uint64]sharedFile // guarded by mu
	open  map[uint64]int        // the number of readers of each segment; guarded by mu
	// directories holds a slot for each large sorted table that was read; guarded by mu. See packdirectory.go.
	directories map[uint64]*indexcache.Slot[[]blockGroup]
}

// sharedFile is the state of one shared segment.
type sharedFile struct {
	inLog  bool
	packed bool
	space  int64 // disk space in bytes; 0 if it has not been measured yet
}

func (s *sharedSet) get(seq uint64) (sharedFile, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, ok := s.files[seq]
	return f, ok
}

func (s *sharedSet) put(seq uint64, f sharedFile) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.files == nil {
		s.files = map[uint64]sharedFile{}
	}
	s.files[seq] = f
}

// noteSpace caches the disk space of a file, unless the file has changed since the caller got its state.
func (s *sharedSet) noteSpace(seq uint64, was sharedFile, space int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f, ok := s.files[seq]; ok && f == was {
		f.space = space
		s.files[seq] = f
	}
}

// addReader changes the number of readers of a segment.
func (s *sharedSet) addReader(seq uint64, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[uint64]int{}
	}
	s.open[seq] += n
	if s.open[seq] == 0 {
		delete(s.open, seq)
	}
}

func (s *sharedSet) isOpen(seq uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open[seq] > 0
}

func (s *sharedSet) remove(seq uint64, indexes *indexcache.Cache) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.files, seq)
	if slot := s.directories[seq]; slot != nil {
		slot.Clear(indexes)
		delete(s.directories, seq)
	}
}

// list returns the sequence numbers of the shared segments in ascending order.
func (s *sharedSet) list() []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.files))
}

func sharedName(seq uint64, packed bool) string {
	if packed {
		return fmt.Sprintf("%016x%s", seq, packedSuffix)
	}
	return fmt.Sprintf("%016x%s", seq, sharedSuffix)
}

func parseSharedName(name string) (seq uint64, packed, ok bool) {
	if seq, ok = parseHex(strings.CutSuffix(name, sharedSuffix)); ok {
		return seq, false, true
	}
	seq, ok = parseHex(strings.CutSuffix(name, packedSuffix))
	return seq, true, ok
}

func (l *Log) sharedPath(seq uint64, packed bool) string {
	return path.Join(l.opts.Dir, sharedName(seq, packed))
}

// Places returns the locations of the entries [lo, hi) of a stream; hi may be beyond the last entry. It does no I/O and
// returns the same errors as Read.
func (l *Log) Places(id, lo, hi uint64) ([]Place, error) {
	if lo >= hi {
		return nil, nil
	}
	locs, err := l.locate(id, lo, hi, indexMax)
	if err != nil {
		return nil, err
	}
	defer l.unpin(locs)
	out := make([]Place, len(locs))
	for i, w := range locs {
		out[i] = Place{w.index, w.term, w.seg.seq, Extent{w.at.pos() + headerBytes, int64(w.at.size)}}
	}
	return out, nil
}

// Share durably marks sealed segments so that their files are kept after they are released. Once Share has returned
// nil, the caller may store Places in these segments and read them with ReadShared, until it calls Discard. Sharing a
// segment twice is allowed. The first call upgrades the directory to format version 2, which older releases of dyno
// reject.
func (l *Log) Share(seqs ...uint64) error {
	l.reclaim.Lock()
	defer l.reclaim.Unlock()
	if err := l.share(seqs); err != nil {
		return fmt.Errorf("wal: cannot share segments %v: %w", seqs, err)
	}
	return nil
}

func (l *Log) share(seqs []uint64) error {
	for _, seq := range seqs {
		if l.sealed(seq) == nil {
			return fmt.Errorf("segment %d is not sealed: %w", seq, ErrInvalid)
		}
	}
	if err := l.submitInternal((*flusher).syncHead); err != nil {
		return err
	}
	o := &l.opts
	if err := l.raiseFormat(formatShared); err != nil {
		return err
	}
	for _, seq := range seqs {
		if _, done := l.shared.get(seq); done {
			continue
		}
		err := o.FS.Rename(path.Join(o.Dir, segmentName(seq)), l.sharedPath(seq, false))
		if errors.Is(err, fs.ErrNotExist) { // Someone has deleted the file, but the log still has it open.
			err = l.recreate(l.sealed(seq), l.sharedPath(seq, false))
		}
		if err != nil {
			return err
		}
		l.shared.put(seq, sharedFile{inLog: true})
	}
	if mutant.ShareNoDirSync.On() {
		return nil
	}
	return l.syncNames()
}

// syncHead makes sure that the newest segment has a durable frame. Recovery then never mistakes a sealed segment for
// the last segment of the log (invariant S2 in doc.go).
func (w *flusher) syncHead() error {
	if w.seg != nil && w.durable.seq == w.seg.seq || mutant.ShareTail.On() {
		return nil
	}
	w.sync = true
	return w.ensureFrame(0, true)
}

// syncNames syncs the directory. A failed sync cannot be retried, so it puts the log into its permanent error state.
func (l *Log) syncNames() error {
	err := l.disk(iosched.Metadata).SyncDir(l.opts.Dir)
	if err != nil && !vfs.NoDescriptor(err) {
		return l.fail("sync the directory", err)
	}
	return err
}

// sealed returns the sealed segment with this number, or nil.
func (l *Log) sealed(seq uint64) *segment {
	l.mu.RLock()
	defer l.mu.RUnlock()
	i, ok := slices.BinarySearchFunc(l.segs, seq, func(s *segment, seq uint64) int { return cmp.Compare(s.seq, seq) })
	if !ok || i == len(l.segs)-1 {
		return nil
	}
	return l.segs[i]
}

// NewestShared returns the highest sequence number of a shared segment, or 0 if there is none.
func (l *Log) NewestShared() (newest uint64) {
	l.shared.mu.Lock()
	defer l.shared.mu.Unlock()
	for seq := range l.shared.files {
		newest = max(newest, seq)
	}
	return newest
}

// Shared lists the shared segments, oldest first. It opens each file whose disk usage is not yet known. If the usage
// cannot be measured, the full segment size is assumed. Any goroutine may call Shared.
func (l *Log) Shared() []SharedSegment {
	seqs := l.shared.list()
	out := make([]SharedSegment, 0, len(seqs))
	for _, seq := range seqs {
		if seg, ok := l.SharedSegment(seq); ok { // the segment may have been discarded meanwhile
			out = append(out, seg)
		}
	}
	return out
}

// SharedSegment is like Shared for one segment. It returns false if the segment is not shared.
func (l *Log) SharedSegment(seq uint64) (SharedSegment, bool) {
	f, ok := l.shared.get(seq)
	if ok && !f.inLog && f.space == 0 {
		f.space = l.measure(seq, f)
	}
	return SharedSegment{Seq: seq, InLog: f.inLog, Space: f.space, Packed: f.packed}, ok
}

// measure caches and returns the disk space that a released segment uses.
func (l *Log) measure(seq uint64, f sharedFile) int64 {
	file, err := l.opts.FS.Open(l.sharedPath(seq, f.packed))
	if err != nil {
		return l.opts.SegmentBytes
	}
	defer file.Close()
	space, err := vfs.Space(file)
	if err != nil {
		return l.opts.SegmentBytes
	}
	l.shared.noteSpace(seq, f, space)
	return space
}

// released returns the state of a shared segment that the log does not use any more.
func (l *Log) released(seq uint64) (sharedFile, error) {
	f, ok := l.shared.get(seq)
	switch {
	case l.opts.ReadOnly:
		return f, ErrReadOnly
	case !ok:
		return f, fmt.Errorf("segment %d is not shared: %w", seq, ErrInvalid)
	case f.inLog && !mutant.TrimInLog.On():
		return f, ErrLive
	}
	return f, nil
}

// Discard drops a shared segment that was released. The caller must first remove all durable references to the segment.
// If the file has no holes, the log keeps it for reuse as a new segment, which saves the zero-filling; see Reusable.
// Other files are deleted.
func (l *Log) Discard(seq uint64) error {
	l.trimming.Lock()
	defer l.trimming.Unlock()
	l.stopPacking(seq)
	f, err := l.released(seq)
	if err != nil {
		return fmt.Errorf("wal: cannot discard segment %d: %w", seq, err)
	}
	if !f.packed && l.isWhole(seq) {
		l.shared.remove(seq, l.opts.Indexes)
		l.pool.addReusable(sharedName(seq, false))
		return nil
	}
	if err := l.removeSegment(sharedName(seq, f.packed)); err != nil {
		return fmt.Errorf("wal: cannot discard segment %d: %w", seq, err)
	}
	l.shared.remove(seq, l.opts.Indexes)
	return nil
}

// removeSegment deletes the file with the given base name, if it exists.
func (l *Log) removeSegment(name string) error {
	err := vfs.RemoveLarge(l.disk(iosched.Reclaim), path.Join(l.opts.Dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// isWhole reports whether a shared segment is fully allocated, so that writes to it cannot run out of space.
func (l *Log) isWhole(seq uint64) bool {
	file, err := l.opts.FS.Open(l.sharedPath(seq, false))
	if err != nil {
		return false
	}
	defer file.Close()
	size, sizeErr := file.Size()
	space, spaceErr := vfs.Space(file)
	if errors.Join(sizeErr, spaceErr) != nil || size != l.opts.SegmentBytes || space < size {
		return false
	}
	// The measured space includes the file system's own metadata blocks, which can hide a small hole. Allocating the
	// file again fills such a hole.
	return file.Allocate(0, size) == nil
}

// Reusable returns the total size of the discarded segments that are waiting to be reused.
func (l *Log) Reusable() int64 {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return int64(len(l.pool.reusable)) * l.opts.SegmentBytes
}

// FreeReusable deletes discarded segments that await reuse, until they take at most the given number of bytes.
func (l *Log) FreeReusable(keep int64) error {
	for {
		name, ok := l.pool.takeReusable(int(max(0, keep) / l.opts.SegmentBytes))
		if !ok {
			return nil
		}
		if err := l.removeSegment(name); err != nil {
			l.pool.addReusable(name)
			return fmt.Errorf("wal: cannot delete a discarded segment: %w", err)
		}
	}
}
