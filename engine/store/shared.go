package store

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"sync"

	"dyno/wal"
	"dyno/wal/vfs"
)

// Shared knows all logs of a node that may refer to shared segments of its WAL, so that Collect can free what none of
// them refers to. It keeps nothing on the disk: the indexes of the logs are the only record of what is live.
type Shared struct {
	log *wal.Log
	fs  vfs.FS

	mu sync.Mutex
	// guarded by mu
	open map[string]*Log // by directory
	// unknown has the directories of logs whose references cannot be listed, because the logs are not open or have
	// failed. The value is the newest segment that such a log may refer to. No segment up to that one is touched.
	unknown map[string]uint64
	removed map[uint64]bool // segments that a removed log referred to
	changed bool            // something may have become dead since the last Collect
	stats   SharedStats

	// owner: Collect
	trims       map[uint64]trimState
	cannotPunch bool
}

// SharedStats describes the shared segments that have left the WAL, as of the last Collect.
type SharedStats struct {
	Segments   int64
	SpaceBytes int64 // on the disk, without segments that wait to be reused
	LiveBytes  int64 // of batches that logs refer to
	HeldBytes  int64 // of SpaceBytes, those that are kept because a log is not open or has failed

	Discarded, Punched, Packed int64 // segments, since NewShared
}

// NewShared prepares the logs in the subdirectories of root for sharing the segments of log. Until each of those logs
// has been opened with Options.Shared or removed, Collect keeps all segments that exist now.
func NewShared(log *wal.Log, disk vfs.FS, root string) (*Shared, error) {
	names, err := disk.List(root)
	if err != nil {
		return nil, fmt.Errorf("list the partitions in %s: %w", root, err)
	}
	s := &Shared{
		log: log, fs: disk, changed: true,
		open: map[string]*Log{}, unknown: map[string]uint64{}, removed: map[uint64]bool{}, trims: map[uint64]trimState{},
	}
	if newest := log.NewestShared(); newest > 0 && !forced().has(mutForgetUnopened) {
		for _, name := range names {
			s.unknown[path.Join(root, name)] = newest
		}
	}
	return s, nil
}

// Stats returns the figures of the last Collect. Any goroutine may call it.
func (s *Shared) Stats() SharedStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stats
}

// update runs change under the lock and asks for a Collect. A nil Shared does nothing.
func (s *Shared) update(change func()) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	s.changed = true
}

// opened registers a log whose view is complete.
func (s *Shared) opened(l *Log) {
	for _, f := range l.view.Load().files {
		for _, u := range f.sum.shared {
			l.newestRef = max(l.newestRef, u.segment)
		}
	}
	s.update(func() {
		s.open[path.Clean(l.opt.Dir)] = l
		delete(s.unknown, path.Clean(l.opt.Dir))
	})
}

// lost notes that the view of l no longer says what its directory refers to. The caller holds l.mu.
func (s *Shared) lost(l *Log) {
	s.update(func() {
		dir := path.Clean(l.opt.Dir)
		if s.open[dir] != l {
			return
		}
		delete(s.open, dir)
		if l.newestRef > 0 {
			s.unknown[dir] = l.newestRef
		}
	})
}

// touch notes that a log has a new view.
func (s *Shared) touch() { s.update(func() {}) }

// deleted notes that the directory of a log is gone, durably; last is the log's last view.
func (s *Shared) deleted(dir string, last *view) {
	s.update(func() {
		delete(s.unknown, path.Clean(dir))
		for _, f := range last.files {
			for _, u := range f.sum.shared {
				s.removed[u.segment] = true
			}
		}
	})
}

// forgetDeleted drops unknown logs whose directories were deleted by the function Remove, and says whether there were
// any. Remove makes the deletion of the files durable before it deletes the directory.
func (s *Shared) forgetDeleted() (found bool) {
	s.mu.Lock()
	unknown := maps.Clone(s.unknown)
	s.mu.Unlock()
	for _, dir := range slices.Sorted(maps.Keys(unknown)) {
		if _, err := s.fs.List(dir); errors.Is(err, fs.ErrNotExist) {
			found = true
			s.update(func() {
				if s.unknown[dir] == unknown[dir] {
					delete(s.unknown, dir)
				}
			})
		}
	}
	return found
}

// references is what all logs referred to at one moment.
type references struct {
	views   []logView
	live    map[uint64]int64 // bytes by segment
	heldTo  uint64           // segments up to this one may have references that live lacks
	removed map[uint64]bool  // see Shared.removed
}

type logView struct {
	log  *Log
	view *view
}

// references adds up the references of all open logs.
func (s *Shared) references() *references {
	r := &references{live: map[uint64]int64{}}
	s.mu.Lock()
	for _, dir := range slices.Sorted(maps.Keys(s.open)) {
		r.views = append(r.views, logView{s.open[dir], s.open[dir].view.Load()})
	}
	for _, newest := range s.unknown {
		r.heldTo = max(r.heldTo, newest)
	}
	r.removed, s.removed = s.removed, map[uint64]bool{}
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

// extents reads from the indexes where the live batches of some segments lie. If an index cannot be read, the extents
// of its segments are incomplete, which shows in their sum.
func (r *references) extents(segments map[uint64]bool) (map[uint64][]wal.Extent, error) {
	out := map[uint64][]wal.Extent{}
	wanted := func(u segmentUse) bool { return segments[u.segment] }
	var first error
	for _, v := range r.views {
		for _, f := range v.view.files {
			if !slices.ContainsFunc(f.sum.shared, wanted) {
				continue
			}
			err := v.log.use(f, func(h *handle, spans []span) error {
				spans = slices.DeleteFunc(slices.Clone(spans), func(sp span) bool { return !segments[sp.segment] })
				return walk(f, h, spans, func(it *item) bool {
					out[it.segment] = append(out[it.segment], wal.Extent{Pos: it.pos, Bytes: it.bytes})
					return true
				})
			})
			if !errors.Is(err, ErrCompacted) { // a file that retention has just deleted asks for another Collect
				first = firstError(first, err)
			}
		}
	}
	return out, first
}
