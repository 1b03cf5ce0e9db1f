package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"time"

	"dyno/internal/iosched"
	"dyno/wal/vfs"
)

// This file removes the bytes of deleted entries from the log's files. See "Erasing" in doc.go.

// contents tells which part of a file that is not in use may hold records from an earlier use. The zero value means
// the whole file.
type contents struct {
	known bool
	end   int64
}

var erased = contents{known: true}

func (c contents) staleBytes(size int64) int64 {
	if c.known {
		return min(c.end, size)
	}
	return size
}

// erasing is the pool's state for EraseSpares. It is guarded by pool.mu.
type erasing struct {
	on       bool
	err      error
	released map[string]contents // what is known about the files in pool.released
	leaving  int                 // released segments that still have readers
	retry    time.Duration       // when to ask the scheduler again, or 0
}

func (e *erasing) stop(err error) {
	e.on, e.err = false, fmt.Errorf("wal: cannot erase a spare segment: %w", err)
}

// SyncNames makes the deletion of segments durable.
func (l *Log) SyncNames() error { return l.syncNames() }

// EraseSpares starts or stops erasing the files that hold no live segment. While erasing is on, the log also erases
// each released file before it uses the file again. It creates new files rather than wait for that.
func (l *Log) EraseSpares(on bool) {
	p := l.pool
	p.mu.Lock()
	p.erasing.on, p.erasing.err = on, nil
	p.mu.Unlock()
	p.kick()
}

// SparesErased reports whether EraseSpares has nothing left to do. After an error, erasing has stopped.
func (l *Log) SparesErased() (bool, error) {
	p := l.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	oldFiles := len(p.released) + len(p.reusable) + p.erasing.leaving
	readyErased := p.ready == nil || p.ready.stale == erased
	done := oldFiles == 0 && readyErased && p.staleSpare() == nil
	return done, errors.Join(p.erasing.err, p.err)
}

func (p *pool) noteLeaving(segments int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.erasing.leaving += segments
}

// staleSpare returns the spare file with the fewest stale bytes, or nil if all spare files are erased; p.mu is held.
func (p *pool) staleSpare() (least *spare) {
	size := p.l.opts.SegmentBytes
	for _, s := range p.spares {
		if s.stale != erased && (least == nil || s.stale.staleBytes(size) < least.stale.staleBytes(size)) {
			least = s
		}
	}
	return least
}

// awaitsErasure reports whether a spare file must be erased before it becomes a segment; p.mu is held.
func (p *pool) awaitsErasure(s *spare) bool { return p.erasing.on && s.stale != erased }

// newFileIsCheaper reports whether a file should be deleted instead of erased.
func (p *pool) newFileIsCheaper(stale contents) bool {
	size := p.l.opts.SegmentBytes
	return stale.staleBytes(size) > size/2
}

// eraseOne erases a piece of one of the pool's files or deletes such a file, if erasing is on. It does not wait for a
// turn, but sets p.erasing.retry.
func (p *pool) eraseOne() (worked bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.erasing.retry = 0
	ready, sp := p.ready, p.staleSpare()
	var err error
	switch size := p.l.opts.SegmentBytes; {
	case !p.erasing.on:
		return false
	case ready != nil && ready.stale != erased && !p.wanted:
		worked, err = p.erasePiece(&ready.stale, ready.size, func(from, to int64) error {
			return p.l.overwrite(ready.file, from, to)
		})
	case sp == nil:
		return false
	case len(p.spares) > p.sparesWanted() && p.newFileIsCheaper(sp.stale):
		p.remove(sp)
		p.mu.Unlock()
		worked = true
		err = vfs.RemoveLarge(p.l.disk(iosched.Metadata), path.Join(p.l.opts.Dir, sp.name))
		p.mu.Lock()
	default:
		worked, err = p.erasePiece(&sp.stale, size, func(from, to int64) error {
			f, err := p.l.opts.FS.Open(path.Join(p.l.opts.Dir, sp.name))
			if err != nil {
				return err
			}
			return errors.Join(p.l.overwrite(f, from, to), f.Close())
		})
	}
	if errors.Is(err, fs.ErrNotExist) && sp != nil { // Someone has deleted the file. pool.prepare drops such a spare.
		sp.stale = erased
	} else if err != nil {
		p.erasing.stop(err)
	}
	p.changed.Broadcast()
	return worked
}

// erasePiece passes the last stale bytes of a file to the callback, if the scheduler admits them now. If no segment is
// ready, because the pool could not create a usable file, the zeros are part of a commit. The caller holds p.mu, which
// erasePiece releases during the callback.
func (p *pool) erasePiece(stale *contents, size int64, write func(from, to int64) error) (worked bool, err error) {
	class, scheduler := iosched.Reclaim, p.l.opts.Scheduler
	if p.ready == nil {
		class = iosched.Metadata
	}
	to := stale.staleBytes(size)
	from := max(0, to-min(scheduler.Piece(class), zeroPieceBytes))
	op, retry := scheduler.TryBegin(class, to-from, 1)
	p.erasing.retry = retry
	if retry > 0 {
		return false, nil
	}
	p.filling = p.ready != nil && stale == &p.ready.stale
	p.mu.Unlock()
	err = write(from, to)
	op.End()
	p.mu.Lock()
	p.filling = false
	if err == nil {
		*stale = contents{known: true, end: from}
	}
	return true, err
}

// overwrite writes one piece of zeros. The pieces of a file descend, so it syncs if the piece includes a multiple of
// zeroSyncBytes, such as the start of the file.
func (l *Log) overwrite(f vfs.File, from, to int64) error {
	if err := vfs.Zeros(f, from, to-from); err != nil {
		return err
	}
	l.counters.zeroBytes.Add(to - from)
	if (to-1)/zeroSyncBytes*zeroSyncBytes < from {
		return nil
	}
	return f.Datasync()
}

// keepsReleased returns the stale bytes of a released file. It returns false if the file should be deleted instead of
// erased.
func (p *pool) keepsReleased(name string) (stale contents, keep bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// The flusher may already count on this file, and another program could take the space of a deleted file.
	stale, needed := p.erasing.released[name], p.full || p.segments().Unreserved() <= 1
	return stale, !p.erasing.on || needed || !p.newFileIsCheaper(stale)
}

// Seal ends the current segment, so that all existing records are in sealed segments. It returns the number of the last
// sealed segment. It does not use the reserved segment. Errors: ErrDiskFull, and the errors of Submit.
func (l *Log) Seal() (seq uint64, err error) {
	err = l.submitInternal(func(w *flusher) error {
		for taken := true; taken && len(l.segs) > 0; { // a segment that was taken in advance may not be erased
			taken, seq = len(w.next) > 0, l.segs[len(l.segs)-1].seq
			w.flush()
			if err := errors.Join(l.Err(), w.rotate(false)); err != nil {
				return err
			}
			w.beginFrame()
			w.sync = true
		}
		return nil
	})
	return seq, err
}

// entryBytesMin is the size of the data of the smallest entry that EraseShared looks for.
const entryBytesMin = 56

// EraseShared is like Punch, but leaves no byte of any entry outside the live extents, unless the entry has fewer than
// 56 bytes. Each live extent must be the extent of a Place. EraseShared writes only where it finds such bytes, and also
// works if the file system cannot punch holes.
func (l *Log) EraseShared(seq uint64, live []Extent) (space int64, err error) {
	return l.trim("erase", seq, live, l.eraseShared)
}

// shortTailDivisor divides the size of a segment to give the longest unused end that EraseShared does not punch. A file
// with a hole cannot be reused.
const shortTailDivisor = 16

func (l *Log) eraseShared(seq uint64, r *sharedReader, live []Extent) error {
	if r.packed != nil {
		if err := r.packed.mendEnd(); err != nil {
			return err
		}
	}
	from, keep, err := r.bounds(live)
	if err != nil {
		return err
	}
	e := gapEraser{sharedReader: r, key: newSegKey(l.id, seq), end: keep[len(keep)-1].Pos, punches: true}
	for _, next := range keep {
		// Between two entries of an original file, a third entry needs its own header and precedes another header. The
		// gap of a frame's header or of a hard state is smaller, so a segment without deleted entries is hardly read.
		least := int64(entryBytesMin)
		if r.packed == nil && next.Pos < e.end {
			least += 2 * headerBytes
		}
		if next.Pos-from >= least {
			if err := e.eraseGap(from, next.Pos); err != nil {
				return err
			}
		}
		from = next.end()
	}
	if err := e.clearParts(); err != nil {
		return err
	}
	return r.file.Datasync() // an earlier attempt may have left changes, even if this attempt has found nothing
}

// gapEraser erases the gaps between the live extents of one file. All positions are those of the file.
type gapEraser struct {
	*sharedReader
	key     segKey
	end     int64 // the end of the file's data
	punches bool
	parts   []Extent // what remains to be examined; it is read together
}

// eraseGap punches the whole pages of a gap, and examines the other bytes.
func (e *gapEraser) eraseGap(from, to int64) error {
	shortTail := e.packed == nil && to == e.end && to-from <= e.end/shortTailDivisor
	lo, hi := pageCeil(from), pageFloor(to)
	if lo < hi && e.punches && !shortTail {
		err := vfs.Punch(e.file, lo, hi-lo)
		if e.punches = !errors.Is(err, errors.ErrUnsupported); e.punches {
			return cmp.Or(err, e.examine(from, lo), e.examine(hi, to))
		}
	}
	return e.examine(from, to)
}

func (e *gapEraser) examine(from, to int64) error {
	for from < to {
		end := min(to, pageFloor(from)+spanBytesMax)
		if len(e.parts) > 0 && end-e.parts[0].Pos > spanBytesMax {
			if err := e.clearParts(); err != nil {
				return err
			}
		}
		e.parts, from = append(e.parts, Extent{from, end - from}), end
	}
	return nil
}

// clearParts reads the parts, and overwrites those that may hold bytes of an entry.
func (e *gapEraser) clearParts() error {
	pieces, err := e.readDirect(e.parts)
	e.parts = e.parts[:0]
	for _, p := range pieces {
		if err == nil && (e.packed != nil || !e.holdsNoEntry(p.Data, p.Pos)) {
			err = clearPages(e.file, p.Data, p.Pos)
		}
	}
	return err
}

// holdsNoEntry reports whether the bytes b, which were read at pos, consist of other kinds of record, followed by zeros
// or by the header of the next entry.
func (e *gapEraser) holdsNoEntry(b []byte, pos int64) bool {
	at, size := align(pos)-pos, int64(len(b))
	for h := (header{}); at+headerBytes <= size && h.get(b[at:], e.key, pos+at); at += recordBytes(int(h.size)) {
		if h.kind == KindEntry || h.kind == kindMoved {
			return at+headerBytes == size
		}
	}
	return at <= size && !slices.ContainsFunc(b[at:], func(c byte) bool { return c != 0 })
}

// clearPages overwrites the bytes b, which were read at pos, with zeros. It skips the pages that hold only zeros.
func clearPages(f vfs.File, b []byte, pos int64) error {
	for len(b) > 0 {
		n := min(int64(len(b)), pageBytes-pos%pageBytes)
		if !slices.Equal(b[:n], zeroPage[:n]) {
			if n < pageBytes { // otherwise the kernel reads the page without a turn of the scheduler
				vfs.Load(f, pos, n)
			}
			if _, err := f.WriteAt(zeroPage[:n], pos); err != nil {
				return err
			}
		}
		b, pos = b[n:], pos+n
	}
	return nil
}
