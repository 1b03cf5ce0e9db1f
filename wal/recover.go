package wal

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"runtime"
	"slices"
	"strings"

	"dyno/internal/mutant"
	"dyno/wal/vfs"
)

// recovery holds the state that Open needs while it rebuilds the log from the segment files.
type recovery struct {
	l *Log
	w *flusher

	all    []*segment // every segment file that was found, by sequence number
	first  []firstFrame
	tail   int // index in r.all of the last segment with a valid first frame; -1 if there is none
	chain  []int
	limits []int64 // end position of each segment in r.chain
	end    scanned // scan result of the last valid segment (the tail)
	oldest uint64
	win    window // uses direct I/O, so that the end of the log is found on the disk and not in the page cache

	salvaging   bool     // an earlier attempt has found damage; see the type salvage
	packedTwice []uint64 // segments that have both a packed file and the original file
}

// firstFrame is the header of a segment's first frame. The field ok is false if the header is invalid.
type firstFrame struct {
	flushHeader
	ok bool
}

// run loads the directory into the log and prepares it for writing:
//
//  1. Find the tail, the last segment with a valid first frame. Read its records up to the first invalid one, and keep
//     them for step 4.
//  2. If a later flush header has a durable watermark beyond that position, the log is corrupt rather than torn, and
//     Open fails.
//  3. Follow the first frames from the tail back to the oldest unreleased segment. Each one names the previous segment
//     and its end. Every segment in this chain must exist and be valid up to exactly that end.
//  4. Apply the records of the chain in order.
//  5. Free the segments outside the chain. Continue in a new segment, unless the log was closed cleanly or the disk is
//     full.
func (r *recovery) run() (err error) {
	defer func() {
		if err != nil {
			r.closeAll()
		}
	}()
	fresh, err := r.identify()
	if err != nil || fresh {
		return err
	}
	if err := r.list(); err != nil {
		return err
	}
	c, err := r.l.loadCatalog()
	if err != nil {
		return err
	}
	if r.salvaging {
		if err := (&salvage{recovery: r, catalog: c}).run(); err != nil {
			return err
		}
		return r.finish()
	}
	if err := r.findTail(); err != nil {
		return err
	}
	if r.endsBefore(c) && !mutant.IgnoreCatalog.On() {
		return r.missing(c.at.seq,
			fmt.Sprintf("the segment was durable up to byte %d, but has become shorter", c.at.off))
	}
	if err := r.checkNewest(); err != nil {
		return err
	}
	if err := r.linkSegments(); err != nil {
		return err
	}
	if err := r.replay(); err != nil {
		return err
	}
	return r.finish()
}

// endsBefore reports whether the log has lost bytes at its end that were durable when c was saved.
func (r *recovery) endsBefore(c *catalog) bool {
	if r.tail < 0 {
		return c.at != point{}
	}
	return c.at.after(point{r.all[r.tail].seq, r.end.end}) || c.wasTruncated(r.all[r.tail])
}

// closeAll closes the segment files after Open has failed.
func (r *recovery) closeAll() {
	for _, s := range r.all {
		s.file.Close() // ignore the error, because Open is already returning one
	}
	for _, s := range r.l.pool.spares {
		if s.file != nil {
			s.file.Close()
		}
	}
	r.l.segs = nil
}

// identify reads the FORMAT file, or writes it in an empty directory.
func (r *recovery) identify() (fresh bool, err error) {
	l, o := r.l, &r.l.opts
	l.id, l.version, err = readFormat(o.FS, o.Dir)
	if err == nil || !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	names, lerr := o.FS.List(o.Dir)
	if lerr != nil {
		return false, lerr
	}
	for _, n := range names {
		if _, ok := parseSegmentName(n); ok {
			return false, fmt.Errorf("%w: %w", ErrFormat,
				&DamageError{File: path.Join(o.Dir, formatName), Reason: "the file is missing"})
		}
	}
	for _, n := range names {
		if n != lockName && !strings.HasSuffix(n, tmpSuffix) {
			return false,
				fmt.Errorf("directory %s contains the file %s but no %s file: %w", o.Dir, n, formatName, ErrFormat)
		}
	}
	if o.ReadOnly {
		return false, err
	}
	if err := syncParents(o.FS, o.Dir); err != nil {
		return false, err
	}
	if _, err := rand.Read(l.id[:]); err != nil {
		return false, err
	}
	l.version = formatVersion
	return true, writeFormat(o.FS, o.Dir, l.id, l.version)
}

// list opens every segment and reads its first frame.
func (r *recovery) list() (err error) {
	l, o := r.l, &r.l.opts
	if l.newest, err = l.loadNewest(); err != nil { // first, because a reader may run beside the log's writer
		return err
	}
	names, err := o.FS.List(o.Dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		full := path.Join(o.Dir, name)
		if strings.HasSuffix(name, tmpSuffix) && !o.ReadOnly {
			if err := o.FS.Remove(full); err != nil {
				return err
			}
			continue
		}
		if n, ok := parseSpareName(name); ok {
			l.pool.nextNum = max(l.pool.nextNum, n+1)
			l.pool.released = append(l.pool.released, name)
			continue
		}
		if seq, packed, ok := parseSharedName(name); ok {
			if _, both := l.shared.get(seq); both {
				r.packedTwice = append(r.packedTwice, seq)
				packed = true
			}
			l.shared.put(seq, sharedFile{packed: packed})
		} else if seq, ok := parseSegmentName(name); ok {
			if err := r.add(seq, full); err != nil {
				return err
			}
		}
	}
	return nil
}

// add opens a segment and reads its first frame. It inserts the segment into r.all and the frame into r.first, both in
// sequence order.
func (r *recovery) add(seq uint64, name string) error {
	l := r.l
	f, err := l.opts.FS.Open(name)
	if err != nil {
		return err
	}
	s := l.newSegment(seq, f, 0)
	s.name = name
	i, _ := r.find(seq)
	r.all, r.first = slices.Insert(r.all, i, s), slices.Insert(r.first, i, firstFrame{})
	if s.size, err = f.Size(); err != nil {
		return err
	}
	l.pool.nextSeq = max(l.pool.nextSeq, seq+1)
	if r.salvaging {
		f = patchedFile{f}
	}
	r.win.reset(f, min(s.size, pageBytes)) // only the first page is needed
	b, err := r.win.at(0, flushBytes)
	if err != nil {
		return fmt.Errorf("cannot read %s: %w", name, badSector(name, 0, err))
	}
	r.first[i].ok = r.first[i].get(b, s.segKey, 0)
	return nil
}

// addShared opens the shared segments that have not been released yet. It skips released segments, so that Open does
// not get slower as they accumulate.
func (r *recovery) addShared() error {
	l := r.l
	for _, seq := range l.shared.list() {
		f, _ := l.shared.get(seq)
		name := l.sharedPath(seq, f.packed)
		if r.tail < 0 || seq >= r.all[r.tail].seq {
			return &DamageError{File: name, Reason: "the segments that follow this shared segment are missing"}
		}
		if seq < r.oldest || f.packed {
			if !f.packed && mutant.OpenReuses.On() {
				l.pool.released = append(l.pool.released, path.Base(name))
			}
			continue
		}
		if err := r.add(seq, name); err != nil {
			return err
		}
		r.tail++
		l.shared.put(seq, sharedFile{inLog: true})
	}
	return nil
}

// findTail finds the end of the log and distinguishes a torn write from corruption.
func (r *recovery) findTail() (err error) {
	r.tail = -1
	for i := range r.all {
		if r.first[i].ok {
			r.tail = i
		}
	}
	var end point
	if r.tail >= 0 {
		t := r.all[r.tail]
		if r.end, err = scan(t, &r.win, t.size, keepRecords, r.l.opts.HeadBytes); err != nil {
			return err
		}
		end = point{t.seq, r.end.end}
		r.oldest = r.end.last.oldest
	}
	if mutant.NoWatermark.On() {
		return nil
	}
	for i := max(r.tail, 0); i < len(r.all); i++ {
		s, from := r.all[i], int64(0)
		if i == r.tail {
			from = end.off
		}
		best, found, err := furthestDurable(s, &r.win, from)
		if err != nil {
			return err
		}
		r.end.torn = r.end.torn || found
		if !found || !best.after(end) {
			continue
		}
		e := &DamageError{File: s.name, Reason: fmt.Sprintf(
			"the first frame is bad, but a later frame shows that byte %d of segment %d was durable", best.off,
			best.seq)}
		if i == r.tail {
			e.Pos = end.off
			e.Reason = fmt.Sprintf("%s, but a later frame shows that byte %d of segment %d was durable",
				r.end.why, best.off, best.seq)
		}
		return e
	}
	return nil
}

// linkSegments builds the chain of segments from newest to oldest. Each segment's first frame names its predecessor.
func (r *recovery) linkSegments() error {
	if err := r.addShared(); err != nil || r.tail < 0 {
		return err
	}
	r.chain, r.limits = []int{r.tail}, []int64{r.end.end}
	for i := r.tail; ; {
		prev := r.first[i].prev
		if prev.seq == 0 || prev.seq < r.oldest {
			break
		}
		k, ok := r.find(prev.seq)
		if !ok || k >= i {
			return r.missing(prev.seq, fmt.Sprintf("the segment is missing, but segment %d follows it", r.all[i].seq))
		}
		if !r.first[k].ok && !mutant.NoWatermark.On() {
			return &DamageError{File: r.all[k].name,
				Reason: fmt.Sprintf("the first frame is bad, but segment %d follows it", r.all[i].seq)}
		}
		r.chain, r.limits = append(r.chain, k), append(r.limits, prev.off)
		if !r.first[k].ok {
			break
		}
		i = k
	}
	slices.Reverse(r.chain)
	slices.Reverse(r.limits)
	return nil
}

// scanResult is the outcome of scanning one segment. A reader goroutine sends it to recovery.replay.
type scanResult struct {
	scanned
	err error
}

// replay reads the segments of the log in parallel and applies their records in order. To bound its memory use, it
// reads ahead by at most two segments per reader goroutine.
func (r *recovery) replay() error {
	if o := &r.l.opts; o.HeadBytes > 0 {
		r.l.heads.Store(newHeads(o))
	}
	n := len(r.chain)
	out := make([]chan scanResult, n)
	for i := range out {
		out[i] = make(chan scanResult, 1)
	}
	readers := min(n, max(2, runtime.GOMAXPROCS(0)))
	work := make(chan int, n) // has room for all segments, so sends never block
	tokens := make(chan struct{}, 2*readers)
	stop := make(chan struct{})
	finished := make(chan struct{}, readers)
	for range readers {
		go func() {
			r.read(work, tokens, stop, out)
			finished <- struct{}{}
		}()
	}
	for i := range n {
		work <- i
	}
	close(work)
	var err error
	var done, total int64
	for _, limit := range r.limits {
		total += limit
	}
	for i := 0; i < n && err == nil; i++ {
		r.l.opts.Progress(done, total)
		done += r.limits[i]
		p := <-out[i]
		if err = p.err; err == nil {
			err = r.apply(i, &p.scanned)
		}
		<-tokens
	}
	close(stop)
	for range readers {
		<-finished
	}
	return err
}

// read is the main loop of each goroutine that scans segments for the replay method.
func (r *recovery) read(work <-chan int, tokens chan<- struct{}, stop <-chan struct{}, out []chan scanResult) {
	var win window
	for {
		// Take a read-ahead token before taking a segment. A reader with a token takes the oldest remaining segment, so
		// reading ahead can never block the segment that must be applied next.
		select {
		case tokens <- struct{}{}:
		case <-stop:
			return
		}
		i, ok := <-work
		if !ok {
			return
		}
		if r.chain[i] == r.tail {
			out[i] <- scanResult{scanned: r.end} // findTail has already scanned the last segment
			continue
		}
		s := r.all[r.chain[i]]
		sc, err := scan(s, &win, r.limits[i], keepRecords, r.l.opts.HeadBytes)
		if err == nil && sc.end != r.limits[i] && !mutant.NoWatermark.On() {
			err = &DamageError{File: s.name, Pos: sc.end,
				Reason: fmt.Sprintf("%s, but the next segment shows that this segment was durable up to byte %d",
					sc.why, r.limits[i])}
		}
		out[i] <- scanResult{sc, err}
	}
}

// apply adds the records of one segment to the index.
func (r *recovery) apply(i int, sc *scanned) error {
	s, rest := r.all[r.chain[i]], sc.heads
	for k := range sc.records {
		c := &sc.records[k]
		st := r.w.stream(c.stream)
		st.listIn(s)
		st.apply(&c.change, s)
		if h := r.l.heads.Load(); h != nil {
			n := len(c.head(rest, h.each))
			h.apply(c.stream, &c.change, c.typ, rest[:n])
			rest = rest[n:]
		}
		if c.kind == KindRemove {
			st.nextRemoved = true
			r.w.dropIfRemoved(st)
		}
		st.nextRemoved = false
	}
	s.end = sc.end
	return nil
}

// finish checks that no stream has a gap, and sets the position at which the flusher continues writing.
func (r *recovery) finish() error {
	l := r.l
	for _, st := range l.streams {
		if err := st.checkContiguous(); err != nil && !mutant.NoWatermark.On() {
			return &DamageError{File: l.opts.Dir, Reason: err.Error()}
		}
		st.nextFirst, st.nextLast = st.first, st.last
	}
	inChain := map[int]bool{}
	for _, i := range r.chain {
		inChain[i] = true
		l.segs = append(l.segs, r.all[i])
		l.endsAtOpen = append(l.endsAtOpen, point{r.all[i].seq, r.all[i].end})
	}
	if l.opts.ReadOnly {
		return r.closeOthers(inChain)
	}
	for i, s := range r.all {
		if !inChain[i] && !l.keepShared(s) {
			l.pool.released = append(l.pool.released, path.Base(s.name))
		}
	}
	if err := r.closeOthers(inChain); err != nil {
		return err
	}
	for _, seq := range r.packedTwice {
		if err := l.dropUnpacked(seq); err != nil {
			return err
		}
	}
	if r.tail < 0 {
		return l.listTail()
	}
	return r.continueAfterTail()
}

// continueAfterTail makes the tail durable, and lets the flusher resume in the tail or begin a new segment.
func (r *recovery) continueAfterTail() error {
	l, w, t := r.l, r.w, r.all[r.tail]
	w.oldest = r.oldest
	w.seg, w.pos = t, r.end.end
	t.written, t.synced = t.size, t.size // the log does not record how much space is unwritten, so assume none
	// A killed process may have left the recovered records in the page cache only. The log relies on these records from
	// now on, so make them durable first.
	if err := t.file.Datasync(); err != nil {
		return err
	}
	w.durable = point{t.seq, w.pos}
	l.durable.Store(uint64(w.durable.position()))
	if err := l.listTail(); err != nil { // the pool will rename the unused segments after the tail
		return err
	}
	if r.clean() {
		if err := r.checkRoom(); err != nil {
			return err
		}
		return w.resume()
	}
	if r.end.torn && !r.salvaging {
		l.opts.Notice(Notice{Kind: "torn_tail", Text: fmt.Sprintf("%s ends at byte %d: %s", t.name, w.pos, r.end.why)})
	}
	// Appending to the last segment could make a record of its torn frame valid again. So continue in a new segment,
	// and record the old segment's end in w.prev. If no segment can be created, zero the rest of the old one and
	// continue writing there.
	if l.pool.empty() {
		if err := l.pool.addUsable(); err != nil {
			return err
		}
	}
	if l.pool.empty() && r.fits() {
		if err := w.zeroRest(); err != nil {
			return err
		}
		w.onReserve = true
		return w.resume()
	}
	w.prev, w.seg, w.pos = point{t.seq, r.end.end}, nil, 0
	return l.opts.FS.SyncDir(l.opts.Dir)
}

// checkRoom runs before the log resumes in its last segment. If the disk has no space for another segment, checkRoom
// treats the last segment as the segment reserved for a full disk.
func (r *recovery) checkRoom() error {
	o, p := &r.l.opts, r.l.pool
	if !p.empty() {
		return nil
	}
	free, err := o.FS.Free(o.Dir)
	if err != nil || free >= o.SegmentBytes {
		return err
	}
	if err := p.addUsable(); err != nil {
		return err
	}
	r.w.onReserve = p.empty()
	return nil
}

// clean reports whether the log was closed cleanly and can resume in its last segment.
func (r *recovery) clean() bool {
	return r.end.last.flags&flagClean != 0 && r.end.lastPos+flushBytes == r.end.end && !r.end.torn && r.fits() &&
		!r.salvaging
}

// fits reports whether the last segment has space for the empty frame that flusher.resume writes.
func (r *recovery) fits() bool {
	t := r.all[r.tail]
	return t.size == r.l.opts.SegmentBytes && r.end.end > 0 && r.end.end+flushBytes+tailBytes <= t.size
}

// zeroRest durably zero-fills the current segment from the end of the log to the end of the file.
func (w *flusher) zeroRest() error {
	whole := (w.pos + pageBytes - 1) / pageBytes * pageBytes
	if _, err := w.seg.file.WriteAt(zeroPage[:whole-w.pos], w.pos); err != nil {
		return err
	}
	if err := vfs.Zeros(w.seg.file, whole, w.seg.size-whole); err != nil {
		return err
	}
	return w.seg.file.Datasync()
}

// resume syncs an empty frame that revokes the clean-shutdown mark, before anything else is written. Without that
// frame, a power cut could lose only the beginning of this process's first frame, and the log would still look cleanly
// closed. The next process would then write in front of the leftover records, whose positions and checksums are still
// valid:
//
//	process A       | … clean
//	process B, torn |            (lost)  stale record
//	process C       |            frame of exactly that length, then the stale record
func (w *flusher) resume() error {
	if err := w.loadPage(); err != nil {
		return err
	}
	w.beginFrame()
	if err := w.write(0); err != nil {
		return err
	}
	if err := w.syncSegment(); err != nil {
		return err
	}
	w.setEnd()
	return nil
}

func (r *recovery) closeOthers(inChain map[int]bool) error {
	var errs []error
	for i, s := range r.all {
		if inChain[i] {
			continue
		}
		if !r.l.opts.ReadOnly && i > r.tail { // a killed process may not have synced the size of a prepared segment
			errs = append(errs, s.file.Datasync())
		}
		errs = append(errs, s.file.Close())
	}
	return errors.Join(errs...)
}
