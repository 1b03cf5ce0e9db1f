package store

import (
	"cmp"
	"slices"
	"sort"

	"dyno/engine/ids"
	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/wal"
	"dyno/wal/vfs"
)

// rewriter writes a new index for a file, or one index for several consecutive files. The new index omits all
// checkpoints that were replaced. This file builds the index, and rewriteadopt.go puts it in place. See "Rewriting an
// index" in doc.go.
//
// The caller holds Log.mu. If the files include the log's last file, the log must have no staged entries.
type rewriter struct {
	l     *Log
	files []*file // only the first file may keep batches in its data file

	// At most one of these changes is set.
	hollow *Hollowing // frees batches of the last of the files
	start  fileID     // drops the entries before this position
	copies []Entry    // moves these batches from shared segments into the data file; ordered by index

	name     string // of the new index, until it is adopted
	out      writer
	holes    []wal.Extent // the parts of the data file that the rewrite frees
	released segmentUses  // the references that the new index lacks
	hollowed int64        // the size of the batches that became hollow
	adopted  bool
}

// head returns the head of the new index.
func (w *rewriter) head() head {
	first := w.files[0]
	h := head{id: cmp.Or(w.start, first.id), format: first.format}
	if w.start != (fileID{}) || len(w.copies) > 0 {
		h.format = formatPlaced
	}
	if h.format == formatPlaced {
		h.logBytes = first.sum.logBytes
	}
	return h
}

// writeIndex writes and syncs the new index, and the batches that it moves.
func (w *rewriter) writeIndex() (err error) {
	l := w.l
	out := &w.out
	first := w.files[0]
	*out = writer{f: *l.newFile(first.name), whole: true, logPos: first.sum.logBytes}
	defer func() { err = cmp.Or(err, out.close()) }()
	if out.idx, err = l.fs.Create(w.name); err != nil {
		return err
	}
	out.open = append(out.open, out.idx)
	if len(w.copies) > 0 {
		if out.log, err = l.fs.Open(first.key.path + logSuffix); err != nil {
			return err
		}
		out.open = append(out.open, out.log)
	}
	out.idxBuf = make([]byte, 0, w.bufferBytes())
	h := w.head()
	out.f.begin(h)
	out.frame(kindHead, h.body())
	out.startFrame()
	for _, f := range w.files {
		err := l.withFile(w.class(), f, func(h reader, blocks []block) error { return w.copyFile(f, h, blocks) })
		if err != nil {
			return err
		}
	}
	if err := w.endIndex(); err != nil || mutant.HollowNoSync.On() {
		return err
	}
	for _, f := range out.open {
		if err := f.Datasync(); err != nil {
			return err
		}
	}
	return nil
}

// bufferBytes estimates the size that the buffer for the new index reaches. A buffer that grew to that size would
// allocate five times as much.
func (w *rewriter) bufferBytes() (n int64) {
	for _, f := range w.files {
		n += f.idxBytes
	}
	return min(n+n/8, writeBytesMax)
}

// class returns the class of the rewrite's reads. The log accepts no writes meanwhile, so they are never idle work.
func (w *rewriter) class() iosched.Class {
	if w.hollow != nil {
		return iosched.Compaction
	}
	return iosched.Reclaim
}

// endIndex writes the last frame, which is a checkpoint in the log's last file and a seal in any other file.
func (w *rewriter) endIndex() error {
	out, last := &w.out, w.files[len(w.files)-1]
	out.endFrame()
	out.f.sum.runs = w.runs()
	if !last.isTail() {
		_, out.f.sealBytes = out.frame(kindSeal, seal{out.f.sum, out.own}.body())
		return out.write()
	}
	state, err := w.l.stateOf(last)
	if err != nil {
		return err
	}
	return out.writeCheckpoint(w.l.view.Load().files, state)
}

// runs returns the terms of the entries in the new index.
func (w *rewriter) runs() (runs []run) {
	id := w.out.f.id
	for _, f := range w.files {
		for _, r := range f.sum.runs {
			switch {
			case r.index <= id.first:
				runs = []run{{id.first, r.term, id.base}}
			case len(runs) == 0 || r.term != runs[len(runs)-1].term:
				runs = append(runs, r)
			}
		}
	}
	return runs
}

// copyFile adds the entries of a file to the new index.
func (w *rewriter) copyFile(f *file, h reader, blocks []block) (err error) {
	c := newCursor(f, h, blocks)
	for err == nil && c.next() {
		if w.changes(&c.span) {
			err = w.copyItems(f, h, &c.span, c.items())
		} else {
			w.out.endFrame()
			w.out.addFrame(c.span, c.body, c.lastTerm)
		}
		if err == nil && max(int64(len(w.out.idxBuf)), w.out.bufBytes) >= writeBytesMax {
			err = w.out.write()
		}
	}
	return cmp.Or(c.close(), err)
}

// changes reports whether a frame must be decoded. All other frames are copied as they are.
func (w *rewriter) changes(sp *span) bool {
	moves := len(w.copies) > 0 && w.copies[0].Index <= sp.last()
	return w.hollow != nil || sp.first < w.start.first || moves
}

// copyItems adds the entries of one frame to the new index, and applies the change to them.
func (w *rewriter) copyItems(f *file, h reader, sp *span, items []item) error {
	remains, err := w.readRemains(f, h, items)
	if err != nil {
		return err
	}
	keepsData := f == w.files[0]
	if sp.hollow && keepsData {
		w.skip(sp.bytes)
	}
	for i := range items {
		it := &items[i]
		if it.index < w.start.first {
			w.free(it, keepsData)
			continue
		}
		if data, ok := remains[it.index]; ok {
			w.makeHollow(it, data, keepsData)
		}
		if len(w.copies) > 0 && w.copies[0].Index == it.index {
			w.move(it, w.copies[0].Data)
			w.copies = w.copies[1:]
		}
		w.add(&it.meta)
	}
	return nil
}

// free notes that the new index does not use the bytes of an item's batch.
func (w *rewriter) free(it *item, keepsData bool) {
	w.released.add(it.segment, it.bytes)
	if it.isLocal() && keepsData {
		w.holes = addHole(w.holes, wal.Extent{Pos: it.pos, Bytes: it.bytes})
	}
}

func (w *rewriter) makeHollow(it *item, remains []byte, keepsData bool) {
	w.free(it, keepsData)
	w.hollowed += it.bytes
	if it.isLocal() && keepsData {
		w.skip(it.bytes)
	}
	it.meta = meta{kind: entryHollow, term: it.term, delta: it.delta, payload: remains}
}

// move appends a batch to the data file, unless the item has stopped being a reference since the batch was read.
func (w *rewriter) move(it *item, batch []byte) {
	if it.segment == 0 {
		return
	}
	w.free(it, false)
	it.segment, it.pos = 0, w.out.logPos+w.out.bufBytes
	w.out.bufs = append(w.out.bufs, batch)
	w.out.bufBytes += it.bytes
}

// skip passes over freed bytes of the data file, which only formatDense records. A hollow entry must follow.
func (w *rewriter) skip(bytes int64) {
	if w.out.f.format != formatDense {
		return
	}
	if !w.out.build.hollow {
		w.out.endFrame()
		w.out.build.hollow = true
	}
	w.out.build.bytes += bytes
}

func addHole(holes []wal.Extent, next wal.Extent) []wal.Extent {
	if n := len(holes); n > 0 && holes[n-1].Pos+holes[n-1].Bytes == next.Pos {
		holes[n-1].Bytes += next.Bytes
	} else if next.Bytes > 0 {
		holes = append(holes, next)
	}
	return holes
}

// add appends an entry to the new index.
func (w *rewriter) add(m *meta) {
	b := &w.out.build
	hollow := m.kind == entryHollow || m.kind != entryBatch && b.hollow
	apart := m.isLocal() && m.pos != b.logPos+b.bytes
	if hollow != b.hollow || m.segment != b.segment || apart {
		w.out.endFrame()
		b.hollow = hollow
	}
	if m.isLocal() && b.count == 0 {
		b.logPos = m.pos
	}
	b.add(m)
	if b.full() {
		w.out.endFrame()
	}
}

func (m *meta) isLocal() bool { return m.kind == entryBatch && m.segment == 0 }

// holesOf returns the parts of a data file in which its index has no batch.
func holesOf(f *file, h reader, blocks []block) (holes []wal.Extent, err error) {
	var used []wal.Extent
	c := newCursor(f, h, blocks)
	for c.next() {
		used = addLocal(used, &c.span)
	}
	if err := c.close(); err != nil {
		return nil, err
	}
	return gapsBetween(used, f.sum.logBytes), nil
}

// addLocal adds the part of the data file that a frame's batches take.
func addLocal(used []wal.Extent, sp *span) []wal.Extent {
	if sp.kind() != kindEntries {
		return used
	}
	return addHole(used, wal.Extent{Pos: sp.logPos, Bytes: sp.bytes})
}

// gapsBetween returns the parts of a data file that the given extents leave, in ascending order. It sorts the extents.
func gapsBetween(used []wal.Extent, size int64) (gaps []wal.Extent) {
	slices.SortFunc(used, func(a, b wal.Extent) int { return cmp.Compare(a.Pos, b.Pos) })
	var from int64
	for _, e := range append(used, wal.Extent{Pos: size}) {
		gaps = addHole(gaps, wal.Extent{Pos: from, Bytes: e.Pos - from})
		from = e.Pos + e.Bytes
	}
	return gaps
}

// widenedHoles extends the new holes to whole pages as far as earlier holes adjoin them. Otherwise neither hole would
// free the page that they share.
func (w *rewriter) widenedHoles() []wal.Extent {
	const page = vfs.DirectAlign
	gaps := gapsBetween(w.out.local, w.out.f.sum.logBytes)
	widened := make([]wal.Extent, len(w.holes))
	for i, hole := range w.holes {
		gap := gaps[sort.Search(len(gaps), func(k int) bool { return gaps[k].Pos > hole.Pos })-1]
		from := max(gap.Pos, hole.Pos/page*page)
		to := min(gap.Pos+gap.Bytes, (hole.Pos+hole.Bytes+page-1)/page*page)
		widened[i] = wal.Extent{Pos: from, Bytes: to - from}
	}
	return widened
}

// after returns the start of a file that follows the item.
func (it *item) after() fileID {
	end := it.base
	if it.kind == entryBatch || it.kind == entryHollow {
		end += ids.Offset(it.delta) + 1
	}
	return fileID{first: it.index + 1, prevTerm: it.term, base: end}
}
