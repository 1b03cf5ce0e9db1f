package simulation

import (
	"strings"
	"sync/atomic"

	"dyno/wal/vfs"
)

// diskMeter counts the operations of file systems.
type diskMeter struct {
	calls, read, written atomic.Int64 // the last two are bytes
	open                 atomic.Int64 // files
}

// diskCounts is a reading of one or several meters.
type diskCounts struct{ calls, read, written, open int64 }

func (m *diskMeter) counts() diskCounts {
	return diskCounts{m.calls.Load(), m.read.Load(), m.written.Load(), m.open.Load()}
}

// diskMeters holds the meter of each node, in the order of their ids.
type diskMeters []diskMeter

// of returns the meter of a node, or nil if it has none.
func (meters diskMeters) of(id int) *diskMeter {
	if id > len(meters) {
		return nil
	}
	return &meters[id-1]
}

func (meters diskMeters) sum() (all diskCounts) {
	for i := range meters {
		c := meters[i].counts()
		all = diskCounts{all.calls + c.calls, all.read + c.read, all.written + c.written, all.open + c.open}
	}
	return all
}

// wrap returns a file system whose operations the meter counts. A nil meter returns the disk itself.
func (m *diskMeter) wrap(disk vfs.FS) vfs.FS {
	if m == nil {
		return disk
	}
	return &meteredFS{disk, m}
}

// count counts a call that transfers n bytes, and passes its results on.
func count[N int | int64](m *diskMeter, bytes *atomic.Int64, n N, err error) (N, error) {
	m.calls.Add(1)
	bytes.Add(int64(n))
	return n, err
}

type meteredFS struct {
	vfs.FS
	m *diskMeter
}

// note counts a call, and returns a copy of a name. The disk keeps the name, whose memory must not count as the node's.
func (d *meteredFS) note(name string) string {
	d.m.calls.Add(1)
	return strings.Clone(name)
}

func (d *meteredFS) Create(name string) (vfs.File, error) { return d.opened(d.FS.Create(d.note(name))) }
func (d *meteredFS) Open(name string) (vfs.File, error)   { return d.opened(d.FS.Open(d.note(name))) }

func (d *meteredFS) opened(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	d.m.open.Add(1)
	return &meteredFile{f, d.m}, nil
}

// List counts a call for each name, because a real disk reads each directory entry.
func (d *meteredFS) List(dir string) ([]string, error) {
	names, err := d.FS.List(dir)
	d.m.calls.Add(1 + int64(len(names)))
	return names, err
}

func (d *meteredFS) Stat(name string) (int64, error) { return d.FS.Stat(d.note(name)) }
func (d *meteredFS) Remove(name string) error        { return d.FS.Remove(d.note(name)) }
func (d *meteredFS) RemoveAll(name string) error     { return d.FS.RemoveAll(d.note(name)) }
func (d *meteredFS) MkdirAll(dir string) error       { return d.FS.MkdirAll(d.note(dir)) }
func (d *meteredFS) Rename(from, to string) error    { return d.FS.Rename(d.note(from), d.note(to)) }
func (d *meteredFS) SyncDir(dir string) error        { return d.FS.SyncDir(d.note(dir)) }

type meteredFile struct {
	vfs.File
	m *diskMeter
}

func (f *meteredFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	return count(f.m, &f.m.read, n, err)
}

func (f *meteredFile) ReadDirect(p []byte, off int64) (int, error) {
	n, err := f.File.ReadDirect(p, off)
	return count(f.m, &f.m.read, n, err)
}

func (f *meteredFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	return count(f.m, &f.m.written, n, err)
}

func (f *meteredFile) Writev(bufs [][]byte, off int64) (int64, error) {
	n, err := f.File.Writev(bufs, off)
	return count(f.m, &f.m.written, n, err)
}

func (f *meteredFile) WriteDirect(p []byte, off int64) (int, error) {
	n, err := f.File.WriteDirect(p, off)
	return count(f.m, &f.m.written, n, err)
}

func (f *meteredFile) WriteAside(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAside(p, off)
	return count(f.m, &f.m.written, n, err)
}

func (f *meteredFile) BeginDirect(p []byte, off int64) error {
	_, err := count(f.m, &f.m.written, len(p), f.File.BeginDirect(p, off))
	return err
}

func (f *meteredFile) Datasync() error          { f.m.calls.Add(1); return f.File.Datasync() }
func (f *meteredFile) Punch(off, n int64) error { f.m.calls.Add(1); return vfs.Punch(f.File, off, n) }
func (f *meteredFile) Space() (int64, error)    { f.m.calls.Add(1); return vfs.Space(f.File) }

func (f *meteredFile) Close() error {
	err := f.File.Close()
	if err == nil { // a second Close fails
		f.m.open.Add(-1)
	}
	return err
}

// usedBytes returns the space that the files on the node's disk take.
func (n *node) usedBytes() int64 {
	disk := n.currentDisk()
	size, _ := disk.Size(".") // neither call fails for the root of a disk in memory
	free, _ := disk.Free(".")
	return size - free
}
