package vfs

import (
	"errors"
	"io/fs"
	"runtime"

	"golang.org/x/sys/unix"

	"dyno/internal/fallback"
)

// Sparse is a File that can give parts of its space back to the file system. Callers should use the package-level
// functions Punch and Space, which also handle files that do not implement Sparse.
type Sparse interface {
	// Punch frees the range [off, off+n), which then reads as zeros. The size of the file does not change. off and n
	// must be multiples of DirectAlign. A power cut before Datasync may restore any of the old bytes. If the file
	// system cannot free space in this way, Punch changes nothing and returns errors.ErrUnsupported.
	Punch(off, n int64) error
	// Space returns the disk space that the file uses, in bytes.
	Space() (int64, error)
}

// Punch calls Sparse.Punch for one step of the range after another, so that other requests reach the disk meanwhile. It
// returns errors.ErrUnsupported if f is not Sparse.
func Punch(f File, off, n int64) error {
	s, ok := f.(Sparse)
	if !ok {
		return errors.ErrUnsupported
	}
	for {
		step := min(n, freeStepBytes-off%freeStepBytes)
		if err := s.Punch(off, step); err != nil || step == n {
			return err
		}
		off += step
		n -= step
	}
}

// Space calls Sparse.Space. It returns the size of f if f is not Sparse.
func Space(f File) (int64, error) {
	if s, ok := f.(Sparse); ok {
		return s.Space()
	}
	return f.Size()
}

func (o *osFile) Punch(off, n int64) error {
	defer runtime.KeepAlive(o.f)
	if !o.holesFreeSpace() {
		fallback.Holes.Note(errHolesFreeNothing)
		return &fs.PathError{Op: "punch", Path: o.f.Name(), Err: errors.ErrUnsupported}
	}
	for n > 0 {
		err := unix.Fallocate(o.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
		if err == nil {
			break
		}
		if err != unix.EINTR {
			if errors.Is(err, errors.ErrUnsupported) { // EOPNOTSUPP or ENOSYS
				fallback.Holes.Note(err)
			}
			return &fs.PathError{Op: "punch", Path: o.f.Name(), Err: err}
		}
	}
	return nil
}

func (o *osFile) Space() (int64, error) {
	defer runtime.KeepAlive(o.f)
	var st unix.Stat_t
	if err := unix.Fstat(o.fd, &st); err != nil {
		return 0, &fs.PathError{Op: "fstat", Path: o.f.Name(), Err: err}
	}
	if !o.holesFreeSpace() {
		return st.Size, nil
	}
	return st.Blocks * 512, nil // st_blocks counts 512-byte units on every file system
}

func (f *memFile) Punch(off, n int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("punch", true); err != nil {
		return err
	}
	if f.n.holes == nil {
		f.n.holes = map[int]bool{}
	}
	before := f.n.space()
	for i := int(off / pageBytes); int64(i+1)*pageBytes <= min(off+n, f.n.size); i++ {
		if !f.n.holes[i] {
			f.n.zero(i)
			f.n.holes[i] = true
		}
	}
	if f.n.links > 0 {
		f.m.used -= before - f.n.space()
	}
	return nil
}

func (f *memFile) Space() (int64, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("stat", false); err != nil {
		return 0, err
	}
	return f.n.space(), nil
}

// space returns the file's size without its holes.
func (n *memInode) space() int64 { return n.size - int64(len(n.holes))*pageBytes }

// fill allocates space for the holes in [from, to); m.mu is held.
func (f *memFile) fill(op string, from, to int64) error {
	for i := int(from / pageBytes); len(f.n.holes) > 0 && int64(i)*pageBytes < to; i++ {
		if !f.n.holes[i] {
			continue
		}
		if err := f.grow(op, f.n.size+pageBytes); err != nil {
			return err
		}
		delete(f.n.holes, i)
	}
	return nil
}

func (x *faultyFile) Punch(off, n int64) error {
	return x.plain(OpPunch, "punch", off, n, func() error { return Punch(x.inner, off, n) })
}

func (x *faultyFile) Space() (int64, error) { return Space(x.inner) }

func (f *slowFile) Punch(off, n int64) error { return Punch(f.File, off, n) }
func (f *slowFile) Space() (int64, error)    { return Space(f.File) }

// Erase makes the range [off, off+n) read as zeros. It punches out whole pages if it can, and overwrites the rest. The
// change is durable after Datasync.
func Erase(f File, off, n int64) error {
	from := (off + DirectAlign - 1) / DirectAlign * DirectAlign
	to := (off + n) / DirectAlign * DirectAlign
	if from < to && Punch(f, from, to-from) == nil {
		return errors.Join(overwrite(f, off, from-off), overwrite(f, to, off+n-to))
	}
	return overwrite(f, off, n)
}

func overwrite(f File, off, n int64) error {
	zeros := make([]byte, min(n, 1<<20))
	for end := off + n; off < end; off += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros[:min(int64(len(zeros)), end-off)], off); err != nil {
			return err
		}
	}
	return nil
}
