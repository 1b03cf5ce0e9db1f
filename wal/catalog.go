package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"syscall"

	"dyno/internal/iosched"
	"dyno/wal/vfs"
)

// catalog describes the log at one durable position: its segments, and each stream's hard state and entries, without
// the entries' data. See "Damage" in doc.go.
type catalog struct {
	at       point
	segments []catalogSegment // oldest first; the last one ends at the catalog's position
	streams  []catalogStream
}

type catalogSegment struct {
	seq       uint64
	end, size int64
}

type catalogStream struct {
	id, first, last, prevTerm uint64
	state                     State
	stateSeg, truncateSeg     uint64
	terms                     []termStart // ascending; empty if the stream has no entries
}

// termStart is the index of a stream's first live entry of one term.
type termStart struct{ index, term uint64 }

const (
	catalogMagic       = "dyno-cat"
	catalogVersion     = 1
	catalogHeaderBytes = 20
	catalogCopies      = 2
)

// catalogWriter tracks which catalog file is written next. Log.reclaim guards it.
type catalogWriter struct {
	next    int   // the file that holds the older catalog
	records int64 // the number of records that the log had written when the last catalog was taken
	current int   // how many files describe the log with that number of records
}

func (l *Log) catalogPath(k int) string { return path.Join(l.opts.Dir, fmt.Sprintf("CATALOG-%d", k)) }

// SaveCatalog durably records what the log holds, so that Open can salvage the log if any byte that has been written so
// far is damaged later (see Options.Salvage). It overwrites the older of two files, and does nothing if both files are
// current. It blocks on I/O.
func (l *Log) SaveCatalog() error {
	l.reclaim.Lock()
	defer l.reclaim.Unlock()
	w := &l.catalogs
	if n := l.counters.records.Load(); n != w.records {
		w.records, w.current = n, 0
	}
	if w.current == catalogCopies {
		return nil
	}
	var c *catalog
	err := l.submitInternal(func(w *flusher) (err error) {
		c, err = w.catalog()
		return err
	})
	if err == nil && len(c.segments) > 0 {
		err = overwriteOrReplace(l.disk(iosched.Metadata), l.catalogPath(w.next), c.encode(l.id))
	}
	if err != nil {
		return fmt.Errorf("wal: cannot save the catalog: %w", err)
	}
	w.next, w.current = (w.next+1)%catalogCopies, w.current+1
	return nil
}

// overwriteOrReplace is like overwrite, but replaces an old file after an I/O error. A write to a part of a block first
// reads that block, so a bad sector would make every later write fail. A crash may leave no file.
func overwriteOrReplace(disk vfs.FS, name string, b []byte) error {
	f, created, err := openOrCreate(disk, name)
	if err != nil {
		return err
	}
	err = writeDurably(disk, name, f, created, []Piece{{Data: b}})
	if !created && errors.Is(err, syscall.EIO) && disk.Remove(name) == nil {
		return overwrite(disk, name, b)
	}
	return err
}

// overwrite durably writes b at the start of a file, which it creates if necessary.
func overwrite(disk vfs.FS, name string, b []byte) error {
	f, created, err := openOrCreate(disk, name)
	if err != nil {
		return err
	}
	return writeDurably(disk, name, f, created, []Piece{{Data: b}})
}

func openOrCreate(disk vfs.FS, name string) (f vfs.File, created bool, err error) {
	if f, err = disk.Open(name); errors.Is(err, fs.ErrNotExist) {
		f, err = disk.Create(name)
		return f, true, err
	}
	return f, false, err
}

// writeDurably writes pieces to the open file with the given name, syncs it and closes it.
func writeDurably(disk vfs.FS, name string, f vfs.File, created bool, pieces []Piece) error {
	for _, p := range pieces {
		if _, err := f.WriteAt(p.Data, p.Pos); err != nil {
			return errors.Join(err, f.Close())
		}
	}
	if err := errors.Join(f.Datasync(), f.Close()); err != nil || !created {
		return err
	}
	return disk.SyncDir(path.Dir(name))
}

// catalog syncs the log and describes it.
func (w *flusher) catalog() (*catalog, error) {
	if w.dirty {
		if err := w.syncSegment(); err != nil {
			return nil, err
		}
	}
	c := &catalog{at: w.durable, streams: make([]catalogStream, 0, len(w.l.streams))}
	for _, s := range w.l.segs {
		if s.seq < c.at.seq {
			c.segments = append(c.segments, catalogSegment{s.seq, s.end, s.size})
		} else if s.seq == c.at.seq {
			c.segments = append(c.segments, catalogSegment{s.seq, c.at.off, s.size})
		}
	}
	for _, st := range w.l.streams {
		if st.live {
			c.streams = append(c.streams, catalogStream{
				st.id, st.first, st.last, st.prevTerm, st.state, st.stateSeg, st.truncateSeg, st.termStarts(),
			})
		}
	}
	return c, nil
}

// termStarts lists the first live entry of each term.
func (st *stream) termStarts() (list []termStart) {
	for i := range st.runs {
		if r := &st.runs[i]; i == 0 || r.term != st.runs[i-1].term {
			list = append(list, termStart{r.first, r.term})
		}
	}
	return list
}

func (c *catalog) encode(id logID) []byte {
	b := append([]byte(catalogMagic), make([]byte, catalogHeaderBytes-len(catalogMagic))...)
	put := func(values ...uint64) {
		for _, v := range values {
			b = binary.AppendUvarint(b, v)
		}
	}
	put(uint64(len(c.segments)))
	for _, s := range c.segments {
		put(s.seq, uint64(s.end), uint64(s.size))
	}
	put(uint64(len(c.streams)))
	for _, s := range c.streams {
		put(s.id, s.first, s.last, s.prevTerm, s.state.Term, s.state.Vote, s.state.Commit, s.stateSeg, s.truncateSeg)
		put(uint64(len(s.terms)))
		for _, t := range s.terms {
			put(t.index, t.term)
		}
	}
	binary.LittleEndian.PutUint32(b[12:], catalogVersion)
	binary.LittleEndian.PutUint32(b[16:], uint32(len(b)))
	binary.LittleEndian.PutUint32(b[8:], sum(slices.Concat(id[:], b[12:])))
	return b
}

// decodeCatalog returns nil unless b begins with a valid catalog of the log with the given id.
func decodeCatalog(b []byte, id logID) *catalog {
	if len(b) < catalogHeaderBytes || string(b[:len(catalogMagic)]) != catalogMagic {
		return nil
	}
	size := int(binary.LittleEndian.Uint32(b[16:]))
	if size < catalogHeaderBytes || size > len(b) || binary.LittleEndian.Uint32(b[12:]) != catalogVersion {
		return nil
	}
	if checksum := binary.LittleEndian.Uint32(b[8:]); checksum != sum(slices.Concat(id[:], b[12:size])) {
		return nil
	}
	b = b[catalogHeaderBytes:size]
	next := func() uint64 {
		v, n := binary.Uvarint(b)
		b = b[max(n, 0):]
		return v
	}
	c := &catalog{}
	for range min(next(), uint64(size)) {
		s := catalogSegment{next(), int64(next()), int64(next())}
		c.segments, c.at = append(c.segments, s), point{s.seq, s.end}
	}
	for range min(next(), uint64(size)) {
		s := catalogStream{next(), next(), next(), next(), State{next(), next(), next()}, next(), next(), nil}
		for range min(next(), uint64(size)) {
			s.terms = append(s.terms, termStart{next(), next()})
		}
		c.streams = append(c.streams, s)
	}
	return c
}

// loadCatalog returns the newest valid catalog, or an empty catalog if there is none. It also determines which file
// SaveCatalog writes next. The caller holds l.reclaim or is opening the log.
func (l *Log) loadCatalog() (newest *catalog, err error) {
	newest = &catalog{}
	valid := 0
	for k := range catalogCopies {
		b, err := readWhole(l.opts.FS, l.catalogPath(k))
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, ErrCorrupt) {
			return nil, err
		}
		if c := decodeCatalog(b, l.id); c != nil {
			valid++
			if c.at.after(newest.at) {
				newest, l.catalogs.next = c, (k+1)%catalogCopies
			}
		}
	}
	l.catalogs.current = min(l.catalogs.current, valid)
	return newest, nil
}

// readWhole reads a file from the disk, bypassing the page cache.
func readWhole(disk vfs.FS, name string) ([]byte, error) {
	f, err := disk.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil || size == 0 {
		return nil, err
	}
	b := make([]byte, size)
	_, err = (&vfs.OnDisk{File: f}).ReadAt(b, 0)
	return b, badSector(name, 0, err)
}
