package wal

import (
	"encoding/binary"
	"fmt"

	"dyno/internal/shrink"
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
		st.nextFirst = st.first
		st.nextLast = st.last
		st.nextRemoved = !st.live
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
	shrink.Delete(&w.l.streams, &w.l.peak, st.id)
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
		data = w.vote[:]
		h.dataSum = sum(data)
		h.summed = true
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
			w.space(0, 0) // the next frame is due anyway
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
