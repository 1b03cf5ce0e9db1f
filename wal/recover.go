package wal

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"dyno/internal/mutant"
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

	rescanTail  bool     // r.end lacks some of the tail's records; see scanTail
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
//     them for step 4 unless they are too many.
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
	endsWithCleanFrame := r.end.last.flags&flagClean != 0 && r.end.lastPos+flushBytes == r.end.end && !r.end.torn
	return endsWithCleanFrame && r.fits() && !r.salvaging
}

// fits reports whether the last segment has space for the empty frame that flusher.resume writes.
func (r *recovery) fits() bool {
	t := r.all[r.tail]
	return t.size == r.l.opts.SegmentBytes && r.end.end > 0 && r.end.end+flushBytes+tailBytes <= t.size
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
