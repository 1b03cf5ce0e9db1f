package vfs

import (
	"math"
	"time"

	"dyno/internal/simdisk"
)

// Limited wraps a file system so that its reads, writes and syncs take as long as on a simulated disk, which has limits
// and a page cache. It changes nothing else.
func Limited(inner FS, disk *simdisk.Disk) FS { return &limited{inner, disk} }

type limited struct {
	FS
	disk *simdisk.Disk
}

type limitedFile struct {
	File
	model   *simdisk.File
	written time.Time // when the writes of BeginDirect end
}

var _ cachedFile = (*limitedFile)(nil)

func sleepUntil(t time.Time) {
	if !t.IsZero() {
		time.Sleep(time.Until(t))
	}
}

func (l *limited) Create(name string) (File, error) {
	f, err := l.FS.Create(name)
	if err != nil {
		return nil, err
	}
	l.disk.Remove(name) // RemoveAll may have left the name behind
	return &limitedFile{File: f, model: l.disk.Open(name, 0)}, nil
}

func (l *limited) Open(name string) (File, error) {
	f, err := l.FS.Open(name)
	if err != nil {
		return nil, err
	}
	size, _ := f.Size() // affects only the time of later syncs
	return &limitedFile{File: f, model: l.disk.Open(name, size)}, nil
}

func (l *limited) Remove(name string) error {
	l.disk.Remove(name)
	return l.FS.Remove(name)
}

func (l *limited) Rename(oldname, newname string) error {
	err := l.FS.Rename(oldname, newname)
	if err == nil {
		l.disk.Rename(oldname, newname)
	}
	return err
}

func (l *limited) SyncDir(dir string) error {
	sleepUntil(l.disk.Journal())
	return l.FS.SyncDir(dir)
}

// within shortens a range to the end of the file.
func (f *limitedFile) within(off, n int64) (int64, int64) {
	size, _ := f.File.Size() // a closed file has nothing to load
	return off, min(n, size-off)
}

func (f *limitedFile) missing(off, n int64) int64 { return f.model.Missing(f.within(off, n)) }
func (f *limitedFile) load(off, n, _ int64)       { f.model.Load(f.within(off, n)) }

func (f *limitedFile) ReadAt(p []byte, off int64) (int, error) {
	sleepUntil(f.model.Load(f.within(off, int64(len(p)))))
	return f.File.ReadAt(p, off)
}

func (f *limitedFile) ReadDirect(p []byte, off int64) (int, error) {
	reads := [1]DirectRead{{P: p, Off: off}}
	f.readTogether(reads[:])
	return reads[0].N, reads[0].Err
}

// readTogether performs reads whose times overlap.
func (f *limitedFile) readTogether(reads []DirectRead) {
	var done time.Time
	for i := range reads {
		r := &reads[i]
		r.N, r.Err = f.File.ReadDirect(r.P, r.Off)
		done = f.model.ReadDirect(int64(r.N))
	}
	sleepUntil(done)
}

func (f *limitedFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	f.model.Write(off, int64(n))
	return n, err
}

func (f *limitedFile) Writev(bufs [][]byte, off int64) (int64, error) {
	n, err := f.File.Writev(bufs, off)
	f.model.Write(off, n)
	return n, err
}

func (f *limitedFile) WriteDirect(p []byte, off int64) (int, error) {
	sleepUntil(f.model.WriteDirect(off, int64(len(p))))
	return f.File.WriteDirect(p, off)
}

func (f *limitedFile) WriteAside(p []byte, off int64) (int, error) {
	sleepUntil(f.model.WriteDirect(off, int64(len(p))))
	return f.File.WriteAside(p, off)
}

func (f *limitedFile) BeginDirect(p []byte, off int64) error {
	f.written = f.model.WriteDirect(off, int64(len(p)))
	return f.File.BeginDirect(p, off)
}

func (f *limitedFile) EndDirect() error {
	sleepUntil(f.written)
	return f.File.EndDirect()
}

func (f *limitedFile) writeBack() { f.model.WriteBack() }

func (f *limitedFile) Datasync() error {
	sleepUntil(f.model.WriteBack())
	sleepUntil(f.model.Journal())
	return f.File.Datasync()
}

func (f *limitedFile) Truncate(size int64) error {
	f.model.Free(size, math.MaxInt64-size)
	return f.File.Truncate(size)
}

func (f *limitedFile) Punch(off, n int64) error {
	f.model.Free(off, n)
	return Punch(f.File, off, n)
}

func (f *limitedFile) Space() (int64, error) { return Space(f.File) }
