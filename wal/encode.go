package wal

import (
	"encoding/binary"
	"errors"
	"fmt"

	"dyno/wal/vfs"
)

// add encodes one submission into frames.
func (w *flusher) add(a *Append) {
	err := w.l.Err()
	switch {
	case err != nil:
	case a.op != nil:
		// An internal operation (such as Release) builds its records from the index. Flush first, so that the index
		// includes all earlier submissions.
		w.flush()
		w.internal = true
		err = a.op(w)
		w.internal = false
	default:
		err = w.addRecords(a)
	}
	w.l.counters.submissions.Add(1)
	w.acks = append(w.acks, ack{a, err})
	w.queuedBytes += a.bytes
}

func (w *flusher) addRecords(a *Append) error {
	if err := w.admit(a); err != nil {
		w.l.counters.refused.Add(1)
		return err
	}
	for i := range a.Records {
		r := &a.Records[i]
		h := header{dataSum: a.sums[i], summed: i > 0 || !a.deferSum, kind: r.Kind, typ: r.Type, stream: r.Stream,
			index: r.Index, term: r.Term}
		if err := w.encode(&h, r.Data, r.Vote, a.Reserve); err != nil {
			return err
		}
		w.sync = w.sync || a.Sync
	}
	w.sync = w.sync || a.Sync // an Append without records may still request a sync
	return nil
}

// admit checks a submission before it is encoded. It rejects a submission that would leave a gap in a stream or does
// not fit on the disk. No record of a rejected submission is written.
func (w *flusher) admit(a *Append) error {
	if err := w.reserveRoom(a); err != nil {
		return err
	}
	for i := range a.Records {
		if err := w.stream(a.Records[i].Stream).admit(&a.Records[i]); err != nil {
			w.undoAdmit(a.Records[:i+1])
			return err
		}
	}
	return nil
}

// undoAdmit reverts the changes that flusher.admit made to the streams of the given records. It first flushes all
// earlier records, so that each stream's pending state (the next* fields) can be reset to the state that readers see.
func (w *flusher) undoAdmit(records []Record) {
	w.flush()
	for i := range records {
		st := w.stream(records[i].Stream)
		st.nextFirst, st.nextLast, st.nextRemoved = st.first, st.last, !st.live
		w.dropIfRemoved(st)
	}
}

// stream returns the stream with the given ID, creating it if necessary.
func (w *flusher) stream(id uint64) *stream {
	l := w.l
	st := l.streams[id] // no lock is needed, because only the flusher changes the map
	if st == nil {
		st = newStream(id)
		l.mu.Lock()
		l.streams[id] = st
		l.mu.Unlock()
	}
	return st
}

// dropIfRemoved deletes a removed stream from the map, unless a pending record recreates it.
func (w *flusher) dropIfRemoved(st *stream) {
	if st.live || !st.nextRemoved {
		return
	}
	w.l.mu.Lock()
	defer w.l.mu.Unlock()
	delete(w.l.streams, st.id)
}

// reserveRoom makes sure that the segments have space for all records of the submission, before any record is written.
func (w *flusher) reserveRoom(a *Append) error {
	if w.onReserve {
		w.onReserve = w.l.pool.exhausted()
		if w.onReserve && !a.Reserve {
			return ErrDiskFull
		}
	}
	// upper bound on the frame count, as frames average at least half full
	frames := 4 + 2*a.bytes/w.frameMax
	if w.seg != nil && w.pos+w.bytes+a.bytes+frames*flushBytes <= w.seg.size-tailBytes {
		return nil
	}
	// Simulate how the encode method will split the records into frames and segments.
	pos, frame, size, taken := w.pos, w.bytes, int64(0), 0
	if w.seg != nil {
		size = w.seg.size
	}
	for i := range a.Records {
		n := payloadBytes(&a.Records[i])
		if frame > 0 && !w.fits(pos, frame, n, size) {
			pos, frame = pos+frame, 0
		}
		if frame == 0 && !w.fits(pos, 0, n, size) {
			if err := w.takeSegment(taken, n, a.Reserve); err != nil {
				return err
			}
			pos, size = 0, w.next[taken].size
			taken++
		}
		frame = max(frame, flushBytes) + recordBytes(n)
	}
	return nil
}

// takeSegment makes sure that w.next[i] exists, and enlarges that segment if a payload would not fit into it. Such a
// payload comes from a log with larger segments: the log of another node, or this log with earlier options.
func (w *flusher) takeSegment(i, payload int, reserve bool) error {
	if i == len(w.next) {
		s, err := w.l.pool.get(reserve)
		if err != nil {
			return err
		}
		w.next = append(w.next, s)
	}
	s, size := w.next[i], pageCeil(flushBytes+recordBytes(payload)+tailBytes)
	if size <= s.size {
		return nil
	}
	w.l.ioStarted()
	defer w.l.ioDone()
	err := vfs.Zeros(s.file, s.size, size-s.size)
	if isNoSpace(err) {
		return errors.Join(ErrDiskFull, s.file.Truncate(s.size))
	}
	if err == nil {
		err = s.file.Datasync()
	}
	if err != nil {
		return w.l.fail("enlarge segment", err)
	}
	s.size = size
	return nil
}

// fits reports whether a record fits into the frame at pos, given the current sizes of the frame and the segment. A
// record larger than w.frameMax gets a frame of its own.
func (w *flusher) fits(pos, frame int64, payload int, size int64) bool {
	n := recordBytes(payload)
	if frame > 0 && frame+n > w.frameMax {
		return false
	}
	return pos+max(frame, flushBytes)+n <= size-tailBytes
}

const voteBytes = 8

func payloadBytes(r *Record) int {
	if r.Kind == KindState {
		return voteBytes
	}
	return len(r.Data)
}

// encode adds one record to the frame, flushing the frame and switching segments as needed. It sets h.size, and
// computes the payload checksum unless h.summed is set. The payload of a state record is the vote.
func (w *flusher) encode(h *header, data []byte, vote uint64, reserve bool) error {
	if h.kind == KindState {
		binary.LittleEndian.PutUint64(w.vote[:], vote)
		data, h.dataSum, h.summed = w.vote[:], sum(w.vote[:]), true
	}
	n := len(data)
	if err := w.ensureFrame(n, reserve); err != nil {
		return err
	}
	h.size = uint32(n)
	pos, total := w.pos+w.bytes, recordBytes(n)
	at := w.alloc(headerBytes)
	if w.shouldCopy(total) {
		if err := w.copyPayload(h, data); err != nil {
			return err
		}
	} else {
		w.closePiece()
		w.iov = append(w.iov, data)
		if !h.summed {
			h.dataSum = sum(data)
		}
	}
	h.put(at, w.seg.segKey, pos)
	clear(w.alloc(int(total) - headerBytes - n))
	w.bytes += total
	w.payload += int64(n)
	w.records = append(w.records, frameRecord{w.stream(h.stream), change{
		kind: h.kind, index: h.index, term: h.term, vote: vote,
		at: entryPos{at: uint32(pos / alignBytes), size: h.size},
	}})
	return nil
}

// shouldCopy reports whether a payload is copied into the frame buffer (w.arena), after its header. A direct write
// needs one aligned buffer, so with direct I/O the payload is copied unless the record is larger than w.frameMax.
func (w *flusher) shouldCopy(total int64) bool {
	if w.l.opts.Buffered {
		return total <= copyBytesMax
	}
	return flushBytes+total <= w.frameMax
}

// ensureFrame makes sure that the current frame has space for a record with n bytes of payload, starting a new frame or
// segment if necessary.
func (w *flusher) ensureFrame(n int, reserve bool) error {
	if w.bytes > 0 && !w.fits(w.pos, w.bytes, n, w.seg.size) {
		w.flush()
		if !w.internal {
			w.pause()
		}
	}
	if err := w.l.Err(); err != nil {
		return err
	}
	if w.bytes > 0 {
		return nil
	}
	if w.seg == nil || !w.fits(w.pos, 0, n, w.seg.size) {
		if err := w.takeSegment(0, n, reserve); err != nil {
			return err
		}
		if err := w.rotate(reserve); err != nil {
			return err
		}
	}
	w.beginFrame()
	return nil
}

// beginFrame starts a frame and leaves space for its flush header. The write method fills in the header later.
func (w *flusher) beginFrame() {
	w.arena, w.iov = append(w.arena[:0], w.page...), w.iov[:0]
	w.pieceStart = len(w.arena)
	w.alloc(flushBytes)
	w.bytes = flushBytes
}

// alloc extends the frame buffer by n bytes and returns the added bytes.
func (w *flusher) alloc(n int) []byte {
	k := len(w.arena)
	if k+n > cap(w.arena) {
		panic(fmt.Sprintf("BUG: wal: frame of %d bytes overflows the arena of %d bytes", w.bytes, cap(w.arena)))
	}
	w.arena = w.arena[:k+n]
	return w.arena[k : k+n : k+n]
}

// closePiece appends the bytes added to the frame buffer since the last call to w.iov, the list of buffers to write.
func (w *flusher) closePiece() {
	if k := len(w.arena); k > w.pieceStart {
		w.iov = append(w.iov, w.arena[w.pieceStart:k:k])
		w.pieceStart = k
	}
}

// rotate switches to a new segment. It syncs the old segment first, because the first frame of the new segment records
// where the old one ends, and recovery treats that position as durable.
func (w *flusher) rotate(reserve bool) error {
	if w.dirty {
		if err := w.syncSegment(); err != nil {
			return err
		}
	}
	if err := w.takeSegment(0, 0, reserve); err != nil {
		return err
	}
	if w.seg != nil {
		w.prev = point{w.seg.seq, w.pos}
	}
	w.seg = w.next[0]
	w.next = append(w.next[:0], w.next[1:]...)
	w.pos, w.page, w.onReserve = 0, w.page[:0], w.l.pool.exhausted()
	w.sizeArena(w.seg.size)
	if w.oldest == 0 {
		w.oldest = w.seg.seq
	}
	w.l.mu.Lock()
	defer w.l.mu.Unlock()
	if n := len(w.l.segs); n > 0 {
		w.l.segs[n-1].end = w.prev.off
	}
	w.l.segs = append(w.l.segs, w.seg)
	return nil
}
