package store

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/internal/sleep"
	"dyno/wal"
	"dyno/wal/vfs"
)

// Shared tracks all logs of a node that may refer to shared segments of its WAL, so that Collect can free unreferenced
// bytes. It stores nothing on disk: the logs' indexes are the only record of which bytes are live.
type Shared struct {
	// SettleTime is how long the live bytes of a segment must have been stable before the segment is trimmed. Retention
	// takes seconds to process many partitions, and punching holes is wasted work if retention is about to empty the
	// whole segment. Set SettleTime before the first Collect.
	SettleTime time.Duration
	// Sorting enables Sort, and lets Collect leave copies to it. It may be nil. Set it before the first Collect.
	Sorting *Sorting

	log *wal.Log
	fs  vfs.FS
	now func() time.Time

	mu sync.Mutex
	// guarded by mu
	open map[string]*Log // the open logs, by directory
	// holds maps a log's directory to the segments that are pinned for that log. A log needs pins while it is not open
	// or after it has failed, because Collect cannot see all of its references then.
	holds   map[string]hold
	removed map[uint64]bool // segments that a removed log referred to
	cleaned map[uint64]bool // segments in which compaction has deleted batches since the last Collect
	sparse  map[uint64]bool // segments whose dead space waits for a copy in idle time
	changed bool            // some bytes may have lost their references since the last Collect
	sweep   bool            // the next Collect acts as if its argument thorough were true
	stats   SharedStats

	// Collect and Erase hold collecting, including during I/O. Only they use the fields below.
	collecting  sleep.Mutex
	trims       map[uint64]trimState
	cannotPunch bool
	surplusAt   time.Time // since when too many discarded segments await reuse; zero if they do not

	sorts            map[uint64]sortState // only Sort uses this field
	unsorted, sorted atomic.Int64
}

// hold is a set of shared segments that Collect must not trim or discard, because a log may refer to them.
type hold struct {
	upTo     uint64   // pins all segments up to this number; used if the log's references are unknown
	segments []uint64 // pins these specific segments
}

// SharedStats describes the shared segments that the WAL has released, as of the last Collect.
type SharedStats struct {
	Segments   int64
	SpaceBytes int64 // disk space, excluding segments that are waiting to be reused
	LiveBytes  int64 // size of the batches that logs refer to
	HeldBytes  int64 // the part of SpaceBytes that is kept because a log is not open or has failed

	Discarded, Punched, Packed int64 // numbers of segments since NewShared
}

// NewShared returns a Shared for the partition logs in the subdirectories of root, which may refer to segments of the
// given WAL. Collect keeps all currently existing segments until every such partition log has been opened with
// Options.Shared or deleted with Shared.Remove.
func NewShared(log *wal.Log, disk vfs.FS, root string) (*Shared, error) {
	names, err := disk.List(root)
	if err != nil {
		return nil, fmt.Errorf("cannot list the partitions in %s: %w", root, err)
	}
	s := &Shared{
		log: log, fs: disk, now: time.Now, changed: true,
		open: map[string]*Log{}, holds: map[string]hold{}, removed: map[uint64]bool{}, trims: map[uint64]trimState{},
		cleaned: map[uint64]bool{}, sparse: map[uint64]bool{}, collecting: sleep.NewMutex(),
	}
	if newest := log.NewestShared(); newest > 0 && !mutant.ForgetUnopened.On() {
		for _, name := range names {
			s.holds[path.Join(root, name)] = hold{upTo: newest}
		}
	}
	return s, nil
}

// Stats returns the statistics of the last Collect. It is safe for concurrent use.
func (s *Shared) Stats() SharedStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stats
}

// update calls the change callback under the lock, and marks s as changed so that the next Collect runs. It does
// nothing if s is nil.
func (s *Shared) update(change func()) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	s.changed = true
}

// opened registers a log that was opened successfully, and unpins the segments that were kept while it was closed.
func (s *Shared) opened(l *Log) {
	s.update(func() {
		s.open[path.Clean(l.opt.Dir)] = l
		delete(s.holds, path.Clean(l.opt.Dir))
	})
}

// openFailed pins all segments for a log that should have entries but could not be opened. If the log's directory is
// missing, NewShared has not pinned anything for it, but an operator may restore the directory later.
func (s *Shared) openFailed(dir string) {
	if s == nil || mutant.ForgetMissing.On() {
		return
	}
	newest := s.log.NewestShared()
	s.update(func() {
		if _, held := s.holds[path.Clean(dir)]; !held {
			s.holds[path.Clean(dir)] = hold{upTo: newest}
		}
	})
}

// failed pins the segments that a failed log has referred to since its last checkpoint. A checkpoint with these
// references may be on disk even though readers do not see it. The caller holds l.mu.
func (s *Shared) failed(l *Log) {
	s.update(func() { s.holds[path.Clean(l.opt.Dir)] = hold{segments: slices.Clone(l.staged())} })
}

// closed keeps Collect from freeing a closed log's segments until the log is reopened or deleted; l.mu is held.
func (s *Shared) closed(l *Log) { s.update(func() { s.holdClosed(l) }) }

// holdClosed replaces an open log with a hold on its segments. It runs within update.
func (s *Shared) holdClosed(l *Log) {
	dir := path.Clean(l.opt.Dir)
	if s.open[dir] != l {
		return
	}
	delete(s.open, dir)
	h := hold{segments: slices.Clone(l.staged())}
	for _, f := range l.view.Load().files {
		for _, u := range f.sum.shared {
			h.segments = append(h.segments, u.segment)
		}
	}
	if !mutant.ForgetClosed.On() {
		s.holds[dir] = h
	}
}

// obsolete notes the segments of files in which compaction frees batches.
func (s *Shared) obsolete(files []*file) {
	s.update(func() {
		for _, f := range files {
			for _, u := range f.sum.shared {
				s.cleaned[u.segment] = true
			}
		}
	})
}

// Changed makes the next Collect examine all segments. A Log calls it automatically. The caller must also call it after
// sharing a segment, because the segment might never get a reference and must then be discarded.
func (s *Shared) Changed() { s.update(func() {}) }

// Remove deletes a log that is not open, like the package-level function Remove. It also lets Collect free the log's
// bytes in the shared segments. If s is nil, it only deletes the log.
func (s *Shared) Remove(disk vfs.FS, dir string) error {
	if err := Remove(disk, dir); err != nil {
		return err
	}
	s.update(func() {
		h := s.holds[path.Clean(dir)]
		delete(s.holds, path.Clean(dir))
		for _, seq := range h.segments {
			s.removed[seq] = true
		}
		s.sweep = s.sweep || h.upTo > 0
	})
	return nil
}

// references is a snapshot of which shared segments the logs refer to, and how many bytes they use in each.
type references struct {
	views   []logView
	live    map[uint64]int64 // referenced bytes per segment
	heldTo  uint64           // segments up to this number are pinned, as they may have uncounted references
	held    map[uint64]bool  // additional pinned segments, which may also have uncounted references
	removed map[uint64]bool  // segments that a removed log referred to
	cleaned map[uint64]bool  // see Shared.cleaned
}

type logView struct {
	log  *Log
	view *view
}

func (r *references) isHeld(seq uint64) bool { return seq <= r.heldTo || r.held[seq] }

// references is like currentReferences, but also takes over the notes about removed logs and about compaction.
func (s *Shared) references() *references {
	s.mu.Lock()
	removed, cleaned := s.removed, s.cleaned
	s.removed, s.cleaned = map[uint64]bool{}, map[uint64]bool{}
	s.mu.Unlock()
	r := s.currentReferences()
	r.removed, r.cleaned = removed, cleaned
	return r
}

// currentReferences counts the bytes that the open logs refer to in each shared segment.
func (s *Shared) currentReferences() *references {
	r := &references{live: map[uint64]int64{}, held: map[uint64]bool{}}
	s.mu.Lock()
	for _, dir := range slices.Sorted(maps.Keys(s.open)) {
		r.views = append(r.views, logView{s.open[dir], s.open[dir].view.Load()})
	}
	for _, h := range s.holds {
		r.heldTo = max(r.heldTo, h.upTo)
		for _, seq := range h.segments {
			r.held[seq] = true
		}
	}
	s.mu.Unlock()
	for _, v := range r.views {
		for _, f := range v.view.files {
			for _, u := range f.sum.shared {
				r.live[u.segment] += u.bytes
			}
		}
	}
	return r
}

// extents reads the indexes to find the locations of the live batches in the given segments. If an index cannot be
// read, the result is incomplete for its segments. The caller detects this by adding up the sizes of the extents.
func (r *references) extents(class iosched.Class, segments map[uint64]bool) (map[uint64]liveExtents, error) {
	out := map[uint64]liveExtents{}
	err := r.walk(class, segments, func(l *Log, it *item) {
		live := out[it.segment]
		if len(live) == 0 || live[len(live)-1].Owner != l.owner {
			live = append(live, wal.Owned{Owner: l.owner})
			out[it.segment] = live
		}
		own := &live[len(live)-1]
		own.Extents = append(own.Extents, wal.Extent{Pos: it.pos, Bytes: it.bytes})
	})
	return out, err
}

// walk calls the callback for each batch in the given segments, log by log. It continues after an error.
func (r *references) walk(class iosched.Class, segments map[uint64]bool, visit func(*Log, *item)) (first error) {
	wanted := func(u segmentUse) bool { return segments[u.segment] }
	for _, v := range r.views {
		for _, f := range v.view.files {
			if !slices.ContainsFunc(f.sum.shared, wanted) {
				continue
			}
			err := v.log.withFile(class, f, func(h reader, spans []span) error {
				spans = slices.DeleteFunc(slices.Clone(spans), func(sp span) bool { return !segments[sp.segment] })
				return walk(f, h, spans, func(it *item) bool {
					if it.kind == entryBatch {
						visit(v.log, it)
					}
					return true
				})
			})
			if !errors.Is(err, ErrCompacted) { // retention just deleted the file, which triggers another Collect
				first = cmp.Or(first, err)
			}
		}
	}
	return first
}
