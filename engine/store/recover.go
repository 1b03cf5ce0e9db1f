package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"sort"
	"strings"

	"dyno/engine/ids"
	"dyno/internal/iosched"
	"dyno/wal/vfs"
)

// Open opens or creates the log in o.Dir. It finds the last checkpoint, durably removes everything that the checkpoint
// does not cover, and checks that each file continues the previous file. It reads the last index file in full, and only
// the first and last frames of the other index files. A log without a checkpoint is empty. No file is created before
// the first Append.
//
// A corrupt last checkpoint looks like a checkpoint that a power cut has torn. Open uses o.AtLeast to distinguish the
// two. Errors: ErrCorrupt with the file and position, ErrOptions, and disk errors.
func Open(o Options) (*Log, error) {
	o.setDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	l := newLog(o, iosched.Checkpoint)
	l.SetFileLimits(o.FileBytes, o.FileMS)
	v, err := l.recover()
	if err != nil {
		o.Cache.dropDir(o.Dir)
		if o.AtLeast > 0 {
			o.Shared.openFailed(o.Dir)
		}
		return nil, fmt.Errorf("cannot open %s: %w", o.Dir, err)
	}
	l.view.Store(v)
	o.Shared.opened(l)
	return l, nil
}

// recover implements Open. It first completes an interrupted removal, replacement or Hollow. It then does all
// reading and checking before any modification, so that a corrupt log is left untouched:
//
//  1. Find the tail: the newest file with a checkpoint. Each index file is synced before it is read.
//  2. Read the head and seal of the files between the checkpoint's first entry and the tail. Check the chain and
//     Options.AtLeast.
//  3. Truncate the tail to its checkpoint.
//  4. Remove the files after the tail and the files before the first entry.
func (l *Log) recover() (*view, error) {
	if err := l.finishRemoval(); err != nil {
		return nil, err
	}
	if err := l.finishReplacement(); err != nil {
		return nil, err
	}
	if err := l.finishHollowing(); err != nil {
		return nil, err
	}
	pairs, strays, err := l.list()
	if err != nil {
		return nil, err
	}
	var tail *file
	var c checkpoint
	n := len(pairs)
	for ; n > 0 && tail == nil; n-- {
		if tail, c, err = l.readTail(pairs[n-1]); err != nil {
			return nil, err
		}
	}
	// pairs[n] is the newest file with a checkpoint (the tail). If no file has a checkpoint, n is 0.
	v, gone := &view{}, pairs
	if tail != nil {
		keep := sort.Search(n, func(i int) bool { return pairs[i].first >= c.first })
		gone = append(append([]fileID(nil), pairs[:keep]...), pairs[n+1:]...)
		if v, err = l.chain(pairs[keep:n], tail, c.first); err != nil {
			return nil, err
		}
	}
	if _, last := v.bounds(); last.Index < l.opt.AtLeast {
		return nil, &CorruptError{File: l.opt.Dir, What: fmt.Sprintf(
			"log ends at entry %d, expected at least %d: a checkpoint was lost", last.Index, l.opt.AtLeast)}
	}
	if tail != nil {
		if err := l.cutTail(tail); err != nil {
			return nil, err
		}
	}
	return v, l.sweep(gone, strays)
}

// list returns the ids of the log's files, ordered by first log index. It also returns the stray files: data files
// without an index file, index files without a data file, and the files of an unfinished rebuild.
func (l *Log) list() (pairs []fileID, strays []string, err error) {
	names, err := l.fs.List(l.opt.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	have := map[string]bool{}
	for _, n := range names {
		have[n] = true
	}
	for _, n := range names {
		stem, isIdx := strings.CutSuffix(n, idxSuffix)
		logStem, isLog := strings.CutSuffix(n, logSuffix)
		if isLog {
			stem = logStem
		}
		id, ok := parseName(stem)
		switch {
		case strings.HasPrefix(n, rebuiltPrefix):
			strays = append(strays, n)
		case !ok || !isIdx && !isLog:
		case !have[stem+idxSuffix] || !have[stem+logSuffix]:
			strays = append(strays, n)
		case isIdx:
			pairs = append(pairs, id)
		}
	}
	sort.Slice(pairs, func(i, j int) bool {
		a, b := pairs[i], pairs[j]
		return a.first < b.first || a.first == b.first && a.base < b.base
	})
	return pairs, strays, nil
}

// readTail scans an index file for its last checkpoint. It returns a nil file if there is none.
func (l *Log) readTail(name fileID) (*file, checkpoint, error) {
	f := l.newFile(name)
	h, err := l.opt.Cache.acquire(f.key)
	if err != nil {
		return nil, checkpoint{}, err
	}
	defer l.opt.Cache.release(h)
	// If a process was killed while syncing a checkpoint, the checkpoint may be only in the page cache. The log relies
	// on the checkpoint from now on, so sync it first. If an earlier sync failed, the checkpoint may stay in the page
	// cache and never reach the disk, so read with direct I/O.
	disk := &vfs.OnDisk{File: h.idx}
	if err := h.idx.Datasync(); err != nil {
		return nil, checkpoint{}, err
	}
	size, err := h.idx.Size()
	if err != nil {
		return nil, checkpoint{}, err
	}
	s := tailScan{file: f, cur: f.sum}
	end, err := scanFrames(disk, size, s.visit)
	if err != nil {
		return nil, checkpoint{}, err
	}
	if end < size {
		if damage, err := durableBeyond(disk, end, size); err != nil || damage {
			return nil, checkpoint{}, cmp.Or[error](err, &CorruptError{File: f.key.path + idxSuffix, Pos: end,
				What: "frame is invalid, but a later frame shows that it was durable"})
		}
	}
	if s.found == nil {
		l.opt.Cache.drop(f.key)
		return nil, checkpoint{}, nil
	}
	f.sum, f.spans = s.found.sum, s.spans[:s.spansAt:s.spansAt]
	for i := range f.spans {
		if f.spans[i].segment != 0 {
			f.sum.refer(&f.spans[i])
		}
	}
	return f, *s.found, nil
}

// tailScan accumulates and validates the frames of an index file.
type tailScan struct {
	file    *file
	cur     summary // summary of the frames so far; its runs field is not filled in
	spans   []span
	found   *checkpoint
	spansAt int // number of elements of spans that the last checkpoint covers
}

func (s *tailScan) visit(fr frame) error {
	bad := func(what string) error {
		return &CorruptError{File: s.file.key.path + idxSuffix, Pos: fr.pos, What: what}
	}
	switch {
	case fr.pos == 0 && fr.kind == kindHead:
		id, ok := parseHead(fr.body, s.file.id)
		if !ok {
			return bad("head frame does not match the file name")
		}
		s.file.id, s.cur.lastTerm = id, id.prevTerm
	case fr.pos == 0:
		return bad("file has no head frame")
	case fr.listsEntries():
		sp, last, ok := parseSpan(&fr)
		if !ok || !s.cur.continues(&sp) {
			return bad("entries frame does not continue the previous frame")
		}
		s.cur.grow(&sp, last)
		s.spans = append(s.spans, sp)
	case fr.kind == kindCheckpoint:
		c, ok := parseCheckpoint(fr.body)
		if !ok || !c.sum.same(&s.cur) || c.first > s.file.id.first {
			return bad("checkpoint does not match the preceding entries")
		}
		s.found, s.spansAt = &c, len(s.spans)
		s.file.kAt, s.file.kLen, s.file.idxBytes = fr.pos, fr.end()-fr.pos, fr.end()
	case fr.kind == kindSeal:
		// Ignore the frame that marks the file as full. It takes effect only once a later file has a checkpoint.
	default:
		return bad(fmt.Sprintf("frame of unknown kind %d", fr.kind))
	}
	return nil
}

// continues reports whether sp directly follows the entries that s summarizes.
func (s *summary) continues(sp *span) bool {
	return sp.first == s.last+1 && sp.term == s.lastTerm && sp.base == s.end && sp.logPos == s.logBytes
}

// same reports whether two summaries are equal, ignoring their term ranges (runs) and shared segments.
func (s *summary) same(o *summary) bool {
	return s.last == o.last && s.lastTerm == o.lastTerm && s.end == o.end && s.logBytes == o.logBytes &&
		s.maxMS == o.maxMS
}

// cutTail truncates the last data file and its index file to their sizes at the last checkpoint.
func (l *Log) cutTail(f *file) error {
	if err := cutFile(l.fs, f.key.path+idxSuffix, f.idxBytes); err != nil {
		return err
	}
	return cutFile(l.fs, f.key.path+logSuffix, f.sum.logBytes)
}

// sweep deletes the given file pairs and stray files.
func (l *Log) sweep(pairs []fileID, strays []string) error {
	for _, id := range pairs {
		if err := removePair(l.fs, path.Join(l.opt.Dir, id.name())); err != nil {
			return err
		}
	}
	for _, n := range strays {
		if err := l.fs.Remove(path.Join(l.opt.Dir, n)); err != nil {
			return err
		}
	}
	if len(pairs)+len(strays) == 0 {
		return nil
	}
	return l.fs.SyncDir(l.opt.Dir)
}

// chain reads the sealed files that precede the tail, the last file. It checks that the oldest file begins at the given
// first index, and that each later file begins where the previous file ends.
func (l *Log) chain(old []fileID, tail *file, first ids.LogIndex) (*view, error) {
	v := &view{}
	for _, name := range old {
		f, err := l.readSealed(name)
		if err != nil {
			return nil, err
		}
		v.files = append(v.files, f)
	}
	v.files = append(v.files, tail)
	want := fileID{first: first, prevTerm: v.files[0].id.prevTerm, base: v.files[0].id.base}
	for _, f := range v.files {
		if f.id != want {
			return nil, &CorruptError{File: f.key.path + idxSuffix, What: fmt.Sprintf(
				"a file is missing or damaged: found start (index %d, term %d, offset %d), expected (%d, %d, %d)",
				f.id.first, f.id.prevTerm, f.id.base, want.first, want.prevTerm, want.base)}
		}
		want = fileID{first: f.sum.last + 1, prevTerm: f.sum.lastTerm, base: f.sum.end}
	}
	return v, nil
}

// readSealed reads the first frame (head) and the last frame (seal) of a full file's index.
func (l *Log) readSealed(name fileID) (*file, error) {
	f := l.newFile(name)
	h, err := l.opt.Cache.acquire(f.key)
	if err != nil {
		return nil, err
	}
	defer l.opt.Cache.release(h)
	idxName := f.key.path + idxSuffix
	size, err := h.idx.Size()
	if err != nil {
		return nil, err
	}
	fr, err := frameAt(h.idx, 0, size)
	if err != nil {
		return nil, readError(idxName, 0, "head", err)
	}
	id, ok := parseHead(fr.body, name)
	if !ok || fr.kind != kindHead {
		return nil, &CorruptError{File: idxName, What: "invalid head frame"}
	}
	f.id = id
	if f.sum, err = readSeal(reader{idx: h.idx}, idxName, size); err != nil {
		return nil, err
	}
	logSize, err := h.log.Size()
	if err != nil {
		return nil, err
	}
	if logSize != f.sum.logBytes {
		return nil, &CorruptError{File: f.key.path + logSuffix, Pos: logSize,
			What: fmt.Sprintf("file has %d bytes, but its seal frame says %d bytes", logSize, f.sum.logBytes)}
	}
	return f, nil
}

// readSeal reads the summary from the last frame (the seal) of a full index file.
func readSeal(h reader, name string, size int64) (summary, error) {
	var foot [8]byte
	if size < frameHeaderBytes {
		return summary{}, &CorruptError{File: name, Pos: size, What: "seal frame is missing"}
	}
	if _, err := h.idx.ReadAt(foot[:], size-8); err != nil {
		return summary{}, readError(name, size-8, "seal", err)
	}
	d := fieldReader{b: foot[:]}
	length := d.u64()
	if length < frameHeaderBytes || length > uint64(size) {
		return summary{}, &CorruptError{File: name, Pos: size - 8, What: "seal frame is missing"}
	}
	at := size - int64(length)
	fr, err := frameAt(h.idx, at, int64(length))
	if err != nil {
		return summary{}, readError(name, at, "seal", err)
	}
	s, ok := parseSeal(fr.body)
	if !ok || fr.kind != kindSeal || fr.end() != size {
		return summary{}, &CorruptError{File: name, Pos: at, What: "invalid seal frame"}
	}
	return s, nil
}
