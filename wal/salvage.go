package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"syscall"

	"dyno/internal/mutant"
	"dyno/wal/vfs"
)

// salvage recovers a damaged log. It succeeds only if it can tell exactly which entries and which hard state each
// stream had. See "Damage" in doc.go.
type salvage struct {
	*recovery
	catalog *catalog
	covered point // the catalog describes everything before this position
	suspect []suspectEntry
}

// suspectEntry is an entry whose data was damaged when it was scanned. A later record may have replaced it.
type suspectEntry struct {
	stream uint64
	loc
}

// run replaces the steps findTail, linkSegments and replay of a normal recovery.
func (r *salvage) run() error {
	r.covered = r.catalog.at
	if err := r.findTail(); err != nil {
		return err
	}
	if err := r.checkNewest(); err != nil {
		return err
	}
	if r.oldest > r.covered.seq { // the catalog describes only released segments
		r.catalog, r.covered = &catalog{}, point{}
	}
	if err := r.addShared(); err != nil {
		return err
	}
	if err := r.linkSegments(); err != nil {
		return err
	}
	r.loadStreams()
	for i, k := range r.chain {
		r.l.opts.Progress(int64(i)*r.l.opts.SegmentBytes, int64(len(r.chain))*r.l.opts.SegmentBytes)
		sc, err := r.end, error(nil)
		if k != r.tail {
			sc, err = r.scanDurable(r.all[k], r.limits[i])
		}
		if err != nil {
			return err
		}
		r.apply(i, &sc)
	}
	r.l.damaged = r.damagedRuns()
	return nil
}

// find returns the position in r.all of the segment with the given number.
func (r *recovery) find(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(r.all, seq, func(s *segment, seq uint64) int { return cmp.Compare(s.seq, seq) })
}

func (r *recovery) missing(seq uint64, why string) error {
	return &DamageError{File: path.Join(r.l.opts.Dir, segmentName(seq)), Reason: why}
}

// findTail finds the end of the log. Up to the highest durable watermark, an invalid record is damage. After that
// watermark, an invalid record is a torn write.
func (r *salvage) findTail() (err error) {
	r.tail = -1
	for i, s := range r.all {
		if r.first[i].ok || s.seq == r.covered.seq {
			r.tail = i
		}
	}
	if r.tail < 0 || r.all[r.tail].seq < r.covered.seq {
		return r.missing(r.covered.seq, "the newest segment is missing")
	}
	t, durable := r.all[r.tail], r.covered
	for _, s := range r.all[r.tail:] {
		best, _, err := furthestDurable(s.skippingBadSectors(), &r.win, 0)
		if err != nil {
			return err
		}
		if best.after(durable) {
			durable = best
		}
	}
	if durable.seq > t.seq {
		return r.missing(durable.seq, "the first frame of the newest segment is bad")
	}
	if durable.seq < t.seq {
		durable.off = 0
	}
	if r.end, err = r.scanDurable(t, durable.off); err != nil {
		return err
	}
	if err := r.end.extend(t, &r.win, t.size, keepRecords, 0); err != nil {
		return err
	}
	// If the damage reaches the catalog's position and no valid record follows, later frames may be lost too.
	if t.seq == r.covered.seq && r.end.skippedTo == r.end.end || r.catalog.wasTruncated(t) {
		return &DamageError{File: t.name, Pos: r.end.end, Reason: "the end of the log is lost"}
	}
	r.oldest = r.end.last.oldest
	if len(r.catalog.segments) > 0 {
		r.oldest = max(r.oldest, r.catalog.segments[0].seq)
	}
	return nil
}

// wasTruncated reports whether s is the catalog's newest segment and its file has become shorter.
func (c *catalog) wasTruncated(s *segment) bool {
	return s.seq == c.at.seq && s.size < c.segments[len(c.segments)-1].size
}

// linkSegments builds the chain of segments. It follows the first frames back to the catalog's newest segment, and
// takes the older segments from the catalog. It creates an empty file for each of these segments that is missing.
func (r *salvage) linkSegments() error {
	ends := map[uint64]int64{}
	for _, s := range r.catalog.segments {
		if s.seq >= r.oldest {
			ends[s.seq] = s.end
		}
	}
	for at := (point{r.all[r.tail].seq, r.end.end}); at.seq != 0 && at.seq >= r.oldest; {
		if r.covered.after(at) {
			return r.missing(at.seq, "the segment ends before the position that the catalog records")
		}
		ends[at.seq] = at.off
		if at.seq == r.covered.seq {
			break
		}
		k, ok := r.find(at.seq)
		if !ok || !r.first[k].ok {
			return r.missing(at.seq, "the segment is missing or its first frame is bad, and no catalog describes it")
		}
		at = r.first[k].prev
	}
	for _, seq := range slices.Sorted(maps.Keys(ends)) {
		k, ok := r.find(seq)
		if !ok {
			name := path.Join(r.l.opts.Dir, segmentName(seq))
			if err := errors.Join(overwrite(r.l.opts.FS, name, nil), r.add(seq, name)); err != nil {
				return err
			}
		}
		r.chain = append(r.chain, k)
		r.limits = append(r.limits, ends[seq])
		r.tail = k
	}
	return nil
}

// loadStreams creates the streams that the catalog lists. Until the replay finds an entry, the entry is at position 0
// of the oldest segment. Reading the entry there fails, and that segment cannot be released before the entry has been
// restored, truncated or rewritten.
func (r *salvage) loadStreams() {
	for _, c := range r.catalog.streams {
		st, oldest := r.w.stream(c.id), r.all[r.chain[0]]
		st.live = true
		st.first = c.first
		st.last = c.last
		st.prevTerm = c.prevTerm
		st.state = c.state
		st.stateSeg = c.stateSeg
		st.truncateSeg = c.truncateSeg
		for _, seq := range []uint64{oldest.seq, c.stateSeg, c.truncateSeg} {
			if k, ok := r.find(seq); ok {
				st.listIn(r.all[k])
			}
		}
		for index, terms := c.first, c.terms; index <= c.last; index++ {
			if len(terms) > 1 && terms[1].index == index {
				terms = terms[1:]
			}
			st.push(&change{index: index, term: terms[0].term}, oldest)
		}
	}
}

// scanDurable scans the first limit bytes of a segment, which are known to be durable. An entry with a valid header and
// damaged data is kept. Other damage is skipped if the catalog covers it, and is an error otherwise.
func (r *salvage) scanDurable(s *segment, limit int64) (sc scanned, err error) {
	covered := int64(0)
	if s.seq < r.covered.seq {
		covered = limit
	} else if s.seq == r.covered.seq {
		covered = r.covered.off
	}
	s = s.skippingBadSectors()
	for {
		if err := sc.extend(s, &r.win, limit, keepRecords, 0); err != nil || sc.end >= limit {
			return sc, err
		}
		r.win.reset(s.file, min(limit, s.size))
		h, next, err := nextHeader(s, &r.win, sc.end, max(covered, sc.end+1))
		if err != nil {
			return sc, err
		}
		c, valid := h.change(nil, sc.end)
		isEntry := valid && (h.kind == KindEntry || h.kind == kindMoved)
		switch end := sc.end + recordBytes(int(h.size)); {
		case next == sc.end && isEntry && end <= min(limit, s.size):
			sc.records = append(sc.records, scannedRecord{stream: h.stream, change: c, damaged: true})
			sc.end = end
		case sc.end >= covered && !mutant.SkipUncovered.On():
			return sc, &DamageError{File: s.name, Pos: sc.end, Reason: sc.why + ", and no catalog describes this part"}
		case next == sc.end:
			sc.end, sc.skippedTo = end, end
		default:
			sc.end, sc.skippedTo = align(next), next
		}
	}
}

// nextHeader returns the first valid header in the range [pos, limit) and its position, or limit if there is none.
func nextHeader(s *segment, win *window, pos, limit int64) (h header, at int64, err error) {
	for ; pos < limit; pos += alignBytes {
		b, err := win.at(pos, headerBytes)
		if err != nil || len(b) < headerBytes {
			return h, limit, err
		}
		if h.get(b, s.segKey, pos) {
			return h, pos, nil
		}
	}
	return h, limit, nil
}

// apply adds the records of one segment to the index. Before the catalog's position, the streams already have their
// final shape, so a record only tells where an entry is.
func (r *salvage) apply(i int, sc *scanned) {
	s := r.all[r.chain[i]]
	for _, c := range sc.records {
		if c.damaged {
			r.suspect = append(r.suspect, suspectEntry{c.stream, loc{s, c.index, c.term, c.at}})
		}
	}
	for ; len(sc.records) > 0 && r.covered.after(point{s.seq, sc.records[0].at.pos()}); sc.records = sc.records[1:] {
		c := &sc.records[0]
		st := r.l.streams[c.stream]
		isEntry := c.kind == KindEntry || c.kind == kindMoved
		if st == nil || !isEntry || c.index < st.first {
			continue
		}
		if term, ok := st.term(c.index); ok && term == c.term {
			st.listIn(s)
			st.move(&c.change, s)
		}
	}
	r.recovery.apply(i, sc)
}

// damagedRuns lists the live entries that are damaged or were not found.
func (r *salvage) damagedRuns() (list []Run) {
	indexes := map[uint64][]uint64{}
	for _, e := range r.suspect {
		if r.l.streams[e.stream].isAt(&e.loc) {
			indexes[e.stream] = append(indexes[e.stream], e.index)
		}
	}
	for id, st := range r.l.streams {
		for _, run := range st.runs {
			for k, e := range run.ents {
				if e.at == 0 {
					indexes[id] = append(indexes[id], run.first+uint64(k))
				}
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(indexes)) {
		for _, index := range slices.Sorted(slices.Values(indexes[id])) {
			if n := len(list); n > 0 && list[n-1].Stream == id && list[n-1].Last+1 == index {
				list[n-1].Last = index
			} else {
				list = append(list, Run{Stream: id, First: index, Last: index})
			}
		}
	}
	return list
}

// skippingBadSectors returns a view of s for scanning, in which a page that the disk cannot read consists of zeros.
func (s *segment) skippingBadSectors() *segment {
	return &segment{segKey: s.segKey, name: s.name, size: s.size, file: patchedFile{s.file}}
}

// patchedFile is a file whose unreadable pages read as zeros.
type patchedFile struct{ vfs.File }

// ReadDirect implements vfs.File.
func (f patchedFile) ReadDirect(p []byte, off int64) (int, error) {
	n, err := f.File.ReadDirect(p, off)
	if !errors.Is(err, syscall.EIO) {
		return n, err
	}
	for at := 0; at < len(p); at += pageBytes {
		page := p[at : at+pageBytes]
		switch n, err := f.File.ReadDirect(page, off+int64(at)); {
		case errors.Is(err, syscall.EIO):
			clear(page)
		case errors.Is(err, io.EOF):
			return at + n, err
		case err != nil:
			return at, fmt.Errorf("cannot read around a bad sector: %w", err)
		}
	}
	return len(p), nil
}
