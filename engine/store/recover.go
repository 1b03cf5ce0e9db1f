package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"sort"
	"strings"

	"dyno/internal/iosched"
	"dyno/internal/mutant"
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
	v, uses, err := l.recover()
	if err != nil {
		o.Cache.dropDir(o.Dir)
		if o.AtLeast > 0 {
			o.Shared.openFailed(o.Dir)
		}
		return nil, fmt.Errorf("cannot open %s: %w", o.Dir, err)
	}
	l.view.Store(v)
	o.Shared.opened(l, uses)
	return l, nil
}

// recover implements Open. It first completes an interrupted removal, replacement or rewrite. It then does all
// reading and checking before any modification, so that a corrupt log is left untouched:
//
//  1. Find the tail: the newest file with a checkpoint. Each index file is synced before it is read.
//  2. Read the head and seal of the files between the checkpoint's first entry and the tail. Check the chain and
//     Options.AtLeast.
//  3. Truncate the tail to its checkpoint.
//  4. Remove the files after the tail and the files before the first entry, and sync the directory.
func (l *Log) recover() (*view, segmentUses, error) {
	for _, finish := range []func() error{l.finishRemoval, l.finishReplacement, l.finishRewrite} {
		if err := finish(); err != nil {
			return nil, nil, err
		}
	}
	pairs, strays, err := l.list()
	if err != nil {
		return nil, nil, err
	}
	var tail *indexScan
	n := len(pairs)
	for ; n > 0 && tail == nil; n-- {
		if tail, err = l.readTail(pairs[n-1]); err != nil {
			return nil, nil, err
		}
	}
	// pairs[n] is the newest file with a checkpoint (the tail). If no file has a checkpoint, n is 0.
	v, gone := &view{}, pairs
	var uses segmentUses
	if tail != nil {
		keep := sort.Search(n, func(i int) bool { return pairs[i].first >= tail.checkpoint.first })
		gone = append(append([]fileID(nil), pairs[:keep]...), pairs[n+1:]...)
		if v, uses, err = l.chain(pairs[keep:n], tail); err != nil {
			return nil, nil, err
		}
	}
	if _, last := v.bounds(); last.Index < l.opt.AtLeast {
		return nil, nil, &CorruptError{File: l.opt.Dir, What: fmt.Sprintf(
			"log ends at entry %d, expected at least %d: a checkpoint was lost", last.Index, l.opt.AtLeast)}
	}
	if tail != nil {
		if err := l.cutTail(v.tail()); err != nil {
			return nil, nil, err
		}
	}
	for _, f := range v.files {
		f.key.unpunched.Store(f.sum.holeBytes() > 0) // the earlier process may have failed to punch the holes
		l.measureRims(f)
	}
	if len(pairs)+len(strays) == 0 {
		return v, uses, nil
	}
	return v, uses, l.sweep(gone, strays)
}

// list returns the ids of the log's files, ordered by first log index. It also returns the stray files: data files
// without an index file, index files without a data file, and the files of an unfinished rebuild or rewrite.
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

// readTail scans an index file up to its last checkpoint. It returns nil if there is no checkpoint.
func (l *Log) readTail(name fileID) (*indexScan, error) {
	f := l.newFile(name)
	h, err := l.opt.Cache.acquire(f.key)
	if err != nil {
		return nil, err
	}
	defer l.opt.Cache.release(h)
	// If a process was killed while syncing a checkpoint, the checkpoint may be only in the page cache. The log relies
	// on the checkpoint from now on, so sync it first. If an earlier sync failed, the checkpoint may stay in the page
	// cache and never reach the disk, so read with direct I/O.
	disk := uncached{h.idx}
	if err := h.idx.Datasync(); err != nil {
		return nil, err
	}
	size, err := h.idx.Size()
	if err != nil {
		return nil, err
	}
	s, err := scanIndex(f, disk, size)
	if err != nil {
		return nil, err
	}
	if s.end < size {
		if damage, err := durableBeyond(disk, s.end, size); err != nil || damage {
			return nil, cmp.Or[error](err, &CorruptError{File: f.indexName(), Pos: s.end,
				What: "frame is invalid, but a later frame shows that it was durable"})
		}
	}
	if s.checkpoint == nil {
		l.forget(f)
		return nil, nil
	}
	if covered := s.file.idxBytes; covered < s.end { // the scan has included frames that follow the checkpoint
		if s, err = scanIndex(f, disk, covered); err != nil {
			return nil, err
		}
		if s.file.idxBytes != covered {
			return nil, &CorruptError{File: f.indexName(), Pos: s.end, What: "two reads have returned different data"}
		}
	}
	s.file.sum.runs = s.checkpoint.sum.runs
	return s, nil
}

// cutTail truncates the last data file and its index file to their sizes at the last checkpoint.
func (l *Log) cutTail(f *file) error {
	if err := cutFile(l.fs, f.key.path+idxSuffix, f.idxBytes); err != nil {
		return err
	}
	return cutFile(l.fs, f.key.path+logSuffix, f.sum.logBytes)
}

// sweep deletes the given file pairs and stray files. It syncs the directory even if there are none, because a process
// may have been killed between the rename of a new index and that sync.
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
	if len(pairs)+len(strays) == 0 && mutant.OpenNoDirSync.On() {
		return nil
	}
	return l.fs.SyncDir(l.opt.Dir)
}

// chain reads the sealed files that precede the tail, the last file. It checks that the oldest file is the one that the
// checkpoint names, and that each later file begins where the previous file ends. It also returns all references.
func (l *Log) chain(old []fileID, tail *indexScan) (*view, segmentUses, error) {
	v := &view{}
	var uses segmentUses
	for _, name := range old {
		f := l.newFile(name)
		own, err := l.readSealed(f)
		if err != nil {
			return nil, nil, err
		}
		v.files, uses = append(v.files, f), append(uses, own...)
	}
	v.files, uses = append(v.files, new(tail.file)), append(uses, tail.uses...)
	want := v.files[0].id
	if v.files[0].name.first != tail.checkpoint.first {
		want.first = tail.checkpoint.first
	}
	for _, f := range v.files {
		if f.id != want {
			return nil, nil, &CorruptError{File: f.indexName(), What: fmt.Sprintf(
				"a file is missing or damaged: found start (index %d, term %d, offset %d), expected (%d, %d, %d)",
				f.id.first, f.id.prevTerm, f.id.base, want.first, want.prevTerm, want.base)}
		}
		want = fileID{first: f.sum.last + 1, prevTerm: f.sum.lastTerm, base: f.sum.end}
	}
	return v, uses, nil
}

// readSealed describes a full file from the first frame (head) and the last frame (seal) of its index. It returns the
// file's references.
func (l *Log) readSealed(f *file) (segmentUses, error) {
	h, err := l.opt.Cache.acquire(f.key)
	if err != nil {
		return nil, err
	}
	defer l.opt.Cache.release(h)
	if f.idxBytes, err = h.idx.Size(); err != nil {
		return nil, err
	}
	fr, err := frameAt(h.idx, 0, f.idxBytes)
	if err != nil {
		return nil, readError(f.indexName(), 0, "head", err)
	}
	first, ok := parseHead(fr.body, f.name)
	if !ok || fr.kind != kindHead {
		return nil, &CorruptError{File: f.indexName(), What: "invalid head frame"}
	}
	f.begin(first)
	if f.sealBytes, err = readSealBytes(f, reader{idx: h.idx}); err != nil {
		return nil, err
	}
	last, err := readSeal(f, reader{idx: h.idx})
	if err != nil {
		return nil, err
	}
	f.sum = last.sum
	f.estimateStaleBytes(len(last.uses))
	logSize, err := h.log.Size()
	if err != nil {
		return nil, err
	}
	if logSize < f.sum.logBytes { // an interrupted merge leaves a longer file, which the next rewrite truncates
		return nil, &CorruptError{File: f.key.path + logSuffix, Pos: logSize,
			What: fmt.Sprintf("file has %d bytes, but its seal frame says %d bytes", logSize, f.sum.logBytes)}
	}
	return last.uses, nil
}

// readSealBytes returns the size of the seal frame, which the last bytes of a full index hold.
func readSealBytes(f *file, h reader) (int64, error) {
	var foot [8]byte
	size := f.idxBytes
	if size < frameHeaderBytes {
		return 0, &CorruptError{File: f.indexName(), Pos: size, What: "seal frame is missing"}
	}
	if _, err := h.idx.ReadAt(foot[:], size-8); err != nil {
		return 0, readError(f.indexName(), size-8, "seal", err)
	}
	length := binary.BigEndian.Uint64(foot[:])
	if length < frameHeaderBytes || length > uint64(size) {
		return 0, &CorruptError{File: f.indexName(), Pos: size - 8, What: "seal frame is missing"}
	}
	return int64(length), nil
}

// readSeal reads the last frame of a full index file.
func readSeal(f *file, h reader) (seal, error) {
	at, b := f.idxBytes-f.sealBytes, make([]byte, f.sealBytes)
	if n, err := h.idx.ReadAt(b, at); n < len(b) {
		return seal{}, readError(f.indexName(), at, "seal", err)
	}
	fr, ok := parseFrame(b, at)
	if !ok {
		return seal{}, readError(f.indexName(), at, "seal", errFrame)
	}
	s, ok := parseSeal(fr.body)
	if !ok || fr.kind != kindSeal || fr.end() != f.idxBytes {
		return seal{}, &CorruptError{File: f.indexName(), Pos: at, What: "invalid seal frame"}
	}
	return s, nil
}
