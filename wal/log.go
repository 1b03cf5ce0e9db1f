package wal

import (
	"errors"
	"fmt"
	"io"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"dyno/internal/shrink"
	"dyno/internal/sleep"
	"dyno/wal/vfs"
)

// Log is a write-ahead log that many streams share. All methods are safe for concurrent use.
type Log struct {
	opts Options
	id   logID
	lock io.Closer // nil when read-only

	version uint32 // format version of the directory; after Open, the reclaim mutex guards it
	shared  sharedSet
	missed  missedChunks

	queue       *queue
	pool        *pool
	flusherDone chan struct{} // closed when the flusher exits
	counters    counters
	limit       atomic.Int64  // size in bytes above which writes are throttled; see SetLimit
	segmentRoom atomic.Int64  // unused bytes of the current segment; see Room
	largeFrames atomic.Bool   // see flusher.noteFrame
	durable     atomic.Uint64 // see Durable
	liveEntries atomic.Int64  // see Live
	liveRuns    atomic.Int64  // see Live
	endsAtOpen  []point       // the end of each segment that Open has recovered, oldest first; immutable after Open

	failed   chan struct{}         // closed when the log fails
	err      atomic.Pointer[error] // the permanent error; set before the failed channel is closed
	failOnce sync.Once

	opened  time.Time
	ioSince atomic.Int64 // start of the current write or sync, in ns since the log was opened; 0 if idle

	closeOnce sync.Once
	closeErr  error

	heads atomic.Pointer[heads] // cached entry prefixes, or nil; only Open changes a stored value

	badSegment atomic.Pointer[badSegment] // see Permanent
	damaged    []Run                      // the entries that Open found damaged; immutable after Open

	// trimming keeps repairs away from a file that Punch or Pack is changing. It is taken before reclaim.
	trimming sleep.Mutex
	packings map[uint64]*packing // by segment; guarded by trimming
	// reclaim serializes the operations that change or replace the files of sealed segments, and guards catalogs.
	reclaim  sleep.Mutex
	catalogs catalogWriter

	newest newest // the content of the file NEWEST; the pool's goroutine owns it while that goroutine runs

	// Only the flusher writes the fields below, so it may read them without mu.
	mu      sync.RWMutex
	streams map[uint64]*stream
	peak    shrink.Peak // of streams
	segs    []*segment  // oldest first; records are appended to the last segment
}

// Open recovers the log in opts.Dir, creating it if necessary, and starts the flusher and pool goroutines. It reads
// every record once and blocks on I/O. It returns a *DamageError (ErrCorrupt) if durable bytes fail their checksum
// (but see Options.Salvage), ErrFormat if the directory has another format, and vfs.ErrLocked if the directory is in
// use.
func Open(opts Options) (*Log, error) {
	opts.setDefaults()
	if err := opts.validate(); err != nil {
		return nil, err
	}
	l, damage := openLog(opts, false)
	if !opts.Salvage || !errors.Is(damage, ErrCorrupt) {
		return l, damage
	}
	l, err := openLog(opts, true)
	if err == nil {
		opts.Notice(Notice{Kind: "salvaged", Err: damage,
			Text: "the WAL is damaged, but every stream still has its hard state and knows its entries"})
	}
	return l, err
}

// openLog makes one attempt to open the log.
func openLog(opts Options, salvage bool) (*Log, error) {
	l := &Log{
		opts:        opts,
		queue:       newQueue(opts.QueueBytesMax),
		flusherDone: make(chan struct{}),
		failed:      make(chan struct{}),
		opened:      time.Now(),
		streams:     map[uint64]*stream{},
		packings:    map[uint64]*packing{},
	}
	l.trimming, l.reclaim = sleep.NewMutex(), sleep.NewMutex()
	l.pool = newPool(l)
	w := newFlusher(l)
	if err := l.open(w, salvage); err != nil {
		return nil, errors.Join(fmt.Errorf("wal: cannot open %s: %w", opts.Dir, err), l.closeFiles())
	}
	l.countLive()
	if opts.ReadOnly {
		close(l.flusherDone)
		close(l.pool.done)
		return l, nil
	}
	w.noteRoom()
	go l.pool.run()
	go w.run()
	return l, nil
}

// open locks the directory and recovers the log.
func (l *Log) open(w *flusher, salvage bool) (err error) {
	o := &l.opts
	if !o.ReadOnly {
		if err := o.FS.MkdirAll(o.Dir); err != nil {
			return err
		}
		if l.lock, err = o.FS.Lock(path.Join(o.Dir, lockName)); err != nil {
			return err
		}
	}
	r := &recovery{l: l, w: w, win: window{disk: &vfs.OnDisk{}}, salvaging: salvage}
	return r.run()
}

// RecordBytesMax returns the maximum size of a record's Data in a segment of the usual size.
func (l *Log) RecordBytesMax() int64 {
	return l.opts.SegmentBytes - tailBytes - flushBytes - headerBytes - alignBytes
}

// Submit queues an Append for writing, and a.Done later reports the outcome. Submit blocks while the queue exceeds
// Options.QueueBytesMax, so a Done callback must not call Submit. If Submit returns an error (ErrInvalid, ErrTooLarge,
// ErrReadOnly, ErrClosed or ErrFailed), Done is not called. The caller must not modify a.Records or their Data until
// Done is called.
func (l *Log) Submit(a *Append) error {
	if err := l.check(a); err != nil {
		return err
	}
	a.op = nil
	return l.queue.put(a)
}

// check validates an Append and computes the checksums of its payloads. It runs on the submitter's goroutine rather
// than on the flusher, because submitters run in parallel and have to wait anyway. As an exception, an idle flusher
// computes the checksum of an Append's single large record; see defersChecksum.
func (l *Log) check(a *Append) error {
	if l.opts.ReadOnly {
		return ErrReadOnly
	}
	limit := int(max(l.RecordBytesMax(), l.opts.OversizeBytesMax))
	a.deferSum = l.defersChecksum(a)
	a.bytes = 0
	a.sums = a.sums[:0]
	if cap(a.sums) < len(a.Records) {
		a.sums = a.few[:0]
		if len(a.Records) > len(a.few) {
			a.sums = make([]uint32, 0, len(a.Records))
		}
	}
	for i := range a.Records {
		r := &a.Records[i]
		if err := r.valid(); err != nil {
			return err
		}
		if len(r.Data) > limit {
			return fmt.Errorf("entry %d of stream %d has %d bytes, which exceeds the limit of %d: %w",
				r.Index, r.Stream, len(r.Data), limit, ErrTooLarge)
		}
		if a.deferSum && i == 0 {
			a.sums = append(a.sums, 0)
		} else {
			a.sums = append(a.sums, sum(r.Data))
		}
		a.bytes += recordBytes(payloadBytes(r))
	}
	return nil
}

// indexMax is the largest valid entry index. It is low enough that arithmetic on indexes cannot overflow.
const indexMax = 1 << 62

func (r *Record) valid() error {
	ok := r.Stream != 0 && r.Index <= indexMax
	switch r.Kind {
	case KindEntry:
		ok = ok && r.Index > 0
	case KindTruncateBefore:
		ok = ok && r.Index > 0 && len(r.Data) == 0
	case KindState, KindTruncateAfter, KindRemove:
		ok = ok && len(r.Data) == 0
	default:
		ok = false
	}
	if !ok {
		return fmt.Errorf("record with stream %d, kind %d and index %d: %w", r.Stream, r.Kind, r.Index, ErrInvalid)
	}
	return nil
}

// Info describes a stream. It returns false if the stream does not exist.
func (l *Log) Info(id uint64) (Info, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	st := l.streams[id]
	if st == nil || !st.live {
		return Info{}, false
	}
	return st.info(), true
}

// Streams returns the IDs of all streams, in no particular order.
func (l *Log) Streams() []uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	ids := make([]uint64, 0, len(l.streams))
	for id, st := range l.streams {
		if st.live {
			ids = append(ids, id)
		}
	}
	return ids
}

// Size returns the disk space used by the segments that hold records.
func (l *Log) Size() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.size()
}

func (l *Log) size() (n int64) {
	for _, s := range l.segs {
		n += s.size
	}
	return n
}

// Full reports whether the disk has no space for another segment. The caller can use it to reject new work before
// submissions start to fail.
func (l *Log) Full() bool { return l.pool.isFull() }

// HoldBack reserves the given number of further segments for a full disk. Only an Append with Reserve may use them, and
// Full returns true as soon as no other segment is left.
func (l *Log) HoldBack(segments int) {
	p := l.pool
	p.mu.Lock()
	changed := p.heldBack != segments
	p.heldBack = segments
	p.changed.Broadcast()
	p.mu.Unlock()
	if changed {
		p.kick()
	}
}

// HeldBack returns the size of the segments that HoldBack has reserved.
func (l *Log) HeldBack() int64 {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return int64(l.pool.heldBack) * l.opts.SegmentBytes
}

// Room returns about how many more bytes fit into the segments that exist, including the reserved segment. It subtracts
// the submissions that are queued.
func (l *Log) Room() int64 {
	return l.pool.bytes() + l.segmentRoom.Load() - l.queue.size()
}

// Stalled returns how long the current write, sync or wait for a new segment has been running, or 0 if there is none.
// It never blocks.
func (l *Log) Stalled() time.Duration {
	asked := l.ioSince.Load()
	if asked == 0 {
		return 0
	}
	return time.Since(l.opened) - time.Duration(asked)
}

// ioStarted and ioDone mark the start and the end of a write or sync.
func (l *Log) ioStarted() { l.ioSince.Store(max(1, int64(time.Since(l.opened)))) }
func (l *Log) ioDone()    { l.ioSince.Store(0) }

// Failed returns a channel that is closed when the log fails. Err then returns the cause.
func (l *Log) Failed() <-chan struct{} { return l.failed }

// Err returns ErrFailed, wrapped with its cause, if the log has failed, and nil otherwise.
func (l *Log) Err() error {
	if p := l.err.Load(); p != nil {
		return *p
	}
	return nil
}

// fail puts the log into a permanent error state. After a failed write or sync, the content of the disk is unknown. A
// retry would not help, because the kernel has marked the unwritten pages as clean. All pending and future submissions
// get the same error.
func (l *Log) fail(op string, err error) error {
	l.failOnce.Do(func() {
		sticky := fmt.Errorf("%w: %s: %w", ErrFailed, op, err)
		l.err.Store(&sticky)
		close(l.failed)
		l.queue.close(sticky)
		l.pool.fail(sticky)
		l.opts.Notice(Notice{Kind: "failed", Text: op, Err: err})
	})
	return l.Err()
}

// Close waits for all submissions, syncs the log, marks it as cleanly closed and unlocks the directory. If the log has
// failed, Close returns that error. Later calls return the same result. All reads must have finished before Close is
// called.
func (l *Log) Close() error {
	l.closeOnce.Do(func() {
		l.queue.close(ErrClosed)
		<-l.flusherDone
		err := l.Err()
		if !l.opts.ReadOnly {
			if err = errors.Join(err, l.pool.close()); err == nil {
				err = l.listTail()
			}
		}
		l.closeErr = errors.Join(err, l.closeFiles())
	})
	return l.closeErr
}

func (l *Log) closeFiles() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var errs []error
	for _, s := range l.segs {
		if s.file != nil {
			errs = append(errs, s.file.Close())
		}
	}
	l.segs = nil
	if l.lock != nil {
		errs = append(errs, l.lock.Close())
	}
	return errors.Join(errs...)
}
