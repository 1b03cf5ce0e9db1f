package wal

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"syscall"

	"dyno/wal/vfs"
)

const (
	// zeroSyncBytes bounds what zero-filling leaves dirty, so that a commit that
	// syncs meanwhile does not wait for all of a new segment.
	zeroSyncBytes = 8 << 20
	// zeroPieceBytes is one write of zeros while two segments are whole, and
	// zeroHurryBytes while one or none is. A disk that serves one request after the
	// other holds a commit up for as long as a piece takes; large pieces are fewer
	// calls for as many bytes, and much smaller ones cannot keep up with a log under load.
	zeroPieceBytes = 256 << 10
	zeroHurryBytes = 1 << 20
)

// Space is what the log is written into. The first write to space that is only
// allocated changes the file system's metadata, too, so its sync takes longer; zeros
// written beforehand take the disk's time themselves.
type Space uint8

// What a segment is before the log writes to it.
const (
	// SpaceAuto writes zeros beforehand as far as there is time. Where the log is
	// faster than they are, it goes on in what is only allocated, or has them written
	// beside its own records, whichever the log measures to be faster.
	SpaceAuto      Space = iota
	SpaceWritten         // every segment is filled with zeros before its first record
	SpaceAllocated       // none is
)

var spaceNames = [...]string{"auto", "written", "allocated"}

func (s Space) String() string { return spaceNames[s] }

// MarshalText implements encoding.TextMarshaler.
func (s Space) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *Space) UnmarshalText(text []byte) error {
	i := slices.Index(spaceNames[:], string(text))
	if i < 0 {
		return fmt.Errorf("wal: space %q: want %s", text, strings.Join(spaceNames[:], ", "))
	}
	*s = Space(i)
	return nil
}

// zeros says how much of a file is written, from its beginning: with zeros or by the log.
// Behind that it is only allocated, and also reads as zeros.
type zeros struct{ written, synced int64 }

func (z *zeros) missing(size int64) int64 { return size - z.written }

// fillMore writes the next zeros, n bytes at most, and syncs every zeroSyncBytes.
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

// writtenTo notes that the log has written up to pos.
func (z *zeros) writtenTo(pos, size int64) {
	if end := min((pos+pageBytes-1)/pageBytes*pageBytes, size); end > z.written {
		z.written, z.synced = end, end
	}
}

// nextUnzeroed is the first file that lacks zeros: the ready segment, or a spare; p.mu is held.
func (p *pool) nextUnzeroed() (*zeros, *spare) {
	size := p.l.opts.SegmentBytes
	if p.l.opts.Space == SpaceAllocated && !p.zeroedOnly {
		return nil, nil
	}
	if p.ready != nil && p.ready.missing(size) > 0 {
		return &p.ready.zeros, nil
	}
	for _, s := range p.spares {
		if s.missing(size) > 0 {
			return &s.zeros, s
		}
	}
	return nil, nil
}

// needsZeros says whether a file lacks zeros; p.mu is held.
func (p *pool) needsZeros() bool {
	z, _ := p.nextUnzeroed()
	return z != nil
}

// add makes a spare that is only allocated. A full disk is no error but a state.
func (p *pool) add() error {
	o := &p.l.opts
	p.mu.Lock()
	sp := &spare{name: spareName(p.nextNum) + tmpSuffix}
	p.nextNum++
	p.mu.Unlock()
	reserved, err := sp.allocate(o)
	if err != nil {
		return p.discard(sp.file, sp.name, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !reserved && !p.zeroedOnly {
		p.zeroedOnly = true
		o.Notice(Notice{Kind: "no_reserve", Text: "the file system does not keep space for later: each segment is filled with zeros before it is used"})
	}
	p.spares = append(p.spares, sp)
	if !p.zeroedOnly {
		p.setFull(false)
	}
	return nil
}

// addUsable makes a spare that can be used at once, before the pool's goroutine runs. On a full
// disk there is none.
func (p *pool) addUsable() error {
	err := p.add()
	for err == nil && p.zeroedOnly && p.needsZeros() {
		_, err = p.fill()
	}
	return err
}

// allocate makes the file of s. It is reserved if what is written to it needs no more
// room.
func (s *spare) allocate(o *Options) (reserved bool, err error) {
	if s.file, err = o.FS.Create(path.Join(o.Dir, s.name)); err != nil {
		return false, err
	}
	if err := s.file.Allocate(0, o.SegmentBytes); err != nil {
		return false, err
	}
	size, err := s.file.Size() // nothing was allocated where the file system cannot
	return size == o.SegmentBytes && !vfs.CopiesOnWrite(o.FS, o.Dir), err
}

// discard removes a file that could not be made or filled. A full disk is no error but a
// state, also where the space was reported as reserved.
func (p *pool) discard(f vfs.File, name string, err error) error {
	if f != nil {
		f.Close() // nothing in it counts
	}
	if rerr := p.l.opts.FS.RemoveAll(path.Join(p.l.opts.Dir, name)); rerr != nil {
		return errors.Join(err, rerr)
	}
	if !noRoom(err) {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.setFull(true)
	return nil
}

func noRoom(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// fill writes some zeros where they are missing, if the policy allows it.
func (p *pool) fill() (worked bool, err error) {
	// Beyond its limit the log rests to leave the disk to whoever empties it, so the disk only looks idle.
	limit := p.l.limit.Load()
	beyond := limit > 0 && p.l.Size() > limit
	p.mu.Lock()
	at, sp := p.nextUnzeroed()
	if at == nil || sp == nil && p.wanted && p.usable(at) ||
		!p.zeroedOnly && (beyond || !p.zeroPolicy.zerosDue(p.l.sample())) {
		p.mu.Unlock()
		return false, nil
	}
	z, n := *at, p.piece()
	var file vfs.File
	var name string
	if sp != nil {
		file, name = sp.file, sp.name
	} else {
		file, name, p.filling = p.ready.file, path.Base(p.ready.name), true
	}
	p.mu.Unlock()
	before := z.written
	err = z.fillMore(file, n, p.l.opts.SegmentBytes)
	p.l.counters.zeroBytes.Add(z.written - before)
	if err != nil {
		p.mu.Lock()
		p.forget(sp)
		p.zeroedOnly = p.zeroedOnly || noRoom(err) // the file system does not keep what it reserves
		p.mu.Unlock()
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

// finish closes a spare that is zeroed, and gives it its name.
func (p *pool) finish(s *spare) error {
	o := &p.l.opts
	name := strings.TrimSuffix(s.name, tmpSuffix)
	err := errors.Join(s.file.Close(), o.FS.Rename(path.Join(o.Dir, s.name), path.Join(o.Dir, name)))
	p.mu.Lock()
	defer p.mu.Unlock()
	s.name, s.file = name, nil
	return err
}

// piece is how many zeros to write at once; p.mu is held.
func (p *pool) piece() int64 {
	if p.available(true) < 2 {
		return zeroHurryBytes
	}
	return zeroPieceBytes
}
