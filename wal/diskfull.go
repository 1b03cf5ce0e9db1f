package wal

// checkDiskSpace makes sure that Log.Full is accurate once a quarter of a segment is used. If the flusher outran a slow
// pool, the caller would learn of a full disk only when it lacks the room to move the entries of one segment.
func (w *flusher) checkDiskSpace() {
	if w.seg != nil && w.spaceChecked != w.seg.seq && w.pos >= w.seg.size/4 {
		w.spaceChecked = w.seg.seq
		w.l.ioStarted()
		w.l.pool.awaitAllocation()
		w.l.ioDone()
	}
}

// noteRoom publishes the unused space of the current segment; see Log.Room.
func (w *flusher) noteRoom() {
	if w.seg != nil {
		w.l.segmentRoom.Store(w.seg.size - w.pos)
	}
}
