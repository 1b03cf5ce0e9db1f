package wal

import (
	"errors"
	"fmt"

	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/wal/vfs"
)

// This file frees the space of deleted entries in a shared segment by punching holes. See pack.go for the alternative.

// Punch frees all whole pages of a released shared segment that lie outside the live extents (the byte ranges that the
// caller still needs). The caller must first remove all durable references to bytes outside the live extents. Punch
// needs no free space. It returns the disk space that the segment uses afterwards, or errors.ErrUnsupported if the file
// system cannot punch holes.
func (l *Log) Punch(seq uint64, live []Extent) (space int64, err error) {
	return l.trim("punch", seq, live, l.punch)
}

// TableShare returns the size of a packed segment's tables as a share of the data that was packed. Another copy needs
// the same share for the live data, so neither Punch nor Pack can free that space. The result is 0 for other segments.
func (l *Log) TableShare(seq uint64) (share float64, err error) {
	r, err := l.View(iosched.Reclaim, 0).openShared(seq)
	if err != nil {
		return 0, err
	}
	if p := r.packed; p != nil && p.data.Bytes > 0 {
		tables := p.data.Pos
		if p.blocks != nil { // a sorted file has a second copy of its table
			tables *= 2
		}
		share = float64(tables) / float64(p.data.Bytes)
	}
	return share, r.close()
}

func (l *Log) trim(
	op string, seq uint64, live []Extent, do func(uint64, *sharedReader, []Extent) error,
) (int64, error) {
	l.trimming.Lock()
	defer l.trimming.Unlock()
	l.stopPacking(seq)
	if _, err := l.released(seq); err != nil {
		return 0, fmt.Errorf("wal: cannot %s segment %d: %w", op, seq, err)
	}
	r, err := l.View(iosched.Reclaim, 0).openShared(seq)
	if err != nil {
		return 0, err
	}
	err = errors.Join(do(seq, r, live), r.close())
	f, _ := l.shared.get(seq)
	space := l.measure(seq, f) // even a failed attempt may have freed some space
	if err != nil {
		return space, fmt.Errorf("wal: cannot %s segment %d: %w", op, seq, err)
	}
	return space, nil
}

// bounds returns where the file's data begins, and the live extents in the order of the file. A last, empty extent
// marks the end of the data.
func (r *sharedReader) bounds(live []Extent) (from int64, keep []Extent, err error) {
	if keep, err = r.translate(live); err != nil {
		return 0, nil, err
	}
	var data Extent
	if r.packed != nil {
		data = r.packed.data
	} else if data.Bytes, err = r.file.Size(); err != nil {
		return 0, nil, err
	}
	return data.Pos, append(sortedExtents(keep), Extent{Pos: data.end()}), nil
}

func (l *Log) punch(_ uint64, r *sharedReader, live []Extent) error {
	from, keep, err := r.bounds(live)
	if err != nil {
		return err
	}
	for _, e := range keep {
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

func totalBytes(extents []Extent) (n int64) {
	for _, e := range extents {
		n += e.Bytes
	}
	return n
}
