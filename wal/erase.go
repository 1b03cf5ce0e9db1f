package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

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
}

func (e *erasing) stop(err error) {
	e.on, e.err = false, fmt.Errorf("wal: cannot erase a spare segment: %w", err)
}

// SyncNames makes the deletion of segments durable.
func (l *Log) SyncNames() error { return l.syncNames() }

// EraseSpares starts or stops erasing the files that hold no live segment. While erasing is on, the log also erases
// each released file before it uses the file again.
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
	return len(p.released)+len(p.reusable)+p.erasing.leaving == 0 && (p.ready == nil || p.ready.stale == erased) &&
		p.staleSpare() == nil, errors.Join(p.erasing.err, p.err)
}

func (p *pool) noteLeaving(segments int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.erasing.leaving += segments
}

func (p *pool) staleSpare() *spare {
	if i := slices.IndexFunc(p.spares, func(s *spare) bool { return s.stale != erased }); i >= 0 {
		return p.spares[i]
	}
	return nil
}

// eraseOne erases or deletes one of the pool's files, if erasing is on.
func (p *pool) eraseOne() (worked bool) {
	p.mu.Lock()
	ready, sp, on := p.ready, p.staleSpare(), p.erasing.on
	if ready != nil && (!on || ready.stale == erased || p.wanted) {
		ready = nil
	}
	surplus := ready == nil && sp != nil && on && len(p.spares) > p.sparesWanted()
	if p.filling = ready != nil; surplus {
		p.remove(sp)
	}
	p.mu.Unlock()
	var err error
	left := erased
	switch {
	case ready != nil: // the flusher may need the file at any time, so each call erases only its last stale bytes
		end := ready.stale.staleBytes(ready.size)
		left.end = max(end-zeroUrgentBytes, 0)
		err = p.l.overwrite(ready.file, left.end, end)
	case !on || sp == nil:
		return false
	case surplus:
		err = p.l.removeSegment(sp.name)
	default:
		err = p.l.overwriteFile(sp.name, sp.stale)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch p.filling = false; {
	case err != nil:
		p.erasing.stop(err)
	case ready != nil:
		ready.stale = left
	default:
		sp.stale = erased
	}
	p.changed.Broadcast()
	return true
}

// eraseReleased erases a released file that the pool wants to keep, if erasing is on. It returns false if the file
// should be deleted instead, because a new file is cheaper.
func (p *pool) eraseReleased(name string) (left contents, keep bool) {
	p.mu.Lock()
	// The flusher may already count on this file, and another program could take the space of a deleted file.
	left, on, needed := p.erasing.released[name], p.erasing.on, p.full || p.count() <= p.reserved()+1
	p.mu.Unlock()
	size := p.l.opts.SegmentBytes
	if !on {
		return left, true
	}
	if !needed && left.staleBytes(size) > size/2 {
		return left, false
	}
	if err := p.l.overwriteFile(name, left); err != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.erasing.stop(err)
		return left, true
	}
	return erased, true
}

func (l *Log) overwriteFile(name string, c contents) error {
	f, err := l.opts.FS.Open(path.Join(l.opts.Dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return errors.Join(l.overwrite(f, 0, c.staleBytes(l.opts.SegmentBytes)), f.Close())
}

func (l *Log) overwrite(f vfs.File, at, end int64) error {
	for ; at < end; at += zeroSyncBytes {
		n := min(zeroSyncBytes, end-at)
		if err := vfs.Zeros(f, at, n); err != nil {
			return err
		}
		l.counters.zeroBytes.Add(n)
		if err := f.Datasync(); err != nil {
			return err
		}
	}
	return nil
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

// entryBytesMin is the size of the smallest entry that EraseShared looks for.
const entryBytesMin = headerBytes + alignBytes

// EraseShared is like Punch, but leaves no byte of any entry outside the live extents, unless the entry has fewer than
// 56 bytes. It writes only where it finds such bytes, and also works if the file system cannot punch holes.
func (l *Log) EraseShared(seq uint64, live []Extent) (space int64, err error) {
	return l.trim("erase", seq, live, l.eraseShared)
}

func (l *Log) eraseShared(seq uint64, r *sharedReader, live []Extent) error {
	if err := l.punch(seq, r, live); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	from, keep, err := r.bounds(live)
	if err != nil {
		return err
	}
	buf := make([]byte, 1<<20)
	for _, e := range keep {
		for gap := e.Pos - from; gap >= entryBytesMin && from < e.Pos; from += int64(len(buf)) {
			b := buf[:min(int64(len(buf)), e.Pos-from)]
			if _, err := r.file.ReadAt(b, from); err != nil {
				return err
			}
			if r.packed == nil && int64(len(b)) == gap && holdsNoEntry(b, newSegKey(l.id, seq), from) {
				break
			}
			if err := clearPages(r.file, b, from); err != nil {
				return err
			}
		}
		from = e.end()
	}
	return r.file.Datasync()
}

// holdsNoEntry reports whether the bytes between two live entries, which begin at pos, consist of other kinds of record
// and the header of the second entry.
func holdsNoEntry(b []byte, key segKey, pos int64) bool {
	at := align(pos) - pos
	for h := (header{}); at+headerBytes < int64(len(b)); at += recordBytes(int(h.size)) {
		if !h.get(b[at:], key, pos+at) || h.kind == KindEntry || h.kind == kindMoved {
			return false
		}
	}
	return at+headerBytes == int64(len(b))
}

// clearPages overwrites the bytes b, which were read at pos, with zeros. It skips the pages that hold only zeros.
func clearPages(f vfs.File, b []byte, pos int64) error {
	for len(b) > 0 {
		n := min(int64(len(b)), pageBytes-pos%pageBytes)
		if !slices.Equal(b[:n], zeroPage[:n]) {
			if _, err := f.WriteAt(zeroPage[:n], pos); err != nil {
				return err
			}
		}
		b, pos = b[n:], pos+n
	}
	return nil
}
