package main

import (
	"math/rand/v2"
	"strings"
	"time"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/wal/vfs"
)

// server is a resource that serves one request at a time, in the order of arrival.
type server struct{ free time.Time }

// reserve queues a request, and returns when the request will be complete.
func (s *server) reserve(d time.Duration) time.Time {
	s.free = later(s.free, time.Now()).Add(d)
	return s.free
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func jitter(rng *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(float64(d) * (1 + wire.Jitter*(2*rng.Float64()-1)))
}

func transferTime(bytes int, rate float64) time.Duration {
	return time.Duration(float64(bytes) / rate * float64(time.Second))
}

// disk adds the time of the model to a file system. Reads and writes share its bandwidth. One flush runs at a time, and
// all syncs that wait for it share the next flush. A buffered write takes its time in the next sync of its file. No
// read is cached.
type disk struct {
	vfs.FS
	rng                *rand.Rand
	syncTime           time.Duration
	rate               float64
	transfers, flushes server
	lastFlush          time.Time // when the newest flush begins
	done               traffic   // reads, writes, syncs, and lookups of names
	readBytes          int
	open               int // files
}

func (d *disk) transfer(bytes int) time.Time {
	d.done.add(bytes)
	return d.transfers.reserve(transferTime(bytes, d.rate)).Add(jitter(d.rng, wire.Access))
}

// modelWaits uses the names of read, write and sync.
func (d *disk) read(bytes int) {
	d.readBytes += bytes
	time.Sleep(time.Until(d.transfer(bytes)))
}

func (d *disk) write(bytes int) { time.Sleep(time.Until(d.transfer(bytes))) }

func (d *disk) sync() {
	d.done.add(0)
	if now := time.Now(); !d.lastFlush.After(now) {
		d.lastFlush = later(d.flushes.free, now)
		d.flushes.reserve(jitter(d.rng, d.syncTime))
	}
	time.Sleep(time.Until(d.flushes.reserve(1))) // each sync ends at its own instant, which the tracer needs
}

func (d *disk) Create(name string) (vfs.File, error) { return d.wrap(d.FS.Create(name)) }
func (d *disk) Open(name string) (vfs.File, error)   { return d.wrap(d.FS.Open(name)) }

// The following calls count as operations, but take no time.

func (d *disk) Stat(name string) (int64, error) {
	d.done.add(0)
	return d.FS.Stat(name)
}

func (d *disk) List(dir string) ([]string, error) {
	d.done.add(0)
	return d.FS.List(dir)
}

func (d *disk) Free(dir string) (int64, error) {
	d.done.add(0)
	return d.FS.Free(dir)
}

func (d *disk) wrap(f vfs.File, err error) (vfs.File, error) {
	d.done.add(0)
	if err != nil {
		return nil, err
	}
	d.open++
	return &file{File: f, disk: d}, nil
}

func (d *disk) SyncDir(dir string) error {
	d.sync()
	return d.FS.SyncDir(dir)
}

type file struct {
	vfs.File
	disk    *disk
	dirty   int       // bytes of buffered writes
	written time.Time // when the writes of BeginDirect end
}

func (f *file) Close() error {
	f.disk.open--
	return f.File.Close()
}

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	f.disk.read(n)
	return n, err
}

func (f *file) ReadDirect(p []byte, off int64) (int, error) {
	n, err := f.File.ReadDirect(p, off)
	f.disk.read(n)
	return n, err
}

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	f.dirty += len(p)
	return f.File.WriteAt(p, off)
}

func (f *file) Writev(bufs [][]byte, off int64) (int64, error) {
	n, err := f.File.Writev(bufs, off)
	f.dirty += int(n)
	return n, err
}

func (f *file) WriteDirect(p []byte, off int64) (int, error) {
	f.disk.write(len(p))
	return f.File.WriteDirect(p, off)
}

func (f *file) WriteAside(p []byte, off int64) (int, error) {
	f.disk.write(len(p))
	return f.File.WriteAside(p, off)
}

func (f *file) BeginDirect(p []byte, off int64) error {
	f.written = f.disk.transfer(len(p))
	return f.File.BeginDirect(p, off)
}

func (f *file) EndDirect() error {
	time.Sleep(time.Until(f.written))
	return f.File.EndDirect()
}

func (f *file) Datasync() error {
	if dirty := f.dirty; dirty > 0 {
		f.dirty = 0
		f.disk.write(dirty)
	}
	f.disk.sync()
	return f.File.Datasync()
}

func (f *file) Punch(off, n int64) error { return vfs.Punch(f.File, off, n) }
func (f *file) Space() (int64, error)    { return vfs.Space(f.File) }

// eachFile visits the files of the node. It takes no time.
func (n *node) eachFile(visit func(name string, f vfs.File)) {
	for line := range strings.Lines(n.mem.Tree()) {
		name, _, _ := strings.Cut(line, " ")
		f, err := n.mem.Open(name)
		must(err)
		visit(name, f)
		must(f.Close())
	}
}

// usedSpace returns the bytes that the files of the node occupy.
func (n *node) usedSpace() (used int) {
	n.eachFile(func(_ string, f vfs.File) {
		size, err := vfs.Space(f)
		must(err)
		used += int(size)
	})
	return used
}
