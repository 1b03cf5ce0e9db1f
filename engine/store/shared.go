package store

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dyno/internal/mutant"
	"dyno/internal/shrink"
	"dyno/internal/sleep"
	"dyno/wal"
	"dyno/wal/vfs"
)

// Shared tracks all logs of a node that may refer to shared segments of its WAL, so that Collect can free unreferenced
// bytes. It stores nothing on disk: the logs' indexes are the only record of which bytes are live. It keeps one total
// for each segment, which a log adjusts whenever it adds or drops references.
type Shared struct {
	// SettleTime is how long the live bytes of a segment must have been stable before the segment is trimmed. Retention
	// takes seconds to process many partitions, and punching holes is wasted work if retention is about to empty the
	// whole segment. Set SettleTime before the first Collect.
	SettleTime time.Duration
	// Sorting enables Sort, and lets Collect leave copies to it. It may be nil. Set it before the first Collect.
	Sorting *Sorting
	// Bounds lets Collect merge the remains of old segments and enables Pressure. It may be nil. Set it before the
	// first Collect.
	Bounds *SharedBounds

	log *wal.Log
	fs  vfs.FS
	now func() time.Time

	mu sync.Mutex
	// guarded by mu
	open map[string]*Log // the open logs, by directory
	peak shrink.Peak     // of open
	// live holds the referenced bytes of each segment, for the logs that are counted. A total may be too high, but is
	// too low only if the segment is held.
	live      map[uint64]int64
	liveTotal int64 // the sum of live
	// holds maps a log's directory to the segments that are pinned for that log. A log needs pins while it is not open
	// or not counted, and after it has failed, because Collect cannot see all of its references then.
	holds     map[string]hold
	sparse    map[uint64]bool // segments whose dead space waits for a copy in idle time
	changes   changes
	stats     SharedStats
	statsNext uint64 // stats covers the segments below this number; see releasedSince

	// Collect and Erase hold collecting, including during I/O. Only they use the fields below.
	collecting  sleep.Mutex
	table       segmentTable
	merge       merge
	cannotPunch bool
	sweeping    bool      // a thorough Collect has left work for the next call
	surplusAt   time.Time // since when too many discarded segments await reuse; zero if they do not

	// Only Sort uses these two fields.
	sorts     map[uint64]sortState // the segments that may need a sort
	sortsNext uint64               // see releasedSince

	unsorted, sorted atomic.Int64
}

// changes lists what has happened since the last Collect.
type changes struct {
	segments  map[uint64]cause // the segments whose live bytes or files have changed
	holdEnded bool
	recount   bool // the totals may include references that do not exist
	sweep     bool // the next Collect acts as if its argument thorough were true
	run       bool // the next Collect must run even if no segment has changed
}

// cause is a set of reasons for which a segment has lost references.
type cause uint8

const (
	byRetention  cause = 0
	byCompaction cause = 1
	byRemoval    cause = 2 // a whole log was removed
)

// hold is a set of shared segments that Collect must not trim or discard, because a log may refer to them.
type hold struct {
	span     segmentRange
	segments []uint64
	counted  bool // the totals still include the references that the log had when it was closed
}

func (h hold) pins(seq uint64) bool { return h.span.contains(seq) || slices.Contains(h.segments, seq) }

// extend makes the hold pin a range of segments too.
func (h *hold) extend(r segmentRange) {
	h.span.add(r.lo)
	h.span.add(r.hi)
}

// SharedStats describes the shared segments that the WAL has released, as of the last Collect.
type SharedStats struct {
	Segments   int64
	SpaceBytes int64 // disk space, excluding segments that are waiting to be reused
	LiveBytes  int64 // size of the batches that logs refer to
	HeldBytes  int64 // the part of SpaceBytes that is kept because a log is not open or has failed

	Discarded, Punched, Packed int64 // numbers of segments since NewShared

	// MergeLag is how far merging is behind, from 0 to 1.
	MergeLag float64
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
		log: log, fs: disk, now: time.Now, changes: changes{run: true},
		open: map[string]*Log{}, live: map[uint64]int64{}, holds: map[string]hold{}, sparse: map[uint64]bool{},
		collecting: sleep.NewMutex(), table: newSegmentTable(), sorts: map[uint64]sortState{},
	}
	if newest := log.NewestShared(); newest > 0 && !mutant.ForgetUnopened.On() {
		for _, name := range names {
			s.holds[path.Join(root, name)] = hold{span: segmentRange{1, newest}}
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

// update calls the callback under the lock. It does nothing if s is nil.
func (s *Shared) update(change func()) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

// touch makes the next Collect examine a segment; s.mu is held.
func (s *Shared) touch(seq uint64, why cause) {
	if s.changes.segments == nil {
		s.changes.segments = map[uint64]cause{}
	}
	s.changes.segments[seq] |= why
}

// endHold unpins the segments of a log; s.mu is held.
func (s *Shared) endHold(dir string) {
	if _, held := s.holds[dir]; held {
		delete(s.holds, dir)
		s.changes.holdEnded = true
	}
}

// opened registers a log that was opened successfully with the given references, and unpins the segments that were kept
// while it was closed.
func (s *Shared) opened(l *Log, uses segmentUses) {
	s.update(func() {
		dir := path.Clean(l.opt.Dir)
		if earlier := s.open[dir]; earlier != nil {
			s.holdClosed(earlier)
		}
		if s.holds[dir].counted { // the files may have changed since, so the earlier references cannot be subtracted
			s.changes.recount = true
		}
		s.open[dir] = l
		s.count(l, uses)
	})
}

// count adds all references of an open log to the totals; s.mu is held.
func (s *Shared) count(l *Log, uses segmentUses) {
	for _, u := range uses {
		s.addLive(u.segment, u.bytes)
		s.touch(u.segment, byRetention)
	}
	l.counted = true
	s.endHold(path.Clean(l.opt.Dir))
}

// referred adds the references of a checkpoint. Their segments are still in the WAL. The caller holds l.mu.
func (s *Shared) referred(l *Log, added segmentUses) {
	s.update(func() {
		if !l.counted {
			s.holdView(l)
			return
		}
		for _, u := range added {
			s.addLive(u.segment, u.bytes)
			s.touch(u.segment, byRetention) // Collect reports the segment if it is missing
		}
	})
}

// released subtracts references that have durably left a log's files and its view. The caller holds l.mu.
func (s *Shared) released(l *Log, uses readUses, why cause) {
	s.update(func() {
		if l.counted {
			s.subtract(uses, why)
		}
	})
}

// subtract takes references out of the totals; s.mu is held.
func (s *Shared) subtract(uses readUses, why cause) {
	s.changes.recount = s.changes.recount || !uses.known
	for _, u := range uses.list {
		if u.bytes <= s.live[u.segment] {
			s.addLive(u.segment, -u.bytes)
		} else { // someone has replaced an index
			s.changes.recount = true
		}
		s.touch(u.segment, why)
	}
}

// addLive changes the total of a segment; s.mu is held.
func (s *Shared) addLive(seq uint64, bytes int64) {
	s.liveTotal += bytes
	s.live[seq] += bytes
	if s.live[seq] == 0 {
		delete(s.live, seq)
	}
}

// holdView pins all segments that a log's view may refer to; s.mu is held.
func (s *Shared) holdView(l *Log) {
	dir := path.Clean(l.opt.Dir)
	h := s.holds[dir]
	h.extend(l.view.Load().segments())
	s.holds[dir] = h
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
			s.holds[path.Clean(dir)] = hold{span: segmentRange{1, newest}}
		}
	})
}

// failed pins the segments that a failed log has referred to since its last checkpoint. A checkpoint with these
// references may be on disk even though readers do not see it. The caller holds l.mu.
func (s *Shared) failed(l *Log, staged segmentUses) {
	s.update(func() {
		dir := path.Clean(l.opt.Dir)
		h := s.holds[dir]
		for _, u := range staged {
			h.segments = append(h.segments, u.segment)
		}
		s.holds[dir] = h
	})
}

// closed keeps Collect from freeing a closed log's segments until the log is reopened or deleted; l.mu is held.
func (s *Shared) closed(l *Log) { s.update(func() { s.holdClosed(l) }) }

// holdClosed replaces an open log with a hold on its segments. Its references stay in the totals, because subtracting
// them would read all indexes whenever a node stops. The caller holds s.mu.
func (s *Shared) holdClosed(l *Log) {
	dir := path.Clean(l.opt.Dir)
	if s.open[dir] != l {
		return
	}
	shrink.Delete(&s.open, &s.peak, dir)
	if mutant.ForgetClosed.On() {
		s.changes.recount = true
		return
	}
	s.holdView(l)
	h := s.holds[dir]
	h.counted = l.counted && h.span != segmentRange{}
	s.holds[dir], l.counted = h, false
}

// Changed makes the next Collect run. Collect finds new segments and the changes of all logs without this call.
func (s *Shared) Changed() { s.update(func() { s.changes.run = true }) }

// Remove deletes a log that is not open, like the package-level function Remove. It also lets Collect free the log's
// bytes in the shared segments. If s is nil, it only deletes the log.
func (s *Shared) Remove(disk vfs.FS, dir string) error {
	if err := Remove(disk, dir); err != nil {
		return err
	}
	s.removed(dir, readUses{})
	return nil
}

// removed forgets a log whose files are durably deleted, and which had the given references.
func (s *Shared) removed(dir string, uses readUses) {
	s.update(func() {
		dir := path.Clean(dir)
		h := s.holds[dir]
		if h.counted {
			s.subtract(uses, byRemoval)
		}
		if exact := h.counted && uses.known; !exact && h.span.hi > 0 {
			s.changes.sweep = true
		}
		s.endHold(dir)
	})
}

// takeChanges returns the changes since its last call. If the totals must be counted again, it first replaces them by
// holds for all open logs.
func (s *Shared) takeChanges() changes {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := s.changes
	s.changes = changes{}
	if !taken.recount {
		return taken
	}
	s.live, s.liveTotal = map[uint64]int64{}, 0
	for dir, h := range s.holds {
		h.counted = false
		s.holds[dir] = h
	}
	for _, l := range s.open {
		l.counted = false
		s.holdView(l)
	}
	return taken
}

// countLogs reads the references of the open logs that are not counted. A log stays held if it has failed, or if one of
// its indexes cannot be read.
func (s *Shared) countLogs() {
	for _, l := range s.openLogs() {
		counted := false
		s.update(func() { counted = l.counted })
		if counted {
			continue
		}
		l.mu.Lock()
		if l.checkUsable() == nil {
			if uses := l.usesOf(l.view.Load().files); uses.known {
				s.update(func() { s.count(l, uses.list) })
			}
		}
		l.mu.Unlock()
	}
}

// openLogs lists the open logs in the order of their directories.
func (s *Shared) openLogs() []*Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.openLogsLocked()
}

func (s *Shared) openLogsLocked() []*Log {
	logs := make([]*Log, 0, len(s.open))
	for _, dir := range slices.Sorted(maps.Keys(s.open)) {
		logs = append(logs, s.open[dir])
	}
	return logs
}

// liveBytes returns the referenced bytes of a segment, and whether a hold pins the segment. The result is complete only
// if the caller has seen before the call that the WAL has released the segment.
func (s *Shared) liveBytes(seq uint64) (live int64, held bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.live[seq], s.isHeld(seq)
}

// isHeld reports whether a hold pins a segment; s.mu is held.
func (s *Shared) isHeld(seq uint64) bool {
	for _, h := range s.holds {
		if h.pins(seq) {
			return true
		}
	}
	return false
}

// Missing returns the segments that open logs refer to, but that the argument lacks, in ascending order. It is safe for
// concurrent use. If s is nil, no segment is missing.
func (s *Shared) Missing(present map[uint64]bool) (missing []uint64) {
	s.update(func() {
		for seq := range s.live {
			if !present[seq] {
				missing = append(missing, seq)
			}
		}
	})
	slices.Sort(missing)
	return missing
}

// releasedSince lists the shared segments that the WAL has released since the previous call with the same variable. If
// the variable is 0, it lists all shared segments. The list may repeat segments, and include some that are in the WAL.
func (s *Shared) releasedSince(next *uint64) (list []wal.SharedSegment) {
	oldest := s.log.OldestSeq()
	if *next == 0 {
		list = s.log.Shared()
	}
	for seq := *next; seq != 0 && seq < oldest; seq++ {
		if seg, ok := s.log.SharedSegment(seq); ok {
			list = append(list, seg)
		}
	}
	*next = oldest
	if i := slices.IndexFunc(list, func(seg wal.SharedSegment) bool { return seg.InLog }); i >= 0 {
		*next = min(oldest, list[i].Seq)
	}
	return list
}
