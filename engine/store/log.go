package store

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"path"
	"sort"
	"sync/atomic"

	"dyno/engine/ids"
	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/internal/sleep"
	"dyno/wal/vfs"
)

// Log stores the entries of one partition that have been moved out of the WAL. The methods that modify it (Append,
// Checkpoint, TruncateBefore, TruncateAll, Close and Remove) are serialized. Reads may run concurrently with them on
// any goroutine, and see the log as of the last checkpoint.
type Log struct {
	opt       Options
	fileBytes atomic.Int64 // starts as Options.FileBytes; SetFileLimits changes it
	fileMS    atomic.Int64 // starts as Options.FileMS; SetFileLimits changes it
	fs        vfs.FS       // for writes
	owner     uint64       // names the log's batches in sorted segments
	view      atomic.Pointer[view]

	// mu is held by methods that modify the log, including during I/O. Readers do not take it.
	mu      sleep.Mutex
	w       *writer // changes since the last checkpoint; nil if there are none
	failed  error
	closed  bool
	expired expiredPrefix // the last result of findExpired
	// counted means that Shared includes the references of the log in its totals. Shared.mu guards it.
	counted bool
}

// newLog returns a log without a view, whose writes belong to the given class.
func newLog(o Options, writes iosched.Class) *Log {
	name := fnv.New64a()
	_, _ = name.Write([]byte(path.Base(o.Dir))) // a hash cannot fail
	return &Log{opt: o, fs: vfs.Scheduled(o.FS, o.Scheduler, writes), owner: name.Sum64(), mu: sleep.NewMutex()}
}

// SetFileLimits changes Options.FileBytes and Options.FileMS, starting with the next entry. The size limit must be
// positive. SetFileLimits is safe for concurrent use.
func (l *Log) SetFileLimits(bytes, ms int64) {
	l.fileBytes.Store(bytes)
	l.fileMS.Store(ms)
}

// view is the immutable state of the log at one checkpoint, as readers see it.
type view struct {
	files []*file // in log order; empty before the first checkpoint
}

// file describes a data file and its index file as of a checkpoint. It is immutable, so each checkpoint creates a new
// value for the log's last file.
type file struct {
	id        fileID // where the file's entries begin
	name      fileID // is before id if the first entries were dropped; has no term
	format    indexFormat
	key       *fileKey
	sum       summary
	idxBytes  int64 // the size of the index, which is the position of its next frame
	sealBytes int64 // the size of the seal frame; 0 in the last file

	// These fields are set only for the last file. kAt and kLen are the position and length of the last checkpoint.
	blocks    []block
	kAt, kLen int64

	// staleBytes is the size of the checkpoints in the index that a later checkpoint has replaced. It is only an
	// estimate if staleEstimated is set. Log.mu guards these two fields, and they may change.
	staleBytes     int64
	staleEstimated bool
}

func (f *file) isTail() bool      { return f.kLen > 0 }
func (f *file) indexName() string { return f.key.path + idxSuffix }
func (f *file) entries() int64    { return int64(f.sum.last + 1 - f.id.first) }

// begin makes f an empty file with the given head.
func (f *file) begin(h head) {
	f.id, f.format = h.id, h.format
	f.sum = summary{last: h.id.first - 1, lastTerm: h.id.prevTerm, end: h.id.base, logBytes: h.logBytes, maxMS: noTime}
}

// add extends f by the entries of one index frame. The argument last is the term of the frame's last entry.
func (f *file) add(sp *span, last ids.Term) {
	f.sum.grow(sp, last)
	f.blocks = addToBlocks(f.blocks, sp)
}

// noteCheckpoint records the location of a checkpoint frame, which replaces the previous checkpoint.
func (f *file) noteCheckpoint(pos, length int64) {
	f.staleBytes += f.kLen
	f.kAt, f.kLen = pos, length
}

// markSealed drops the fields that only the last file has.
func (f *file) markSealed() {
	f.noteCheckpoint(0, 0)
	f.blocks = nil
}

// Boundary is a position in the log: an entry's Index and Term, and the offset after all records up to and including
// that entry.
type Boundary struct {
	Index ids.LogIndex
	Term  ids.Term
	End   ids.Offset
}

// FileInfo describes one data file, which holds the offsets [Base, End).
type FileInfo struct {
	First, Last    ids.LogIndex
	Base, End      ids.Offset
	MaxTimestampMS int64 // -1 if the file has no records
	Bytes          int64
}

func (l *Log) newFile(id fileID) *file {
	f := &file{name: fileID{first: id.first, base: id.base}}
	f.key = &fileKey{fs: l.opt.FS, path: path.Join(l.opt.Dir, l.opt.prefix+id.name())}
	f.begin(head{id: id})
	return f
}

// forget closes a file that was deleted or replaced, or whose log is closed, and frees its cached blocks.
func (l *Log) forget(f *file) {
	l.opt.Cache.drop(f.key)
	f.key.blocks.Clear(l.opt.Indexes)
}

func (v *view) tail() *file {
	if len(v.files) == 0 {
		return nil
	}
	return v.files[len(v.files)-1]
}

// bounds returns the boundaries just before the first entry and at the last entry.
func (v *view) bounds() (before, last Boundary) {
	if len(v.files) == 0 {
		return Boundary{}, Boundary{}
	}
	id, s := v.files[0].id, v.tail().sum
	return Boundary{id.first - 1, id.prevTerm, id.base}, Boundary{s.last, s.lastTerm, s.end}
}

// Bounds returns two boundaries: the position just before the first entry, and the position of the last entry. The log
// holds the entries (before.Index, last.Index]. The entry at before.Index no longer exists, but its position is kept.
func (l *Log) Bounds() (before, last Boundary) { return l.view.Load().bounds() }

// First returns the index of the first entry, or Last+1 if the log is empty.
func (l *Log) First() ids.LogIndex {
	before, _ := l.Bounds()
	return before.Index + 1
}

// Last returns the index of the last entry, or First-1 if the log is empty.
func (l *Log) Last() ids.LogIndex {
	_, last := l.Bounds()
	return last.Index
}

// End returns the index of the last entry and the offset after the last record.
func (l *Log) End() (ids.LogIndex, ids.Offset) {
	_, last := l.Bounds()
	return last.Index, last.End
}

// Start returns the base offset of the first batch, or the end offset if the log is empty.
func (l *Log) Start() ids.Offset {
	before, _ := l.Bounds()
	return before.End
}

// Term returns the term of entry i, for First()-1 <= i <= Last(). It does no I/O. Errors: ErrCompacted, ErrUnavailable.
func (l *Log) Term(i ids.LogIndex) (ids.Term, error) {
	v := l.view.Load()
	before, last := v.bounds()
	switch {
	case i == before.Index:
		return before.Term, nil
	case i < before.Index:
		return 0, ErrCompacted
	case i > last.Index:
		return 0, ErrUnavailable
	}
	runs := v.at(i).sum.runs
	return runs[sort.Search(len(runs), func(k int) bool { return runs[k].index > i })-1].term, nil
}

// at returns the file that holds entry i, which must be in range.
func (v *view) at(i ids.LogIndex) *file {
	return v.files[sort.Search(len(v.files), func(k int) bool { return v.files[k].id.first > i })-1]
}

// Files lists the data files in order.
func (l *Log) Files() []FileInfo {
	v := l.view.Load()
	out := make([]FileInfo, 0, len(v.files))
	for _, f := range v.files {
		out = append(out, FileInfo{First: f.id.first, Last: f.sum.last, Base: f.id.base, End: f.sum.end,
			MaxTimestampMS: max(f.sum.maxMS, -1), Bytes: f.sum.batchBytes()})
	}
	return out
}

// Close closes all files. Entries that are staged but not checkpointed are lost. Reads in progress complete normally.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.close()
}

func (l *Log) close() error {
	if l.closed {
		return nil
	}
	l.closed = true
	l.opt.Shared.closed(l)
	var err error
	if l.w != nil {
		err = l.w.close()
		l.w = nil
	}
	for _, f := range l.view.Load().files {
		l.forget(f)
	}
	return err
}

// Remove closes the log and deletes its directory. The package-level function Remove describes the deletion.
func (l *Log) Remove() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var refs readUses
	if l.checkUsable() == nil {
		refs = l.usesOf(l.view.Load().files)
	}
	err := l.close()
	l.view.Store(&view{})
	if removeErr := Remove(vfs.Scheduled(l.fs, l.opt.Scheduler, iosched.Reclaim), l.opt.Dir); removeErr != nil {
		return cmp.Or(err, removeErr)
	}
	l.opt.Shared.removed(l.opt.Dir, refs)
	return err
}

// fail makes the log reject all further writes. After a failure, the disk may hold a newer checkpoint than the one that
// readers see, and that checkpoint may have the given staged references. The caller holds l.mu.
func (l *Log) fail(cause error, staged segmentUses) error {
	l.failed = fmt.Errorf("%w: %w", ErrFailed, cause)
	if !mutant.ForgetFailed.On() {
		l.opt.Shared.failed(l, staged)
	}
	return l.failed
}

// checkUsable returns an error if the log is closed or has failed; l.mu is held.
func (l *Log) checkUsable() error {
	if l.closed {
		return ErrClosed
	}
	return l.failed
}

var _ interface {
	End() (ids.LogIndex, ids.Offset)
	ReadOffset(offset ids.Offset, maxBytes int, one bool) ([][]byte, error)
	ByTime(ms int64, from ids.Offset) ([]byte, error)
	MaxTime(from ids.Offset) ([]byte, error)
} = (*Log)(nil) // the methods that package partition needs from a Log
