package wal

import (
	"fmt"
	"math"
	"runtime"
	"time"

	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/internal/waits"
	"dyno/wal/vfs"
)

// flusher is the log's writer. It runs on one goroutine, which owns all its fields and is the only goroutine that
// changes the index and the list of segments.
//
//	for set := take everything queued {
//	    for each submission, in order:
//	        check it against the submissions admitted before it
//	        encode its records into the frame; when the frame is full: flush
//	    flush, then pause if the log exceeds its size limit (backpressure.go)
//	}
//	flush = write the frame, or its unwritten remainder (overlappedwrite.go); one
//	        fdatasync if any submission of the frame asked for it; make the
//	        records visible; call Done, in order
//
// There is no batching timer while the disk has room (see space): the submissions that arrive during one sync form the
// next frame. When no submission has arrived for Options.confirmAfter, the flusher confirms the
// last frame by writing an empty, unsynced frame with the durable watermark. Writing the empty frame immediately would
// double the writes of a client that sends one record at a time.
type flusher struct {
	l *Log

	seg           *segment   // current segment; nil before the first frame
	next          []*segment // segments that reserveRoom took from the pool in advance
	pos           int64      // position of the next frame in seg
	prev          point      // end of the previous segment; recorded in the current segment's first frame
	durable       point      // durable watermark: all earlier bytes are synced; stored in every frame
	oldest        uint64     // oldest segment that is not released
	dirty         bool       // the current segment was written to since its last sync
	intoAllocated bool       // some unsynced writes went to space that was never written before
	// confirmed is true if a written frame already records the current durable watermark.
	confirmed bool
	onReserve bool          // the current segment is the one held back for use on a full disk
	pauseDue  time.Duration // accumulated throttling delay that the flusher still has to sleep
	paced     int64         // frame bytes for which a throttling delay has already been computed
	internal  bool          // an internal operation is being encoded, so the flusher must not pause

	// The following fields describe the frame that is being encoded and will be written at pos.
	bytes       int64         // size so far, including the flush header; 0 if there is no frame
	arena       []byte        // buffer for headers, copied payloads and padding; see sizeArena
	pieceStart  int           // arena[:pieceStart] is in iov already
	iov         [][]byte      // the buffers to write for the frame, starting with the flush header
	sync        bool          // a submission in the frame requested a sync
	records     []frameRecord // records in the frame
	acks        []ack         // submissions to acknowledge after this frame
	queuedBytes int64         // bytes that the submissions in acks occupy in the queue
	payload     int64         // payload bytes in the frame
	overlapped  overlapped    // the part of the frame whose write has already started, if any

	overlaps bool // the only submission is one large record, so its frame may be written while it is being encoded

	vote  [voteBytes]byte // scratch buffer for encoding the vote of a state record
	stall *time.Timer     // fires when a sync has taken longer than stallAfter

	idleSince    time.Time // when the last submission was written
	zerosAt      time.Time // when the next piece of zeros may be written
	over         int64     // the bytes above the size limit that the scheduler was last told of
	journals     bool      // the last sync also had to write the file system's journal
	lastSync     SyncTime
	frameMax     int64  // the current limit on a frame's size; see chooseFrameMax
	meanFrame    int64  // see noteFrame
	spaceChecked uint64 // the last segment for which checkDiskSpace has waited
	unit         int64  // of the last write; see writeUnit
	sectorBytes  int64  // of the disk; 0 until writeUnit needs it

	// page holds the bytes of the current segment from the last page boundary up to pos. A direct write starts at a
	// multiple of its unit, so it rewrites such bytes unchanged. The slice is empty in buffered mode.
	page []byte
}

// frameRecord is a record in the frame being encoded. It is added to the index once the frame is written and, if
// requested, synced.
type frameRecord struct {
	st *stream
	change
}

type ack struct {
	a   *Append
	err error
}

var zeroPage [pageBytes]byte

// stallAfter is how long a sync may take before a sync_stall notice is sent.
const stallAfter = time.Second

// usualFrameBytesMax limits the frames of a log without a backlog.
const usualFrameBytesMax = 4 << 20

// sizeArena makes the frame buffer large enough for the largest frame of a segment and the partial pages at both ends.
// The buffer is aligned for direct I/O. No frame may be open.
func (w *flusher) sizeArena(segmentBytes int64) {
	if n := int(min(w.frameMax, segmentBytes) + 4*pageBytes); n > cap(w.arena) {
		w.arena = vfs.Aligned(n)[:0]
		w.l.counters.arenaBytes.Store(alignedBytes(w.arena))
	}
}

// chooseFrameMax sets the frame limit for the given submissions. No frame may be open.
func (w *flusher) chooseFrameMax(set []*Append) {
	if w.seg == nil {
		return
	}
	backlog := int64(0)
	if len(set) > 1 {
		for _, a := range set {
			backlog += a.bytes
		}
	}
	o := &w.l.opts
	w.frameMax = min(o.frameLimit(backlog, w.l.size(), w.l.limit.Load()), o.Scheduler.FrameBytes(backlog))
	w.sizeArena(w.seg.size)
}

// frameLimit returns the largest frame for a backlog of the given size. A large backlog shows that the disk is the
// bottleneck, and fewer syncs leave it more time for writes. Frames stay small if the log is far above its size limit,
// because one pause could not throttle a large frame enough.
func (o *Options) frameLimit(backlog, size, limit int64) int64 {
	if backlog > usualFrameBytesMax &&
		pauseFor(o.WriteBytesMax, size, limit, o.SegmentBytes, math.Inf(1)) <= pauseMax {
		return o.WriteBytesMax
	}
	return min(o.WriteBytesMax, usualFrameBytesMax)
}

func newFlusher(l *Log) *flusher {
	w := &flusher{l: l, unit: pageBytes, frameMax: l.opts.frameLimit(0, 0, 0), page: make([]byte, 0, pageBytes)}
	w.idleSince, w.zerosAt = time.Now(), time.Now().Add(l.opts.confirmAfter/zerosAfterDivisor)
	w.sizeArena(l.opts.SegmentBytes)
	w.stall = time.AfterFunc(stallAfter, func() {
		l.opts.Notice(Notice{Kind: "sync_stall", Text: "sync is taking longer than " + stallAfter.String()})
	})
	w.stall.Stop()
	return w
}

// run is the flusher's main loop. It writes queued submissions until the queue is closed.
func (w *flusher) run() {
	defer close(w.l.flusherDone)
	waits.Take(waits.Flusher)
	quiet := time.AfterFunc(time.Hour, w.l.queue.wake)
	defer quiet.Stop()
	var set []*Append
	for {
		var ok bool
		if due := w.nextIdleStep(); !due.IsZero() {
			quiet.Reset(time.Until(due))
		}
		if set, ok = w.l.queue.take(set); !ok {
			break
		}
		if len(set) == 0 {
			w.idleStep()
			continue
		}
		w.chooseFrameMax(set)
		w.overlaps = len(set) == 1 && w.l.opts.singleLarge(set[0])
		for _, a := range set {
			w.add(a)
		}
		w.flush()
		w.idleSince = time.Now()
		w.zerosAt = w.idleSince.Add(w.l.opts.confirmAfter / zerosAfterDivisor)
		w.pause()
		bytes, ops := w.journalCost()
		w.space(bytes+w.unit, ops+1)
		w.checkDiskSpace()
	}
	w.shutdown()
}

// flush commits the current frame and acknowledges the submissions whose last record is in that frame.
func (w *flusher) flush() {
	if err := w.commit(); err != nil {
		w.resetFrame()
	}
	w.noteRoom()
	w.acknowledge()
}

// commit writes the frame, syncs it if requested, and makes its records visible.
func (w *flusher) commit() error {
	if w.bytes > 0 {
		if err := w.write(0); err != nil {
			return err
		}
	}
	if w.sync && w.dirty {
		if err := w.syncSegment(); err != nil {
			return err
		}
	}
	w.sync = false
	w.publish()
	return nil
}

// write fills in the flush header and writes the frame.
func (w *flusher) write(flags uint32) error {
	if err := w.l.Err(); err != nil {
		return err
	}
	w.closePiece()
	f := flushHeader{durable: w.durable, oldest: w.oldest, bytes: uint32(w.bytes - flushBytes), flags: flags}
	if w.pos == 0 {
		f.prev = w.prev
		if w.seg.missing(w.seg.size) > 0 {
			f.flags |= flagAllocated
		}
	}
	f.put(w.iov[0], w.seg.segKey, w.pos)
	end := w.pos + w.bytes
	w.unit = w.writeUnit(end)
	op := w.l.opts.Scheduler.Begin(iosched.Commit, roundUp(w.pos%w.unit+w.bytes, w.unit), 1)
	w.l.ioStarted()
	n, err := w.writePadded(end)
	w.l.counters.writeTime.Add(int64(w.l.Stalled()))
	w.l.ioDone()
	op.End()
	if err != nil {
		return w.l.fail("write", err)
	}
	w.dirty = true
	c := &w.l.counters
	c.frameBytes.Add(w.bytes)
	if len(w.records) > 0 {
		w.noteFrame(w.bytes)
	}
	if fresh := end - max(w.pos, w.seg.written); fresh > 0 {
		c.allocatedBytes.Add(fresh)
		w.intoAllocated = true
		if !mutant.ZerosBehind.On() {
			w.seg.writtenTo(end, w.seg.size)
		}
	}
	w.pos, w.bytes = end, 0
	c.writes.Add(1)
	c.writtenBytes.Add(n)
	c.payloadBytes.Add(w.payload)
	c.records.Add(int64(len(w.records)))
	w.payload = 0
	return nil
}

// writePadded writes the frame, whose end position is given, and pads it with zeros to a multiple of w.unit. The
// padding saves the kernel from reading the last page before writing it, which matters when a recycled segment is no
// longer in the page cache. writePadded returns the number of bytes written.
func (w *flusher) writePadded(end int64) (n int64, err error) {
	pad := roundUp(end, w.unit) - end // stays within the segment, whose size is a multiple of a page
	if w.l.opts.Buffered || len(w.iov) > 1 {
		if pad > 0 {
			w.iov = append(w.iov, zeroPage[:pad])
		}
		n, err = w.seg.file.Writev(w.iov, w.pos)
	} else {
		clear(w.alloc(int(pad)))
		rewritten := w.pos % w.unit
		n, err = w.writeDirect(w.arena[int64(len(w.page))-rewritten:], w.pos-rewritten)
	}
	w.keepPage(end)
	clear(w.iov)
	return n, err
}

// writeDirect writes p, which consists of whole units, at position off. It uses a single system call, unless parts of
// the frame are already being written (see overlappedwrite.go).
func (w *flusher) writeDirect(p []byte, off int64) (int64, error) {
	if w.overlapped.to > 0 {
		return int64(len(p)), w.finishOverlapped(off)
	}
	if mutant.TwoWrites.On() && len(p) >= 2*pageBytes {
		return w.mutantWriteHalves(p, off)
	}
	n, err := w.seg.file.WriteDirect(p, off)
	return int64(n), err
}

// keepPage saves the log's last partial page in w.page. It copies the page from the buffers that were just written.
func (w *flusher) keepPage(end int64) {
	if w.l.opts.Buffered {
		return
	}
	need := end % pageBytes
	if end-need < w.pos { // the frame ends in the page in which it began
		need = end - w.pos
	} else {
		w.page = w.page[:0]
	}
	at := len(w.page)
	w.page = w.page[:at+int(need)]
	into, left := w.page[at:], end-w.pos // left counts the frame bytes from the current piece to the end
	for _, piece := range w.iov {
		piece = piece[:min(int64(len(piece)), left)]
		if skip := left - int64(len(into)); skip < int64(len(piece)) {
			into = into[copy(into, piece[skip:]):]
		}
		left -= int64(len(piece))
	}
}

// loadPage reads the last partial page into w.page when the log resumes in an existing segment.
func (w *flusher) loadPage() error {
	if w.l.opts.Buffered {
		return nil
	}
	n := w.pos % pageBytes
	w.page = w.page[:n]
	if _, err := w.seg.file.ReadAt(w.page, w.pos-n); err != nil {
		return fmt.Errorf("cannot read the last page of %s: %w", w.seg.name, err)
	}
	return nil
}

// syncSegment makes all writes to the current segment durable.
func (w *flusher) syncSegment() error {
	if err := w.l.Err(); err != nil {
		return err
	}
	start := time.Now()
	w.stall.Reset(stallAfter)
	w.journals = w.intoAllocated
	bytes, ops := w.journalCost()
	op := w.l.opts.Scheduler.BeginSync(iosched.Commit, bytes, ops)
	w.l.ioStarted()
	err := w.datasync()
	w.l.ioDone()
	op.End()
	w.stall.Stop()
	if err != nil {
		return w.l.fail("sync", err)
	}
	w.lastSync = SyncTime{start, time.Since(start)}
	w.l.counters.synced(w.lastSync.Took)
	w.durable = point{w.seg.seq, w.pos}
	w.dirty = false
	w.intoAllocated = false
	w.confirmed = false
	w.l.durable.Store(uint64(w.durable.position()))
	return nil
}

func (w *flusher) datasync() error {
	mayOmitSync := mutant.NoSync.On() || mutant.FreshNoSync.On()
	if mayOmitSync || mutant.TwoSyncs.On() || mutant.LockedSync.On() {
		return w.mutantDatasync()
	}
	return w.seg.file.Datasync()
}

// publishMax is the maximum number of records that are added to the index per lock acquisition. It bounds how long
// readers wait for the index.
const publishMax = 512

// publish adds the records of the frame to the index, which makes them visible to readers.
func (w *flusher) publish() {
	l := w.l
	gone := false
	for part := w.records; len(part) > 0; {
		n := min(len(part), publishMax)
		l.mu.Lock()
		for i := range part[:n] {
			p := &part[i]
			gone = gone || p.kind == KindRemove
			p.st.listIn(w.seg)
			p.st.apply(&p.change, w.seg)
		}
		w.seg.end = w.pos
		l.mu.Unlock()
		part = part[n:]
	}
	l.countLive()
	if gone {
		for i := range w.records {
			w.dropIfRemoved(w.records[i].st)
		}
	}
	w.resetFrame()
}

func (w *flusher) resetFrame() {
	w.abortOverlapped()
	clear(w.records)
	w.records = w.records[:0]
	w.bytes = 0
	w.payload = 0
	w.sync = false
}

// acknowledge calls Done for every completed submission. If there are several submitters, it then yields the processor.
// A submitter that resubmits immediately can then join the next frame instead of waiting for a later frame.
func (w *flusher) acknowledge() {
	if len(w.acks) == 0 {
		return
	}
	more := w.l.queue.written(w.queuedBytes) || len(w.acks) > 1
	idle := !more && w.l.queue.idle()
	w.queuedBytes = 0
	failed := w.l.Err()
	for i := range w.acks {
		err := w.acks[i].err
		if err == nil {
			err = failed
		}
		if done := w.acks[i].a.Done; done != nil {
			w.acks[i].a.LastSync, w.acks[i].a.LogIdle = w.lastSync, idle
			done(err)
		}
	}
	clear(w.acks)
	w.acks = w.acks[:0]
	if more {
		runtime.Gosched()
	}
}

// shutdown closes the log cleanly: it syncs everything and writes a final frame with flagClean.
func (w *flusher) shutdown() {
	for _, s := range w.next {
		s.file.Close()
	}
	if w.seg == nil || w.l.Err() != nil {
		return
	}
	if w.dirty && w.syncSegment() != nil {
		return
	}
	w.beginFrame()
	if w.write(flagClean) == nil && w.syncSegment() == nil {
		w.setEnd()
	}
}

func (w *flusher) setEnd() {
	w.l.mu.Lock()
	defer w.l.mu.Unlock()
	w.seg.end = w.pos
}
