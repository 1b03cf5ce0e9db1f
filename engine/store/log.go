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
	mu     sleep.Mutex
	w      *writer // changes since the last checkpoint; nil if there are none
	failed error
	closed bool
	// stagedSegments lists the shared segments that Refer has used since the last checkpoint. It is a pointer because a
	// slice field would make the exported type Log incomparable.
	stagedSegments *[]uint64
}

// newLog returns a log without a view, whose writes belong to the given class.
func newLog(o Options, writes iosched.Class) *Log {
	name := fnv.New64a()
	_, _ = name.Write([]byte(path.Base(o.Dir))) // a hash cannot fail
	return &Log{opt: o, fs: vfs.Scheduled(o.FS, o.Scheduler, writes), owner: name.Sum64(), mu: sleep.NewMutex()}
}

// staged returns the shared segments that Refer has used since the last checkpoint; l.mu is held.
func (l *Log) staged() []uint64 {
	if l.stagedSegments == nil {
		return nil
	}
	return *l.stagedSegments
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
	id    fileID
	key   *fileKey
	sum   summary
	spans []span // index frame summaries; last file only, as sealed files cache them in their handle
	// These fields are set only for the last file. idxBytes is the position of the index file's next frame. kAt and
	// kLen are the position and length of the last checkpoint frame.
	idxBytes, kAt, kLen int64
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
	return &file{id: id, key: &fileKey{fs: l.opt.FS, path: path.Join(l.opt.Dir, l.opt.prefix+id.name())},
		sum: summary{last: id.first - 1, lastTerm: id.prevTerm, end: id.base, maxMS: noTime}}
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
		l.opt.Cache.drop(f.key)
	}
	return err
}

// Remove closes the log and deletes its directory. The package-level function Remove describes the deletion.
func (l *Log) Remove() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.close()
	l.view.Store(&view{})
	return cmp.Or(err, l.opt.Shared.Remove(vfs.Scheduled(l.fs, l.opt.Scheduler, iosched.Reclaim), l.opt.Dir))
}

// fail makes the log reject all further writes. After a failure, the disk may hold a newer checkpoint than the one that
// readers see. The caller holds l.mu.
func (l *Log) fail(cause error) error {
	l.failed = fmt.Errorf("%w: %w", ErrFailed, cause)
	if !mutant.ForgetFailed.On() {
		l.opt.Shared.failed(l)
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
