package vfs

import (
	"errors"
	"sync/atomic"

	"dyno/internal/iosched"
)

// This file passes the operations of a file system through a node's I/O scheduler.

const (
	// requestBytes is the most that a cloud volume counts as one operation.
	requestBytes = 256 << 10
	// A change of a file's size, name or extents writes about journalBytes to the file system's journal at the next
	// sync, in journalOps operations.
	journalBytes, journalOps = 12 << 10, 2
	// filesPerJournalPage is about how many changed files add one page to that write.
	filesPerJournalPage = 4
	// journalPartBytes is what one file pays for a write to the journal that it shares with several other files.
	journalPartBytes = journalBytes / 6
)

func operations(bytes int64) int64 { return (bytes + requestBytes - 1) / requestBytes }

// Scheduled returns a view of a file system whose operations wait for the turns of a class. Large reads and writes are
// divided into pieces. A read from the page cache costs nothing, and small buffered writes are written back piece
// by piece. If s is nil, Scheduled returns the file system itself.
func Scheduled(fsys FS, s *iosched.Scheduler, c iosched.Class) FS {
	if s == nil {
		return fsys
	}
	if view, ok := fsys.(*scheduledFS); ok {
		fsys = view.FS
	}
	if model, ok := fsys.(simulatedFS); ok {
		fsys = model.InClass(c.String())
	}
	return &scheduledFS{fsys, turns{s, c}}
}

// ScheduledFile is Scheduled for a file that is open. The view and the file share one descriptor.
func ScheduledFile(f File, s *iosched.Scheduler, c iosched.Class) File {
	if s == nil {
		return f
	}
	f = unscheduled(f)
	if model, ok := f.(simulatedFile); ok {
		f = model.InClass(c.String())
	}
	return &scheduledFile{File: f, turns: turns{s, c}}
}

func unscheduled(f File) File {
	if s, ok := f.(*scheduledFile); ok {
		return s.File
	}
	return f
}

// turns is one class of a scheduler.
type turns struct {
	scheduler *iosched.Scheduler
	class     iosched.Class
}

func (t turns) wait(bytes, ops int64) { t.scheduler.Wait(t.class, bytes, ops) }
func (t turns) readPiece() int64      { return t.scheduler.ReadPiece(t.class) }

// waitToFree pays for freeing up to freeStepBytes, which the disk may have to discard.
func (t turns) waitToFree() { t.scheduler.WaitChange(t.class, DirectAlign, 1) }

// direction tells reads from writes.
type direction bool

const reading, writing direction = true, false

// begin waits for a turn. It times idle work, so that the scheduler learns the disk's limit from that work.
func (t turns) begin(d direction, bytes, ops int64) (op iosched.Op) {
	switch idle := t.class.Idle(); {
	case idle && d == reading:
		op = t.scheduler.BeginRead(t.class, bytes, ops)
	case idle:
		op = t.scheduler.Begin(t.class, bytes, ops)
	case d == reading:
		t.scheduler.WaitRead(t.class, bytes, ops)
	default:
		t.wait(bytes, ops)
	}
	return op
}

// inPieces calls a read or a write for each piece of p.
func (t turns) inPieces(d direction, p []byte, off int64, call func([]byte, int64) (int, error)) (done int, err error) {
	for done < len(p) && err == nil {
		size := t.readPiece
		if d == writing {
			size = func() int64 { return t.scheduler.Piece(t.class) }
		}
		bytes := min(int64(len(p)-done), size())
		op := t.begin(d, bytes, operations(bytes))
		var n int
		n, err = call(p[done:][:bytes], off+int64(done))
		op.End()
		done += n
	}
	return done, err
}

type scheduledFS struct {
	FS
	turns
}

func (s *scheduledFS) Create(name string) (File, error) { return s.file(s.FS.Create(name)) }
func (s *scheduledFS) Open(name string) (File, error)   { return s.file(s.FS.Open(name)) }

func (s *scheduledFS) file(f File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return &scheduledFile{File: f, turns: s.turns}, nil
}

func (s *scheduledFS) SyncDir(dir string) error {
	s.wait(journalBytes, journalOps)
	return s.FS.SyncDir(dir)
}

func (s *scheduledFS) Protect(name string) error {
	if p, ok := s.FS.(Protector); ok {
		return p.Protect(name)
	}
	return nil
}

func (s *scheduledFS) Size(dir string) (int64, error) {
	if sizer, ok := s.FS.(Sizer); ok {
		return sizer.Size(dir)
	}
	return 0, errors.ErrUnsupported
}

func (s *scheduledFS) CopiesOnWrite(name string) bool { return CopiesOnWrite(s.FS, name) }
func (s *scheduledFS) WriteInPlace(dir string)        { WriteInPlace(s.FS, dir) }

type scheduledFile struct {
	File
	turns
	endPage  atomic.Int64 // the page after the last buffered write; 0 if there was none since the last sync
	dirty    atomic.Int64 // the bytes of the changed pages that no turn has paid for
	gaps     atomic.Int64 // the gaps between those pages
	syncPaid atomic.Bool  // WriteBack has paid for the next sync
}

// ReadAt turns the kernel's read-ahead off, because those reads would bypass the scheduler.
func (f *scheduledFile) ReadAt(p []byte, off int64) (int, error) {
	if _, cached := f.File.(cachedFile); !cached {
		return f.inPieces(reading, p, off, f.File.ReadAt)
	}
	Advise(f.File, Random, 0, 0)
	if o, ok := f.File.(*osFile); ok && o.probe(off) == noProbe {
		return f.readThenPay(p, off)
	}
	if f.readHot(p, off) {
		return len(p), nil
	}
	if !Load(f, off, int64(len(p))) {
		f.scheduler.NoteRead(f.class, true)
	}
	return f.File.ReadAt(p, off)
}

func (f *scheduledFile) ReadDirect(p []byte, off int64) (int, error) {
	return f.inPieces(reading, p, off, f.File.ReadDirect)
}

// readBatch submits as many reads together as fit into a piece.
func (f *scheduledFile) readBatch(reads []DirectRead) (err error) {
	for len(reads) > 0 && err == nil {
		n, bytes := 1, int64(len(reads[0].P))
		piece := f.readPiece()
		for ; n < min(len(reads), asyncOpsMax) && bytes+int64(len(reads[n].P)) <= piece; n++ {
			bytes += int64(len(reads[n].P))
		}
		if n == 1 {
			r := &reads[0]
			r.N, r.Err = f.ReadDirect(r.P, r.Off)
		} else {
			op := f.begin(reading, bytes, int64(n))
			err = ReadBatch(f.File, reads[:n])
			op.End()
		}
		reads = reads[n:]
	}
	return err
}

func (f *scheduledFile) WriteDirect(p []byte, off int64) (int, error) {
	return f.inPieces(writing, p, off, f.File.WriteDirect)
}

func (f *scheduledFile) WriteAside(p []byte, off int64) (int, error) {
	return f.inPieces(writing, p, off, f.File.WriteAside)
}

func (f *scheduledFile) BeginDirect(p []byte, off int64) error {
	f.wait(int64(len(p)), operations(int64(len(p))))
	return f.File.BeginDirect(p, off)
}

func (f *scheduledFile) WriteAt(p []byte, off int64) (int, error) {
	f.beginWrite(off, int64(len(p)))
	return f.File.WriteAt(p, off)
}

func (f *scheduledFile) Writev(bufs [][]byte, off int64) (int64, error) {
	var n int64
	for _, b := range bufs {
		n += int64(len(b))
	}
	f.beginWrite(off, n)
	return f.File.Writev(bufs, off)
}

func (f *scheduledFile) Datasync() error {
	if bytes, ops := f.beginSync(); !f.syncPaid.Swap(false) || bytes > 0 {
		f.wait(bytes+journalBytes, ops+journalOps)
	}
	return f.File.Datasync()
}

// beginWrite counts the pages of a buffered write. It waits for a turn in two cases:
//
//   - For the first write since a sync, because the next sync of any file commits the journal, and so writes this
//     file's inode and last page.
//   - If the earlier writes amount to a piece. It then starts to write them back, so that little is left to the sync.
func (f *scheduledFile) beginWrite(off, n int64) {
	if n == 0 {
		return
	}
	first, end := off/DirectAlign, (off+n+DirectAlign-1)/DirectAlign
	switch previous := f.endPage.Swap(end); {
	case previous == 0:
		f.wait(DirectAlign+DirectAlign/filesPerJournalPage, 1)
		first++
	case f.dirty.Load() >= f.scheduler.Piece(f.class):
		f.wait(f.takeDirty())
		writeBack(f.File)
	case previous == first+1:
		first++
	case previous != first:
		f.gaps.Add(1)
	}
	f.dirty.Add((end - first) * DirectAlign)
}

// takeDirty returns the cost of the changed pages that no turn has paid for.
func (f *scheduledFile) takeDirty() (bytes, ops int64) {
	bytes = f.dirty.Swap(0)
	return bytes, operations(bytes) + f.gaps.Swap(0)
}

// beginSync is takeDirty before a sync.
func (f *scheduledFile) beginSync() (bytes, ops int64) {
	f.endPage.Store(0)
	return f.takeDirty()
}

// Punch takes one turn, because the function Punch passes it one step at a time.
func (f *scheduledFile) Punch(off, n int64) error {
	f.waitToFree()
	return Punch(f.File, off, n)
}

func (f *scheduledFile) Space() (int64, error) { return Space(f.File) }
