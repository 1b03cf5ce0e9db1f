package reclaim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/internal/diskreserve"
	"dyno/internal/mutant"
	"dyno/internal/problem"
	"dyno/internal/sleep"
	"dyno/wal"
)

// Sweeper frees the entries that compaction has made obsolete, on every replica. It deletes the leading files of a log
// if they hold nothing else, and makes the obsolete entries of later files hollow. Its methods are safe for concurrent
// use.
type Sweeper struct {
	Replicas Replicas
	Logger   *slog.Logger
	// WAL, if set, holds back segments for compaction on a full disk while the node has compacted partitions.
	WAL *wal.Log
	// LowOnSpace is like Config.LowOnSpace.
	LowOnSpace func() bool
	// Room is like CleanerConfig.Room. It may be nil.
	Room func() int64
	// Reserve is like Retention.Reserve.
	Reserve *Reserve
	// ObsoleteBytesMin is the size of the obsolete entries that may wait beyond their obsoleteShare. If it is 0, only
	// the disk's size limits them.
	ObsoleteBytesMin int64

	freed atomic.Int64

	mu      sync.Mutex
	surveys map[*hosting.Replica]*survey
	adopted map[*hosting.Replica]*partition.Obsolete
}

// survey describes the files of a replica. It is immutable.
type survey struct {
	version partition.ObsoleteVersion
	last    ids.LogIndex
	need    need // for which the files were freed
	files   []fileUse
	waiting int64 // obsolete bytes that are worth freeing, but are cheaper to free later
}

// fileUse tells how much of a file is obsolete.
type fileUse struct {
	store.FileInfo
	store.Coverage
	needed partition.Needed
}

// gain returns the space that is freed if the obsolete entries become hollow.
func (f *fileUse) gain() int64 { return f.CoveredBytes - f.CoveredBatches*hollowCost }

// worthFreeing reports whether the gain justifies a new index on a disk that has room.
func (f *fileUse) worthFreeing() bool { return f.gain() >= max(f.Bytes/hollowDivisor, hollowGainMin) }

const (
	// busyInterval is how soon a sweep is repeated after it has found new steps, so that their space comes back
	// quickly.
	busyInterval = 200 * time.Millisecond
	// hollowCost is about what a hollow entry costs on the disk, and in a new replica's WAL.
	hollowCost = 96
	// A file is worth a new index if that frees a share of the file, or the disk is full. It must free hollowGainMin
	// bytes.
	hollowDivisor, urgentHollowDivisor, hollowGainMin = 4, 32, 8 << 10
	hollowDamagedMax                                  = 16
	hollowPartsMax                                    = 16
	// boundHollowDivisor replaces hollowDivisor while a partition has more obsolete bytes than obsoleteBytesMax.
	boundHollowDivisor = 16
	// deferredBytesMax is how many obsolete bytes of a partition wait for the end of its round. By then their files can
	// often be deleted, which saves reading the batches to make them hollow.
	deferredBytesMax = 48 << 20
	// obstructedBytesMin is the least cost of hollow entries for which the records before them are moved.
	obstructedBytesMin = 1 << 20
)

// Freed returns the size of the batches that were freed. s may be nil.
func (s *Sweeper) Freed() int64 {
	if s == nil {
		return 0
	}
	return s.freed.Load()
}

// Sweep frees the obsolete entries and the old refusals of all replicas. On leaders it also moves long lists of aborted
// transactions from the partition's state into its log. Failures are reported, and the next call retries them.
func (s *Sweeper) Sweep(ctx context.Context) {
	for s.sweepOnce(ctx) && sleep.For(ctx, busyInterval) {
	}
}

// sweepOnce reports whether a partition has taken a step since the previous call.
func (s *Sweeper) sweepOnce(ctx context.Context) (busy bool) {
	var failure error
	heldBack, measure := 0, sync.OnceValue(s.need)
	for _, r := range s.Replicas.List() {
		r.ExpireRefusals(time.Now())
		if r.Settings().Compact && r.CleansInSteps() && !hosting.IsInternal(r.Name) {
			heldBack = diskreserve.CompactionSegments
		}
		if r.Plain() && !r.Settings().Compact || ctx.Err() != nil {
			continue
		}
		before := s.surveyOf(r)
		err := s.free(r, measure)
		busy = busy || err == nil && s.surveyOf(r).version.Steps != before.version.Steps
		if status := r.Group.Status(); status.State == replica.Leader && err == nil {
			err = appendAbortedLists(ctx, r, status.Term)
		}
		switch {
		case !isFailure(ctx, r, err):
		case hosting.IsDamage(err):
			r.ReportDamage(err)
		case hosting.IsDiskFull(err) && s.Reserve != nil:
			s.Reserve.wanted.Store(true)
		default:
			failure = fmt.Errorf("%s/%d: %w", r.Name, r.Number, err)
		}
	}
	s.forgetRemoved()
	if s.WAL != nil && !mutant.NoCleaningReserve.On() {
		s.WAL.HoldBack(heldBack)
	}
	problem.Attempt(s.Logger, problem.TaskFailing, "free obsolete data", failure)
	return busy
}

func appendAbortedLists(ctx context.Context, r *hosting.Replica, term ids.Term) (err error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	for list := r.AbortedList(); list != nil && err == nil; list = r.AbortedList() {
		err = r.SubmitCleaned(term, list, false).Wait(ctx)
	}
	return err
}

func (s *Sweeper) surveyOf(r *hosting.Replica) *survey {
	s.mu.Lock()
	defer s.mu.Unlock()
	if found := s.surveys[r]; found != nil {
		return found
	}
	return &survey{}
}

func (s *Sweeper) forgetRemoved() {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.surveys, func(r *hosting.Replica, _ *survey) bool { return r.Removed() })
	maps.DeleteFunc(s.adopted, func(r *hosting.Replica, _ *partition.Obsolete) bool { return r.Removed() })
}

// free frees the obsolete entries of a replica, as far as the need for space justifies the work. s may be nil.
func (s *Sweeper) free(r *hosting.Replica, measure func() need) error {
	if s == nil || r.Generation().Horizon == 0 && s.adoptedFor(r) == nil {
		return nil
	}
	old, n := s.surveyOf(r), measure()
	if err := s.freeAdopted(r); err != nil {
		return err
	}
	if old.version == r.ObsoleteVersion() && old.last == r.Files.Last() && old.need >= n {
		return nil
	}
	var deferred int64
	allowed := s.obsoleteBytesMax(r)
	wanted := func(o *partition.Obsolete, f *fileUse) bool {
		gain := f.gain()
		switch {
		case gain < hollowGainMin:
			return false
		case n == needsAll, gain > allowed && gain >= f.Bytes/boundHollowDivisor:
			return true
		case n == needsSpace:
			return gain >= f.Bytes/urgentHollowDivisor
		case n == needsWaiting:
			return f.worthFreeing()
		case o.InRound() && deferred+gain <= deferredBytesMax:
			deferred += gain
			return false
		}
		return f.worthFreeing() && (r.Files.IsSealed(f.First) || gain >= partition.CompactedFileBytes/hollowDivisor)
	}
	return s.freeFiles(r, n, func(o *partition.Obsolete, f *fileUse) bool {
		if wanted(o, f) {
			return true
		}
		allowed -= max(f.gain(), 0)
		return false
	})
}

// obsoleteBytesMax returns how many obsolete bytes the files of a replica may keep; see cleanerbound.go.
func (s *Sweeper) obsoleteBytesMax(r *hosting.Replica) int64 {
	if s.ObsoleteBytesMin == 0 || mutant.UnboundedPeak.On() {
		return math.MaxInt64
	}
	needed, _ := r.Reclaimable(0)
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(obsoleteShare*float64(needed)) + s.ObsoleteBytesMin/int64(max(len(s.surveys), 1))
}

// Adopt makes the next sweep free the entries that are obsolete on the leader of a replica. A follower with a full disk
// falls behind, and could not store the steps that would free its disk. It cannot serve the freed records until it has
// caught up.
func (s *Sweeper) Adopt(r *hosting.Replica, o *partition.Obsolete) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.adopted == nil {
		s.adopted = map[*hosting.Replica]*partition.Obsolete{}
	}
	s.adopted[r] = o
}

func (s *Sweeper) adoptedFor(r *hosting.Replica) *partition.Obsolete {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.adopted[r]
}

func (s *Sweeper) freeAdopted(r *hosting.Replica) error {
	o := s.adoptedFor(r)
	if o == nil || mutant.NoAdoption.On() {
		return nil
	}
	for _, f := range r.Files.Files() {
		c, err := r.Files.Covered(f.First, o.Covers)
		if err == nil && c.CoveredBytes-c.CoveredBatches*hollowCost >= hollowGainMin {
			err = s.hollow(r, o, f)
		}
		if err != nil && f.First <= f.Last && !errors.Is(err, store.ErrCompacted) {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.adopted, r)
	return nil
}

// need is how badly the node needs disk space.
type need int

const (
	needsNothing need = iota
	needsWaiting      // too many obsolete bytes of the node wait to be freed later
	needsSpace        // the disk is nearly full
	needsAll          // the disk is full
)

func (s *Sweeper) need() need {
	switch {
	case s.WAL != nil && s.WAL.Full():
		return needsAll
	case s.LowOnSpace != nil && s.LowOnSpace():
		return needsSpace
	}
	if waiting := s.waitingBytes(); waiting > 0 && s.Room != nil && waiting > s.Room()/allowanceDivisor {
		return needsWaiting
	}
	return needsNothing
}

func (s *Sweeper) waitingBytes() (sum int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, found := range s.surveys {
		sum += found.waiting
	}
	return sum
}

// erase frees all obsolete entries in the files of a replica. Below cluster level 10 it frees only whole files.
func (s *Sweeper) erase(r *hosting.Replica) error {
	err := s.freeFiles(r, needsAll, func(_ *partition.Obsolete, f *fileUse) bool { return f.CoveredBatches > 0 })
	return errors.Join(err, r.Files.Repunch())
}

// errNotShown means that the latest step has not reached enough sites, so the records that it replaces must stay.
var errNotShown = errors.New("the result of compaction has not reached enough sites (min.insync.sites)")

// freeFiles deletes the obsolete leading files of a replica, and hollows each later file that the callback chooses.
func (s *Sweeper) freeFiles(r *hosting.Replica, n need, wanted func(*partition.Obsolete, *fileUse) bool) error {
	o := r.Obsolete()
	if o.Version.Revision > r.Shown() {
		return nil
	}
	next := &survey{version: o.Version, last: r.Files.Last(), need: n}
	if err := s.deleteFront(r, o); err != nil || !r.CleansInSteps() {
		return err
	}
	known := map[store.FileInfo]fileUse{}
	for _, f := range s.surveyOf(r).files {
		known[f.FileInfo] = f
	}
	var failure error
	for _, info := range r.Files.Files() {
		f := fileUse{FileInfo: info, needed: o.Needed(info.First, info.Last, info.Base, info.End)}
		var err error
		if old, ok := known[info]; ok && old.needed == f.needed {
			f = old
		} else if info.First <= info.Last && o.MayCover(info.Base) {
			f.Coverage, err = r.Files.Covered(info.First, o.Covers)
		}
		if err == nil && wanted(o, &f) {
			err = s.hollow(r, o, info)
			next.last = 0 // files may have merged, so the next sweep looks again
		} else if err == nil && f.worthFreeing() {
			next.waiting += f.gain()
		}
		if err != nil && !errors.Is(err, store.ErrCompacted) {
			failure, next.last = errors.Join(failure, err), 0
		} else if err == nil {
			next.files = append(next.files, f)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.surveys == nil {
		s.surveys = map[*hosting.Replica]*survey{}
	}
	s.surveys[r] = next
	return failure
}

// deleteFront deletes the leading files that hold only obsolete entries. The same checkpoint stores the current state.
// With an older state, a restart would take the deleted offsets for expired.
func (s *Sweeper) deleteFront(r *hosting.Replica, o *partition.Obsolete) error {
	offset, keep := o.Front()
	state := r.CheckpointState
	if mutant.StaleGeneration.On() {
		state = nil
	}
	return whenIdle(r, func() error {
		freed, err := r.Files.TruncateObsolete(offset, keep, state)
		if err == nil {
			s.freed.Add(freed)
		}
		return err
	})
}

// whenIdle calls the callback under the replica's file lock. If the callback finds staged entries, whenIdle writes a
// checkpoint and calls it again. Under load, the files may always have such entries.
func whenIdle(r *hosting.Replica, change func() error) error {
	r.FileLock.Lock()
	defer r.FileLock.Unlock()
	if r.Removed() {
		return nil
	}
	err := change()
	if errors.Is(err, store.ErrStaged) {
		if err = checkpoint(r); err == nil {
			err = change()
		}
	}
	return err
}

// hollow frees the obsolete entries of a file. If the new index does not fit onto the disk, it frees fewer entries
// first. It passes over a few damaged batches, and then returns their error.
func (s *Sweeper) hollow(r *hosting.Replica, o *partition.Obsolete, f store.FileInfo) (damage error) {
	damaged := map[ids.LogIndex]bool{}
	for at, part := f.First, f.Last+1-f.First; at <= f.Last; {
		var freed int64
		end := min(at+part, f.Last+1)
		covers := func(index ids.LogIndex, from, to ids.Offset) bool {
			return index < end && !damaged[index] && o.Covers(index, from, to)
		}
		err := whenIdle(r, func() (err error) {
			if !r.Files.IsSealed(at) {
				err = r.Files.Seal(r.CheckpointState())
			}
			if err == nil {
				freed, err = r.Files.Hollow(at, store.Hollowing{Covers: covers, Remains: o.Hollow})
			}
			return err
		})
		s.freed.Add(freed)
		corrupt, _ := errors.AsType[*store.CorruptError](err)
		newlyDamaged := corrupt != nil && corrupt.Entry > 0 && !damaged[corrupt.Entry]
		switch {
		case newlyDamaged && len(damaged) < hollowDamagedMax:
			damage, damaged[corrupt.Entry] = err, true
		case hosting.IsDiskFull(err) && !errors.Is(err, store.ErrFailed) && part > (f.Last-f.First)/hollowPartsMax+1:
			part /= 2
		case err != nil:
			return err
		case freed == 0:
			at = end
		}
	}
	return damage
}

// obstacle returns the end of the leading files whose obsolete entries cost more than their needed records, even if all
// those entries are hollow. The cleaner moves the records, so that the files can be deleted. A low share of tolerated
// garbage lowers the tolerated cost too. The allowance limits the cost that is always tolerated. s may be nil.
func (s *Sweeper) obstacle(r *hosting.Replica, garbageShare float64, allowance int64) (before ids.LogIndex,
	below ids.Offset) {
	if s == nil || mutant.NeverMove.On() {
		return 0, 0
	}
	files, horizon := s.surveyOf(r).files, r.Generation().Horizon
	var cost, needed, best float64
	for _, f := range files {
		if f.End > horizon || f.Last < f.First {
			break
		}
		cost += float64((int64(f.Last+1-f.First)-f.OtherBatches)*hollowCost + f.WastedBytes)
		needed += float64(f.Bytes - f.CoveredBytes)
		gain := cost - needed*min(2*garbageShare, 1)
		if gain > best && cost >= float64(min(obstructedBytesMin, r.Settings().SegmentBytes, allowance)) {
			best = gain
			before = f.Last + 1
			below = f.End
		}
	}
	return before, below
}
