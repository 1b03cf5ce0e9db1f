package store

import (
	"slices"
)

// ensureWriter opens the last file for writing. If the log has no files, it creates the first one with the given id.
func (l *Log) ensureWriter(id fileID) error {
	if l.w != nil {
		return nil
	}
	tail := l.view.Load().tail()
	if tail == nil {
		return l.createFile(&writer{}, id)
	}
	w := &writer{f: *tail, resumed: tail, durable: tail.idxBytes}
	w.logPos, w.logStart = tail.sum.logBytes, tail.sum.logBytes
	w.f.sum.runs = slices.Clip(w.f.sum.runs)
	w.f.blocks = slices.Clone(w.f.blocks) // appends modify the last block
	w.firstMS = tail.sum.firstMS
	var err error
	if w.log, err = l.fs.Open(tail.key.path + logSuffix); err != nil {
		return err
	}
	w.open = append(w.open, w.log)
	l.w = w
	if w.idx, err = l.fs.Open(tail.key.path + idxSuffix); err != nil {
		return err
	}
	w.open = append(w.open, w.idx)
	w.startFrame()
	return nil
}

// createFile creates the data file and index file with the given id, makes them the current files of w, and sets l.w.
func (l *Log) createFile(w *writer, id fileID) error {
	l.w = w
	if err := l.makeDir(); err != nil {
		return err
	}
	w.f = *l.newFile(id)
	w.created = append(w.created, &file{id: id, key: w.f.key})
	w.durable = 0
	w.logPos = 0
	w.logStart = 0
	w.firstMS = 0
	var err error
	if w.log, err = l.fs.Create(w.f.key.path + logSuffix); err != nil {
		return err
	}
	w.open = append(w.open, w.log)
	if w.idx, err = l.fs.Create(w.f.key.path + idxSuffix); err != nil {
		return err
	}
	w.open = append(w.open, w.idx)
	w.idxBuf = appendFrame(w.idxBuf[:0], kindHead, 0, 0, head{id: id}.body())
	w.startFrame()
	return nil
}

// hasRoom reports whether the entry fits into the current file. An empty file accepts any entry.
func (w *writer) hasRoom(m *meta, fileBytes int64) bool {
	if last, _, _ := w.position(); last < w.f.id.first {
		return true
	}
	if w.indexEnd()-w.f.staleBytes-w.f.kLen > idxBytesMax {
		return false
	}
	// Holes count, or a file that keeps losing its first entries would grow for ever, and holes do not always free
	// space.
	used := w.f.sum.logBytes + w.f.sum.sharedBytes + w.build.bytes
	return m.kind != entryBatch || used == 0 || used+m.bytes <= fileBytes
}

// exceedsTimeSpan reports whether the entry would make the file span more than fileMS. The span is limited because
// time-based retention keeps a file until its newest batch expires.
func (w *writer) exceedsTimeSpan(m *meta, fileMS int64) bool {
	if fileMS <= 0 || len(w.filled) >= timedFilesMax {
		return false
	}
	return m.kind == entryBatch && w.firstMS > 0 && m.maxMS-w.firstMS > fileMS
}

// roll seals the current file and creates the next file. Both changes become durable with the next checkpoint.
func (l *Log) roll() error {
	w := l.w
	uses, err := w.readUses()
	if err != nil {
		return err
	}
	_, w.f.sealBytes = w.frame(kindSeal, seal{w.f.sum, uses}.body())
	if err := w.write(); err != nil {
		return err
	}
	full := w.f
	full.markSealed()
	w.filled = append(w.filled, &full)
	w.earlier = w.added()
	w.own = w.own[:0]
	w.resumed = nil
	return l.createFile(w, fileID{first: full.sum.last + 1, prevTerm: full.sum.lastTerm, base: full.sum.end})
}

// readUses returns the references of the current file, including the staged references.
func (w *writer) readUses() (segmentUses, error) {
	w.endFrame()
	if w.resumed == nil {
		return w.own, nil
	}
	uses, ok := w.resumed.sum.onlyUse()
	if !ok {
		var err error
		if uses, err = usesInBlocks(w.resumed, reader{idx: w.idx}); err != nil {
			return nil, err
		}
	}
	for _, u := range w.own {
		uses.add(u.segment, u.bytes)
	}
	return uses, nil
}
