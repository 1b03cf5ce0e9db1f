package wal

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"path"
	"slices"

	"dyno/internal/iosched"
	"dyno/internal/mutant"
)

// This file keeps the file NEWEST, which lists the segments that may hold the end of the log. A segment names only its
// predecessor, so without that list a log whose last segment was deleted would look complete. See "Damage" in doc.go.

const (
	newestName    = "NEWEST"
	newestMagic   = "dyno-new"
	newestVersion = 1
	newestBytes   = 64
)

// segmentRange is a range of consecutive segments whose files have at least Size bytes. It is empty if First is 0.
type segmentRange struct{ First, Last, Size uint64 }

// newest lists the segments that may hold the end of the log.
type newest struct {
	Used     segmentRange // usually the last segment with records when the log was opened or closed
	Prepared segmentRange // the segments that the pool has prepared since then
}

func (n newest) encode(id logID) []byte {
	b := append([]byte(newestMagic), 0, 0, 0, 0)
	b = binary.LittleEndian.AppendUint32(b, newestVersion)
	b, _ = binary.Append(b, binary.LittleEndian, n) // cannot fail for a type of fixed size
	binary.LittleEndian.PutUint32(b[8:], sum(slices.Concat(id[:], b[12:])))
	return b
}

// loadNewest returns an empty list if the file is missing or damaged.
func (l *Log) loadNewest() (n newest, err error) {
	b, err := readWhole(l.opts.FS, path.Join(l.opts.Dir, newestName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, ErrCorrupt) {
		return n, err
	}
	if len(b) >= newestBytes {
		_, _ = binary.Decode(b[16:], binary.LittleEndian, &n) // cannot fail, because b is long enough
		if slices.Equal(n.encode(l.id), b[:newestBytes]) {
			return n, nil
		}
	}
	return newest{}, nil
}

// saveNewest durably replaces the list. The names and the sizes of the listed segments must be durable. If the disk has
// no space for the list, the log continues without one.
func (l *Log) saveNewest(n newest) error {
	name := path.Join(l.opts.Dir, newestName)
	err := overwriteOrReplace(l.disk(iosched.Metadata), name, n.encode(l.id))
	if isNoSpace(err) {
		err = errors.Join(l.opts.FS.RemoveAll(name), l.syncNames())
	}
	if err == nil {
		l.newest = n
	}
	return err
}

// listPrepared adds a segment to the list. The pool calls it before the flusher can get the segment.
func (l *Log) listPrepared(s *segment) error {
	n := l.newest
	if n.Prepared.First == 0 {
		n.Prepared.First = s.seq
	}
	n.Prepared.Last, n.Prepared.Size = s.seq, uint64(s.size)
	return l.saveNewest(n)
}

// unlistPrepared removes the segment that was prepared last from the list, before the pool deletes that unused segment.
func (l *Log) unlistPrepared() error {
	n := newest{Used: l.newest.Used}
	if taken := l.newest.Prepared; taken.Last > taken.First {
		n.Used = segmentRange{taken.First, taken.Last - 1, taken.Size}
	}
	return l.saveNewest(n)
}

// listTail reduces the list to the last segment of the log. The flusher and the pool must not be running.
func (l *Log) listTail() error {
	var n newest
	if len(l.segs) > 0 {
		t := l.segs[len(l.segs)-1]
		n.Used = segmentRange{t.seq, t.seq, uint64(t.end)}
	}
	return l.saveNewest(n)
}

// checkNewest fails if a listed segment that is not older than the tail is missing or has become shorter. That segment
// may have held the end of the log.
func (r *recovery) checkNewest() error {
	if mutant.IgnoreNewest.On() {
		return nil
	}
	n, tail := r.l.newest, uint64(0)
	if r.tail >= 0 {
		tail = r.all[r.tail].seq
	}
	for _, listed := range []segmentRange{n.Used, n.Prepared} {
		for seq := max(listed.First, tail, 1); seq <= listed.Last; seq++ {
			if k, ok := r.find(seq); !ok || uint64(r.all[k].size) < listed.Size {
				why := "the segment may have held the end of the log, but is missing or truncated"
				if !ok && listed == n.Prepared {
					why += "; if an older dyno has opened the log since a crash, it has renamed the unused segment: " +
						"then delete the file " + newestName
				}
				return r.missing(seq, why)
			}
		}
	}
	return nil
}
