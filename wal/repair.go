package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"time"

	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/wal/vfs"
)

// This file finds and replaces damaged data in a log that is open. See "Damage" in doc.go.

// ErrWrongCopy is returned by Restore for data that cannot be the entry that it is meant to replace.
var ErrWrongCopy = errors.New("wal: the copy does not match the damaged entry")

// unknownSum is the payload checksum of a rewritten entry whose data is lost. Such a record has no payload, and the
// checksum of an empty payload is 0, so the record stays damaged.
const unknownSum = 1

// Damaged lists the entries whose data Open found damaged or missing. It is empty unless Open salvaged the log.
func (l *Log) Damaged() []Run { return l.damaged }

// badSectorPatience is how long a disk must refuse to read a segment before the damage counts as permanent.
const badSectorPatience = time.Minute

// badSegment is a segment that the disk has refused to read.
type badSegment struct {
	name  string
	since time.Time
}

// Permanent reports whether err means that an entry's data in this log is lost for good. Wrong bytes are. A bad sector
// is only once reads of its segment have failed for a minute, because the disk may recover.
func (l *Log) Permanent(err error) bool {
	damage, ok := errors.AsType[*DamageError](err)
	if !ok || !damage.BadSector {
		return ok
	}
	bad := l.badSegment.Load()
	if bad == nil || bad.name != damage.File {
		l.badSegment.Store(&badSegment{damage.File, time.Now()})
		return false
	}
	return time.Since(bad.since) >= badSectorPatience
}

// Verified is the result of Verify.
type Verified struct {
	Next         uint64         // the first entry that was not checked
	Bytes, Reads int64          // the cost of the check
	Damaged      []*DamageError // one error for each damaged entry, in the order of the entries
}

// Verify checks the entries [lo, hi) of a stream on the disk, bypassing the page cache. It checks at most maxBytes of
// data, but at least one entry. Damage is a result and not an error. Errors: ErrCompacted, ErrUnavailable, disk errors.
func (l *Log) Verify(id, lo, hi uint64, maxBytes int64) (Verified, error) {
	return l.View(iosched.Repair, 0).Verify(id, lo, hi, maxBytes)
}

// Verify implements Log.Verify for a class.
func (v View) Verify(id, lo, hi uint64, maxBytes int64) (out Verified, err error) {
	l := v.log
	locs, err := l.locate(id, lo, max(hi, lo+1), maxBytes)
	if err != nil {
		return out, err
	}
	defer l.unpin(locs)
	var disk vfs.OnDisk
	for rest := locs; len(rest) > 0; {
		part := rest[:countNearby(rest)]
		rest, disk.File = rest[len(part):], patchedFile{v.file(part[0].seg.file)}
		start, last := part[0].at.pos(), part[len(part)-1]
		buf := make([]byte, last.at.pos()+last.at.bytes()-start)
		if _, err := disk.ReadAt(buf, start); err != nil && !errors.Is(err, io.EOF) {
			return out, fmt.Errorf("wal: cannot verify stream %d: %w", id, err)
		}
		for i := range part {
			_, err := decodeRecord(id, &part[i], buf, start)
			if damage, ok := errors.AsType[*DamageError](err); ok {
				out.Damaged = append(out.Damaged, damage)
			}
		}
		out.Next = last.index + 1
		out.Bytes += int64(len(buf))
		out.Reads++
	}
	return out, nil
}

// Remains returns what the log holds of a damaged entry. The data has the right length, but any byte may be wrong. If
// the entry's header is damaged too, ok is false.
func (l *Log) Remains(id, index uint64) (r Record, ok bool, err error) {
	locs, err := l.locate(id, index, index+1, 0)
	if err != nil {
		return r, false, err
	}
	defer l.unpin(locs)
	h, data, err := remains(id, &locs[0])
	r = Record{Stream: id, Kind: KindEntry, Type: h.typ, Index: index, Term: h.term, Data: data}
	return r, err == nil && !h.isUnknown(), err
}

// isUnknown reports whether h describes an entry whose size and checksum are lost.
func (h *header) isUnknown() bool { return h.size == 0 && h.dataSum == unknownSum }

// remains reads a record without verifying its payload. For a damaged header, it returns a header for unknown data.
func remains(id uint64, w *loc) (h header, data []byte, err error) {
	buf := make([]byte, headerBytes+int(w.at.size))
	disk := vfs.OnDisk{File: patchedFile{w.seg.file}}
	if _, err := disk.ReadAt(buf, w.at.pos()); err != nil && !errors.Is(err, io.EOF) {
		return h, nil, err
	}
	if h.get(buf, w.seg.segKey, w.at.pos()) && h.describes(id, w) {
		return h, buf[headerBytes:], nil
	}
	return header{dataSum: unknownSum, stream: id, index: w.index, term: w.term}, nil, nil
}

// Restore durably replaces damaged entries of one stream with good copies, which it writes to the end of the log. The
// records must be consecutive entries. A copy must have the term of the damaged entry, and also its type and checksum
// if the log still has them. Otherwise Restore writes nothing and returns ErrWrongCopy. Other errors: ErrCompacted,
// ErrUnavailable, ErrDiskFull.
func (l *Log) Restore(copies []Record) error {
	if l.Full() {
		return ErrDiskFull
	}
	l.reclaim.Lock()
	defer l.reclaim.Unlock()
	id, lo := copies[0].Stream, copies[0].Index
	locs, err := l.locate(id, lo, lo+uint64(len(copies)), indexMax)
	if err != nil {
		return err
	}
	defer l.unpin(locs)
	moves := make([]movedEntry, len(locs))
	for i := range locs {
		was, _, err := remains(id, &locs[i])
		if err != nil {
			return err
		}
		c := &copies[i]
		moves[i] = newMovedEntry(c)
		sameEntry := c.Index == locs[i].index && c.Term == locs[i].term
		sameData := was.typ == c.Type && was.dataSum == moves[i].dataSum && int(was.size) == len(c.Data)
		fits := sameEntry && (was.isUnknown() || sameData)
		if !fits && !mutant.AnyCopy.On() {
			return fmt.Errorf("entry %d of stream %d: %w", c.Index, id, ErrWrongCopy)
		}
	}
	return l.writeMoved(locs, moves)
}

// RestoreShared durably writes good copies of damaged extents to a shared segment. The field Pos of each piece is the
// extent's position. If the segment's file is missing or cannot be used, RestoreShared creates a new file, in which
// all other extents are still damaged. The caller must verify the copies, and must refer to the extents until
// RestoreShared returns.
func (l *Log) RestoreShared(seq uint64, pieces []Piece) error {
	l.trimming.Lock()
	defer l.trimming.Unlock()
	l.stopPacking(seq)
	l.reclaim.Lock()
	defer l.reclaim.Unlock()
	if _, shared := l.shared.get(seq); !shared && l.sealed(seq) != nil { // Open has replaced the missing file
		if err := l.share([]uint64{seq}); err != nil {
			return err
		}
	}
	extents := make([]Extent, len(pieces))
	for i, p := range pieces {
		extents[i] = Extent{p.Pos, int64(len(p.Data))}
	}
	r, err := l.View(iosched.Metadata, 0).openShared(seq)
	if err == nil {
		if extents, err = r.translate(extents); err != nil && r.packed.lost == nil {
			return errors.Join(err, r.close())
		} else if err != nil { // a sorted table has lost the rows of these extents
			return errors.Join(r.unpack(pieces), r.close())
		}
	}
	if err == nil {
		defer l.shared.addReader(seq, -1)
		pieces = slices.Clone(pieces)
		for i := range pieces {
			pieces[i].Pos = extents[i].Pos
		}
		// An earlier call may have failed to make the file's name durable.
		return writeDurably(l.opts.FS, r.name, r.file, true, pieces)
	}
	if f, _ := l.shared.get(seq); f.inLog || !l.Permanent(err) {
		return err // CheckFiles restores the file of a segment that is still in the log
	}
	if err := errors.Join(l.opts.FS.RemoveAll(l.sharedPath(seq, true)), l.syncNames()); err != nil {
		return err
	}
	f, err := l.opts.FS.Create(l.sharedPath(seq, false))
	if err != nil {
		return err
	}
	l.shared.put(seq, sharedFile{})
	return writeDurably(l.opts.FS, l.sharedPath(seq, false), f, true, pieces)
}

// unpack replaces a sorted file whose table has lost rows. The new file has the given pieces and all readable extents
// at their original positions. Until the sorted file is removed, a restart keeps that file instead.
func (r *sharedReader) unpack(pieces []Piece) error {
	l := r.log
	disk := l.opts.FS
	tmp := r.name + tmpSuffix
	name := l.sharedPath(r.seq, false)
	if err := disk.RemoveAll(tmp); err != nil {
		return err
	}
	f, err := disk.Create(tmp)
	if err != nil {
		return err
	}
	if err = r.copyRows(f); err != nil {
		err = errors.Join(err, f.Close())
	} else if err = writeDurably(disk, tmp, f, false, pieces); err == nil {
		err = disk.Rename(tmp, name)
	}
	if err == nil {
		if err = l.syncNames(); err == nil {
			err = disk.Remove(r.name)
		}
	}
	if _, statErr := disk.Stat(r.name); err != nil && statErr == nil {
		return errors.Join(err, disk.RemoveAll(tmp), disk.RemoveAll(name))
	}
	l.shared.put(r.seq, sharedFile{})
	return cmp.Or(err, l.syncNames())
}

// copyRows writes the extents that the table of a packed file still lists to their original positions in f.
func (r *sharedReader) copyRows(f vfs.File) error {
	vfs.Load(r.file, r.packed.data.Pos, r.packed.data.Bytes)
	for _, row := range r.packed.all {
		data, err := r.readRange(row.at, row.Bytes)
		if err == nil {
			_, err = f.WriteAt(data, row.Pos)
		} else if r.log.Permanent(err) {
			continue
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Files is the result of CheckFiles.
type Files struct {
	Shared    map[uint64]bool // the shared segments whose files exist
	Recreated []string        // the deleted segment files that were created again
	Truncated []Run           // the entries of the segments whose files have become shorter
}

// CheckFiles looks for files of the log that were deleted, replaced or truncated while the log was open. It creates a
// deleted or replaced segment file again, from the descriptor that the log still has. If a catalog file is damaged, the
// next SaveCatalog replaces that file. CheckFiles reads one page of each segment.
func (l *Log) CheckFiles() (out Files, err error) {
	l.trimming.Lock()
	defer l.trimming.Unlock()
	l.reclaim.Lock()
	defer l.reclaim.Unlock()
	if err := l.checkReady(); err != nil {
		return out, fmt.Errorf("wal: cannot check the next segment: %w", err)
	}
	l.mu.RLock()
	segs := slices.Clone(l.segs)
	l.mu.RUnlock()
	for _, s := range segs {
		if err := l.checkFile(s, &out); err != nil {
			return out, fmt.Errorf("wal: cannot check segment %d: %w", s.seq, err)
		}
	}
	names, err := l.opts.FS.List(l.opts.Dir)
	if err != nil {
		return out, err
	}
	out.Shared = map[uint64]bool{}
	for _, name := range names {
		if seq, _, ok := parseSharedName(name); ok {
			out.Shared[seq] = true
		}
	}
	if _, _, err := readFormat(l.opts.FS, l.opts.Dir); errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrCorrupt) ||
		errors.Is(err, ErrFormat) {
		out.Recreated = append(out.Recreated, path.Join(l.opts.Dir, formatName))
		if err := writeFormat(l.opts.FS, l.opts.Dir, l.id, l.version); err != nil {
			return out, err
		}
	}
	_, err = l.loadCatalog()
	return out, err
}

// checkReady handles a deleted or truncated file of the segment that the log uses next, because a crash would lose the
// log. The log continues in that segment at once, so that checkFile finds it.
func (l *Log) checkReady() error {
	l.pool.mu.Lock()
	ready := l.pool.ready
	l.pool.mu.Unlock()
	if ready == nil {
		return nil
	}
	size, err := l.opts.FS.Stat(path.Join(l.opts.Dir, segmentName(ready.seq)))
	if !errors.Is(err, fs.ErrNotExist) && (err != nil || size >= ready.size) {
		return nil
	}
	if err := l.submitInternal((*flusher).abandonSegment); !errors.Is(err, ErrDiskFull) {
		return err
	}
	return nil // the other files must be checked on a full disk too
}

// checkFile handles a segment whose file is missing or too short; l.reclaim is held.
func (l *Log) checkFile(s *segment, out *Files) error {
	name := path.Join(l.opts.Dir, segmentName(s.seq))
	if _, shared := l.shared.get(s.seq); shared {
		name = l.sharedPath(s.seq, false)
	}
	size, err := l.opts.FS.Stat(name)
	missing := errors.Is(err, fs.ErrNotExist) || err == nil && l.replaced(s, name)
	if !missing && (err != nil || size >= s.size) {
		return err
	}
	if l.sealed(s.seq) == nil {
		if err := l.submitInternal((*flusher).abandonSegment); err != nil {
			return err
		}
	}
	if !missing {
		in, _ := l.Next(s.seq - 1)
		out.Truncated = append(out.Truncated, in.Runs...)
		return nil
	}
	out.Recreated = append(out.Recreated, name)
	return l.recreate(s, name)
}

// replaced reports whether the file with the given name is not the file that the log has open for s. It compares the
// segment's newest bytes. Other checks report a file that cannot be read.
func (l *Log) replaced(s *segment, name string) bool {
	f, err := l.opts.FS.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	l.mu.RLock()
	n := min(s.end, pageBytes)
	at := s.end - n
	l.mu.RUnlock()
	open, named := make([]byte, n), make([]byte, n)
	_, openErr := s.file.ReadAt(open, at)
	_, err = f.ReadAt(named, at)
	return openErr == nil && err == nil && !slices.Equal(open, named)
}

// abandonSegment continues the log in a new segment.
func (w *flusher) abandonSegment() error {
	if err := w.rotate(false); err != nil {
		return err
	}
	w.beginFrame()
	w.sync = true
	return nil
}

// recreate copies a sealed segment whose file was deleted to a new file with the given name.
func (l *Log) recreate(s *segment, name string) error {
	disk, tmp := l.opts.FS, name+tmpSuffix
	f, _, err := openOrCreate(disk, tmp)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(f, 0), io.NewSectionReader(s.file, 0, s.size))
	if err = errors.Join(err, f.Datasync(), f.Close()); err == nil {
		err = disk.Rename(tmp, name)
	}
	if err != nil {
		return errors.Join(err, disk.RemoveAll(tmp))
	}
	return l.syncNames()
}
