package wal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"dyno/internal/mutant"
	"dyno/wal/vfs"
)

// This file frees the space of deleted entries in a shared segment. It either punches holes or copies the remaining
// entries into a new file (packing).

// Punch frees all whole pages of a released shared segment that lie outside the live extents (the byte ranges that the
// caller still needs). The caller must first remove all durable references to bytes outside the live extents. Punch
// needs no free space. It returns the disk space that the segment uses afterwards, or errors.ErrUnsupported if the file
// system cannot punch holes.
func (l *Log) Punch(seq uint64, live []Extent) (space int64, err error) {
	return l.trim("punch", seq, live, l.punch)
}

// Pack copies the live extents of a released shared segment to a new file and deletes the old file. ReadShared still
// finds the extents at their old positions. The caller must first remove all durable references to bytes outside the
// live extents. Pack needs free space for the copy. It returns the disk space that the segment uses afterwards.
func (l *Log) Pack(seq uint64, live []Extent) (space int64, err error) {
	return l.trim("pack", seq, live, l.pack)
}

func (l *Log) trim(
	op string, seq uint64, live []Extent, do func(uint64, *sharedReader, []Extent) error,
) (int64, error) {
	l.trimming.Lock()
	defer l.trimming.Unlock()
	if _, err := l.released(seq); err != nil {
		return 0, fmt.Errorf("wal: cannot %s segment %d: %w", op, seq, err)
	}
	r, err := l.openShared(seq)
	if err != nil {
		return 0, err
	}
	live = slices.SortedFunc(slices.Values(live), func(a, b Extent) int { return cmp.Compare(a.Pos, b.Pos) })
	err = errors.Join(do(seq, r, live), r.file.Close())
	f, _ := l.shared.get(seq)
	space := l.measure(seq, f) // even a failed attempt may have freed some space
	if err != nil {
		return space, fmt.Errorf("wal: cannot %s segment %d: %w", op, seq, err)
	}
	return space, nil
}

func (l *Log) punch(_ uint64, r *sharedReader, live []Extent) error {
	keep, err := r.translate(live)
	if err != nil {
		return err
	}
	size, err := r.file.Size()
	if err != nil {
		return err
	}
	from := int64(0)
	if r.table != nil {
		from = packTableBytes(len(r.table.extents))
	}
	for _, e := range append(slices.Clip(keep), Extent{Pos: size}) {
		to := pageFloor(e.Pos)
		if mutant.PunchTooMuch.On() {
			to = pageCeil(e.Pos)
		}
		if to > from {
			if err := vfs.Punch(r.file, from, to-from); err != nil {
				return err
			}
		}
		from = max(from, pageCeil(e.end()))
	}
	return nil
}

// pack replaces a segment's file with a packed copy. The new file is durable under its final name before the old file
// is removed, so a power cut leaves the old file, the new file or both.
func (l *Log) pack(seq uint64, r *sharedReader, live []Extent) error {
	disk, name := l.opts.FS, l.sharedPath(seq, true)
	err := l.writePacked(name+tmpSuffix, seq, r, live)
	if err == nil {
		err = disk.Rename(name+tmpSuffix, name)
	}
	if err != nil {
		return errors.Join(err, disk.RemoveAll(name+tmpSuffix))
	}
	if r.name != name {
		if err := l.dropUnpacked(seq); err != nil {
			return errors.Join(err, l.keepUnpacked(seq))
		}
	}
	l.shared.put(seq, sharedFile{packed: true})
	l.counters.packedBytes.Add(totalBytes(live))
	return nil
}

// dropUnpacked removes a segment's original file after Pack has created the packed copy.
func (l *Log) dropUnpacked(seq uint64) error {
	if !mutant.PackNoDirSync.On() {
		if err := l.syncNames(); err != nil {
			return err
		}
	}
	return l.opts.FS.Remove(l.sharedPath(seq, false))
}

// keepUnpacked removes the packed copy of a segment whose original could not be removed.
func (l *Log) keepUnpacked(seq uint64) error {
	if _, err := l.opts.FS.Stat(l.sharedPath(seq, false)); err != nil {
		return err
	}
	return l.opts.FS.RemoveAll(l.sharedPath(seq, true))
}

func (l *Log) writePacked(name string, seq uint64, r *sharedReader, live []Extent) (err error) {
	if err := l.opts.FS.RemoveAll(name); err != nil {
		return err
	}
	out, err := l.opts.FS.Create(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	table := encodePackTable(newSegKey(l.id, seq), live)
	if _, err := out.WriteAt(table, 0); err != nil {
		return err
	}
	for pos := int64(len(table)); len(live) > 0; {
		n, bytes := 1, live[0].Bytes
		for ; n < len(live) && bytes+live[n].Bytes <= spanBytesMax; n++ {
			bytes += live[n].Bytes
		}
		pieces, err := r.read(live[:n])
		if err != nil {
			return err
		}
		bufs := make([][]byte, n)
		for i := range pieces {
			bufs[i] = pieces[i].Data
		}
		if _, err := out.Writev(bufs, pos); err != nil {
			return err
		}
		pos, live = pos+bytes, live[n:]
	}
	if mutant.PackNoSync.On() {
		return nil
	}
	return out.Datasync()
}

func totalBytes(extents []Extent) (n int64) {
	for _, e := range extents {
		n += e.Bytes
	}
	return n
}

// packTable is the header of a packed segment; doc.go describes its format.
type packTable struct {
	extents []Extent // the extents' positions in the original file, in ascending order
	at      []int64  // position of each extent in the packed file
}

const (
	packMagic       = "dyno-pak"
	packHeaderBytes = 16
	packRowBytes    = 8
)

// packTableBytes is the size of a packTable with n extents, padding included.
func packTableBytes(n int) int64 { return pageCeil(packHeaderBytes + int64(n)*packRowBytes) }

func encodePackTable(key segKey, extents []Extent) []byte {
	b := make([]byte, packTableBytes(len(extents)))
	copy(b, packMagic)
	binary.LittleEndian.PutUint32(b[12:], uint32(len(extents)))
	for i, e := range extents {
		row := b[packHeaderBytes+i*packRowBytes:]
		binary.LittleEndian.PutUint32(row, uint32(e.Pos))
		binary.LittleEndian.PutUint32(row[4:], uint32(e.Bytes))
	}
	binary.LittleEndian.PutUint32(b[8:], crc32.Update(key.seed, castagnoli, b[12:]))
	return b
}

func readPackTable(r *sharedReader, key segKey) (*packTable, error) {
	bad := &DamageError{File: r.name, Reason: "the table of the packed segment fails its checksum"}
	b, err := r.readRange(0, pageBytes)
	if err != nil {
		return nil, err
	}
	size, err := r.file.Size()
	if err != nil {
		return nil, err
	}
	n := int(binary.LittleEndian.Uint32(b[12:]))
	pos := packTableBytes(n)
	if string(b[:len(packMagic)]) != packMagic || pos > size {
		return nil, bad
	}
	if pos > pageBytes {
		if b, err = r.readRange(0, pos); err != nil {
			return nil, err
		}
	}
	if binary.LittleEndian.Uint32(b[8:]) != crc32.Update(key.seed, castagnoli, b[12:]) {
		return nil, bad
	}
	t := &packTable{extents: make([]Extent, n), at: make([]int64, n)}
	for i := range n {
		row := b[packHeaderBytes+i*packRowBytes:]
		t.extents[i] = Extent{int64(binary.LittleEndian.Uint32(row)), int64(binary.LittleEndian.Uint32(row[4:]))}
		t.at[i] = pos
		pos += t.extents[i].Bytes
	}
	return t, nil
}
