package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"dyno/internal/iosched"
	"dyno/wal/vfs"
)

const (
	// zeroSyncBytes is the number of zero bytes written between two syncs. The limit keeps a concurrent commit from
	// waiting for a whole segment of zeros.
	zeroSyncBytes = 8 << 20
	// zeroPieceBytes is the largest write of zeros. zeroUrgentBytes applies if a commit may soon need the file.
	zeroPieceBytes  = 256 << 10
	zeroUrgentBytes = 1 << 20
)

// Space selects how segments are prepared. The first write to space that is allocated but unwritten also changes the
// file system's metadata, so the sync after that write takes longer. Zero-filling avoids this delay, but uses disk time
// itself.
type Space uint8

// Ways to prepare a segment before the log writes to it.
const (
	// SpaceAuto zero-fills segments in advance while frames are small, and in the pauses of a light load. Otherwise the
	// log writes to unwritten space.
	SpaceAuto      Space = iota
	SpaceWritten         // every segment is filled with zeros before its first record
	SpaceAllocated       // segments are only allocated, not zero-filled
)

var spaceNames = [...]string{"auto", "written", "allocated"}

func (s Space) String() string { return spaceNames[s] }

// MarshalText implements encoding.TextMarshaler.
func (s Space) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *Space) UnmarshalText(text []byte) error {
	i := slices.Index(spaceNames[:], string(text))
	if i < 0 {
		return fmt.Errorf("wal: unknown space mode %q, expected one of %s", text, strings.Join(spaceNames[:], ", "))
	}
	*s = Space(i)
	return nil
}

// zeros tracks how much of a file, from its start, has been written with zeros or records. The rest of the file is
// unwritten space, which also reads as zeros.
type zeros struct{ written, synced int64 }

func (z *zeros) missing(size int64) int64 { return size - z.written }

// fillMore writes at most n more zeros, and syncs every zeroSyncBytes and at the end of the file.
func (z *zeros) fillMore(f vfs.File, n, size int64) error {
	n = min(n, zeroSyncBytes-(z.written-z.synced), z.missing(size))
	if err := vfs.Zeros(f, z.written, n); err != nil {
		return err
	}
	z.written += n
	if z.written-z.synced < zeroSyncBytes && z.missing(size) > 0 {
		return nil
	}
	z.synced = z.written
	return f.Datasync()
}

// writtenTo records that the file holds log data up to pos, so that those bytes need no zero-filling.
func (z *zeros) writtenTo(pos, size int64) {
	if end := min((pos+pageBytes-1)/pageBytes*pageBytes, size); end > z.written {
		z.written, z.synced = end, end
	}
}

// nextUnzeroed returns the first of the pool's files that is not fully zero-filled. The returned spare is nil if that
// file is p.ready, the next segment. The caller holds p.mu.
func (p *pool) nextUnzeroed() (*zeros, *spare) {
	size := p.l.opts.SegmentBytes
	if p.l.opts.Space == SpaceAllocated && !p.zeroedOnly {
		return nil, nil
	}
	if p.ready != nil && p.ready.missing(size) > 0 {
		return &p.ready.zeros, nil
	}
	// An erasure seals a segment early, whose file soon returns. The file that replaced it is then not needed.
	if !p.zeroedOnly && (p.erasing.on || p.available(true) > p.sparesWanted()) {
		return nil, nil
	}
	for _, s := range p.spares {
		if s.missing(size) > 0 {
			return &s.zeros, s
		}
	}
	return nil, nil
}

// needsZeros reports whether any of the pool's files is not fully zero-filled. The caller holds p.mu.
func (p *pool) needsZeros() bool {
	z, _ := p.nextUnzeroed()
	return z != nil
}

// add allocates a new spare file without zero-filling it. If the disk is full, it sets p.full and returns nil.
func (p *pool) add() error {
	o := &p.l.opts
	p.mu.Lock()
	sp := &spare{name: spareName(p.nextNum) + tmpSuffix, stale: erased}
	p.nextNum++
	p.mu.Unlock()
	reserved, err := sp.allocate(o, p.l.HeldBack())
	if err != nil {
		return p.discard(sp.file, sp.name, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !reserved && !p.zeroedOnly {
		p.zeroedOnly = true
		o.Notice(Notice{Kind: "no_reserve",
			Text: "the file system cannot reserve space; each segment is zero-filled before use"})
	}
	p.spares = append(p.spares, sp)
	if !p.zeroedOnly {
		p.setFull(false)
	}
	p.changed.Broadcast()
	return nil
}

// addUsable creates a spare file that can become a segment immediately, unless the disk is full. It is called before
// the pool's goroutine starts.
func (p *pool) addUsable() error {
	err := p.add()
	for err == nil && p.zeroedOnly && p.needsZeros() {
		_, err = p.fill()
	}
	return err
}

// allocate creates and preallocates the spare's file. The result reserved is true if the file system guarantees that
// writes to the file need no more space.
func (s *spare) allocate(o *Options, heldBack int64) (reserved bool, err error) {
	if err := o.checkMargin(o.SegmentBytes, heldBack); err != nil {
		return false, err
	}
	if s.file, err = o.FS.Create(path.Join(o.Dir, s.name)); err != nil {
		return false, err
	}
	if err := s.file.Allocate(0, o.SegmentBytes); err != nil {
		return false, err
	}
	size, err := s.file.Size() // the size stays 0 if the file system cannot preallocate
	return size == o.SegmentBytes && !vfs.CopiesOnWrite(o.FS, o.Dir), err
}

// CheckMargin returns syscall.ENOSPC if the file system uses copy-on-write, and storing more bytes would take the free
// space that the log needs to overwrite its prepared segments. Call it before adding much data to the log's disk.
func (l *Log) CheckMargin(bytes int64) error { return l.opts.checkMargin(bytes, l.HeldBack()) }

func (o *Options) checkMargin(bytes, heldBack int64) error {
	if !vfs.CopiesOnWrite(o.FS, o.Dir) {
		return nil
	}
	margin := o.reserves().MarginBytes(o.SpareSegments, heldBack)
	if free, err := o.FS.Free(o.Dir); err == nil && free-bytes < margin {
		return fmt.Errorf("%w: a copy-on-write file system must keep %d bytes free", syscall.ENOSPC, margin)
	}
	return nil
}

// discard removes a file that could not be created or zero-filled because of err. If err means that the disk is full,
// discard sets p.full and returns nil. The disk can be full even if the file system had reported the space as reserved.
func (p *pool) discard(f vfs.File, name string, err error) error {
	if f != nil {
		f.Close() // ignore the error, because the file is about to be removed
	}
	if rerr := p.l.opts.FS.RemoveAll(path.Join(p.l.opts.Dir, name)); rerr != nil {
		return errors.Join(err, rerr)
	}
	if !isNoSpace(err) {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.setFull(true)
	return nil
}

func isNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// beginZeros asks the scheduler for the next piece of zeros. It returns the size of the piece, or else the time after
// which to ask again. Neither the pool nor the flusher may wait for a turn.
func (l *Log) beginZeros() (op iosched.Op, bytes int64, retry time.Duration) {
	bytes = min(l.opts.Scheduler.Piece(iosched.Zeros), zeroPieceBytes)
	op, retry = l.opts.Scheduler.TryBegin(iosched.Zeros, bytes, 1)
	return op, bytes, retry
}

// zeroPiece zero-fills one piece of the current segment if the disk has time. It returns the time until the next piece.
func (w *flusher) zeroPiece() time.Duration {
	op, n, retry := w.l.beginZeros()
	if retry > 0 {
		return retry
	}
	s, before := w.seg, w.seg.written
	w.l.ioStarted()
	err := s.fillMore(s.file, n, s.size)
	w.l.ioDone()
	op.End()
	switch {
	case isNoSpace(err):
		s.written = s.size // stop zero-filling; the segment stays usable, but writes to it are slower
	case err != nil:
		_ = w.l.fail("write zeros", err)
	default:
		w.l.counters.zeroBytes.Add(s.written - before)
		if s.missing(s.size) == 0 {
			w.l.counters.segmentsMade.Add(1)
		}
	}
	return 0
}

// needsZeros reports whether the current segment has unwritten space that should be zero-filled.
func (w *flusher) needsZeros() bool {
	hasUnwritten := w.seg != nil && w.seg.missing(w.seg.size) > 0
	if !hasUnwritten || w.l.opts.Space == SpaceAllocated {
		return false
	}
	return !w.l.largeFrames.Load() && w.l.Err() == nil
}

// admitZeros returns the size of the next piece of zeros for the pool, or 0 after it has set p.zerosRetry. If the log
// can use only zero-filled files and has few of them, the zeros are part of a commit. The caller holds p.mu.
func (p *pool) admitZeros() (op iosched.Op, bytes int64) {
	p.zerosRetry = burstGapMin
	switch {
	case p.zeroedOnly && (p.segments().Unreserved() <= 1 || !p.running):
		p.l.opts.Scheduler.Wait(iosched.Commit, zeroUrgentBytes, 1)
		return op, zeroUrgentBytes
	case !p.zeroedOnly && !p.zerosPay():
		return op, 0
	}
	if op, bytes, p.zerosRetry = p.l.beginZeros(); p.zerosRetry > 0 {
		return op, 0
	}
	return op, bytes
}

// fill writes the next piece of zeros to a file that is not fully zero-filled, if the piece is admitted now.
func (p *pool) fill() (worked bool, err error) {
	p.mu.Lock()
	at, sp := p.nextUnzeroed()
	awaited := sp == nil && p.wanted // the file is the next segment, and the flusher waits for it
	if at == nil || awaited && p.usable(at) {
		p.zerosRetry = burstGapMin
		p.mu.Unlock()
		return false, nil
	}
	op, n := p.admitZeros()
	if n == 0 {
		p.mu.Unlock()
		return false, nil
	}
	z := *at
	var file vfs.File
	var name string
	if sp != nil {
		file, name = sp.file, sp.name
	} else {
		file, name = p.ready.file, path.Base(p.ready.name)
		p.filling = true
	}
	p.mu.Unlock()
	before := z.written
	err = z.fillMore(file, n, p.l.opts.SegmentBytes)
	op.End()
	p.l.counters.zeroBytes.Add(z.written - before)
	if err != nil {
		p.mu.Lock()
		p.remove(sp)
		p.zeroedOnly = p.zeroedOnly || isNoSpace(err) // preallocated space ran out, so use only zero-filled files
		p.mu.Unlock()
		if sp == nil {
			if listErr := p.l.unlistPrepared(); listErr != nil {
				return true, errors.Join(err, listErr, file.Close())
			}
		}
		return true, p.discard(file, name, err)
	}
	if sp != nil && z.missing(p.l.opts.SegmentBytes) == 0 {
		err = p.finish(sp)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	*at, p.filling = z, false
	if z.missing(p.l.opts.SegmentBytes) == 0 {
		p.l.counters.segmentsMade.Add(1)
		if p.zeroedOnly {
			p.setFull(false)
		}
	}
	p.changed.Broadcast()
	return true, err
}

// finish closes a fully zero-filled spare file and renames it to drop its temporary suffix.
func (p *pool) finish(s *spare) error {
	o := &p.l.opts
	name := strings.TrimSuffix(s.name, tmpSuffix)
	closeErr := s.file.Close()
	err := o.FS.Rename(path.Join(o.Dir, s.name), path.Join(o.Dir, name))
	if errors.Is(err, fs.ErrNotExist) { // Someone has deleted the file. pool.prepare drops such a spare.
		err = nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s.name, s.file = name, nil
	return errors.Join(closeErr, err)
}
