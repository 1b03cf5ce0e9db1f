package reclaim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/internal/diskreserve"
	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/wal"
)

// Replicas gives access to the replicas of a node. hosting.Manager implements it.
type Replicas interface {
	// Get returns the replica of a group, even if the replica is being removed. It returns nil if there is none.
	Get(ids.GroupID) *hosting.Replica
	// List returns the replicas that are not being removed, always in the same order.
	List() []*hosting.Replica
	// DamagedCount returns the number of replicas that stay closed because their data is corrupt.
	DamagedCount() int64
	// IsDamaged reports whether a group has such a replica.
	IsDamaged(ids.GroupID) bool
}

// Config configures an Offloader.
type Config struct {
	WAL          *wal.Log
	SegmentBytes int64 // the size of a WAL segment
	BudgetBytes  int64 // the size that the WAL should not exceed; if 0, Round offloads every sealed segment
	Replicas     Replicas
	// Index limits the memory for the WAL's entries. It may be nil.
	Index *IndexBudget
	// CompactMetadata writes a snapshot of the metadata, and then truncates the entries that the snapshot covers from
	// the WAL. It may be nil if the WAL has no stream for the metadata group.
	CompactMetadata func() error

	// Shared tracks the shared segments that the replicas' files refer to. If it is nil, every entry is copied.
	Shared *store.Shared
	// MayShare reports whether segments may be shared. If MayShare is nil, they may.
	MayShare func() bool
	// LowOnSpace reports whether the WAL's disk is nearly full. If so, no more segments are shared and the space of all
	// deleted records is freed. LowOnSpace may be nil.
	LowOnSpace func() bool
	// Reserve lets the Offloader delete expired records on a full disk. It may be nil.
	Reserve *Reserve
	// Sweeper frees obsolete entries with the space of the Reserve. It may be nil.
	Sweeper *Sweeper
	// Scheduler is told when freeing space falls behind. It may be nil.
	Scheduler *iosched.Scheduler
	// ImageBytesMax is the size of the largest segment that may be cached in memory, or 0 for no limit. The entries of
	// a larger segment are read individually.
	ImageBytesMax int64

	// Workers is how many partitions are written and synced at a time. If it is 0 or 1, no goroutine is started.
	Workers int
	// StagedMax is how many partitions may keep their files open while the Offloader offloads a series of segments. All
	// other partitions are checkpointed after each segment, which closes their files. The default is 64.
	StagedMax int
}

// Offloader keeps the WAL within its size budget by moving entries to partition files, and frees the space of deleted
// records in shared segments. It starts offloading when the WAL has reached three quarters of the budget, because the
// WAL throttles producers once it exceeds the budget. It also keeps the WAL's entries within their IndexBudget. The
// type named pass describes the steps.
//
// Any goroutine may call Stats. Only one goroutine at a time may call the other methods.
type Offloader struct {
	cfg Config

	segments, entries, bytes, sharedBytes, expiredEntries atomic.Int64

	emptier     uint64 // the newest half-empty segment that blocksEmptier has found
	emptierLive int64  // the live bytes of the sealed segments at that time

	image     *wal.Image
	imageUsed time.Time // when the segment cache was last loaded; zero if it holds no memory

	drainThrough atomic.Uint64 // the Eraser waits for the release of this segment

	// Pinned bytes cannot be moved to partition files, because they belong to damaged replicas or are not visible to
	// consumers yet.
	roundPinned      int64     // bytes found in this round that cannot be offloaded
	roundPinnedIndex int64     // the cost of those entries for the IndexBudget
	pinned           int64     // the same count for the last complete pass; exempt from the size budget
	pinnedAt         time.Time // when the pinned field was last set
	damagedCount     int64     // the number of damaged replicas at the last check

	live      uint64    // the last segment that still had live entries after offloading
	liveSince time.Time // when the segment in the live field was first found in that state

	failed     bool      // offloading failed last time, so the next pass handles only one segment
	thoroughAt time.Time // time of the last call of store.Shared.Collect(true)

	inLoop      bool       // see deadspace.go
	collected   chan error // capacity 1; receives the result of the second goroutine; nil if there is none
	stopCollect context.CancelFunc
	collectedAt time.Time // when the second goroutine was started
	lag         reclaimLag
}

// Stats counts the work of an Offloader since it was created.
type Stats struct {
	Segments int64 // WAL segments offloaded and released
	Entries  int64 // entries copied to partition files
	Bytes    int64 // total size of the copied entries

	SharedBytes    int64 // bytes of batches that stayed in shared segments
	ExpiredEntries int64 // entries that were skipped because they had expired
}

const (
	pinnedRecheck   = 5 * time.Minute  // interval for recounting the bytes that cannot be offloaded
	refusingRecheck = 30 * time.Second // replaces pinnedRecheck while the IndexBudget refuses entries
	liveMax         = time.Second      // how long an offloaded segment may keep live entries before Round fails
	imageKeep       = 10 * time.Second // how long the segment cache (wal.Image) is kept after its last use
	thoroughEvery   = 10 * time.Minute // the longest interval between two calls of store.Shared.Collect(true)

	// Offloading a series of segments (a pass) costs a few syncs, plus one or two syncs per partition. To amortize the
	// syncs, a pass covers at least passSegmentsMin segments and at least passStreamBytes per stream, if the WAL's size
	// budget allows.
	passSegmentsMin = 4
	passSegmentsMax = 32
	passStreamBytes = 1 << 20
)

// NewOffloader returns an Offloader and sets the WAL's size limit to cfg.BudgetBytes.
func NewOffloader(cfg Config) *Offloader {
	if mutant.NoBudget.On() {
		cfg.BudgetBytes = 1 << 40
	}
	cfg.WAL.SetLimit(cfg.BudgetBytes)
	cfg.StagedMax = cmp.Or(cfg.StagedMax, 64)
	if cfg.MayShare == nil {
		cfg.MayShare = func() bool { return true }
	}
	return &Offloader{cfg: cfg, image: cfg.WAL.NewImage(), thoroughAt: time.Now()}
}

// Stats returns the counters.
func (o *Offloader) Stats() Stats {
	return Stats{
		Segments: o.segments.Load(), Entries: o.entries.Load(), Bytes: o.bytes.Load(),
		SharedBytes: o.sharedBytes.Load(), ExpiredEntries: o.expiredEntries.Load(),
	}
}

// useImage makes later copy operations read WAL segment seq through an in-memory cache (wal.Image). If seq is 0, each
// entry is read from the disk individually.
func (o *Offloader) useImage(seq uint64) {
	if o.cfg.ImageBytesMax > 0 && o.cfg.SegmentBytes > o.cfg.ImageBytesMax {
		o.image.Free()
		o.imageUsed = time.Time{}
		return
	}
	if o.image.Turn(seq) {
		o.imageUsed = time.Now()
	}
}

// freeImage frees the segment cache (wal.Image) if it has not been used for the duration imageKeep.
func (o *Offloader) freeImage(now time.Time) {
	if !o.imageUsed.IsZero() && now.Sub(o.imageUsed) >= imageKeep {
		o.image.Free()
		o.imageUsed = time.Time{}
	}
}

// excess returns the number of bytes by which the WAL exceeds the offload threshold. It is negative below the
// threshold.
func (o *Offloader) excess() int64 {
	return o.cfg.WAL.Size() - o.pinned - (o.cfg.BudgetBytes - o.headroom())
}

// headroom returns how far below its size budget the WAL is kept: a quarter of the budget, rounded down to segments.
func (o *Offloader) headroom() int64 {
	return o.cfg.BudgetBytes / 4 / o.cfg.SegmentBytes * o.cfg.SegmentBytes
}

// Round frees the space of deleted records in shared segments, and offloads WAL segments until the WAL is well within
// its budgets and the disk is not full. It offloads each existing segment at most once. Otherwise it might never
// return, because entries that cannot go to partition files are only rewritten to the end of the WAL. If ctx is
// cancelled, Round finishes the current segment and returns replica.ErrStopped.
func (o *Offloader) Round(ctx context.Context) error {
	if r := o.cfg.Reserve; r != nil {
		r.turn.Lock()
		defer r.turn.Unlock()
	}
	o.recountPinned()
	o.cfg.WAL.SetLimit(o.cfg.BudgetBytes + o.pinned)
	o.cfg.Reserve.restore()
	collectErr := errors.Join(o.freeExpired(), o.collect(ctx))
	progress := false
	defer func() { o.cfg.Index.noteProgress(progress) }()
	for left := int(o.cfg.WAL.Size()/o.cfg.SegmentBytes) + 2; o.needsSpace() || o.cfg.Index.due(); {
		if left <= 0 && o.roundPinned == 0 {
			break // leave the segments written during this round to the next round
		}
		if left <= 0 {
			o.pinned, o.pinnedAt = o.roundPinned, time.Now()
			o.cfg.Index.setPinned(o.roundPinnedIndex)
			return errors.Join(collectErr, fmt.Errorf(
				"cannot offload %d MB of the WAL: the entries belong to damaged replicas or have not reached "+
					"another site", o.pinned>>20))
		}
		if ctx.Err() != nil {
			return replica.ErrStopped
		}
		sealErr := o.sealIfCrowded()
		segments := o.nextSegments(left)
		if len(segments) == 0 {
			return errors.Join(collectErr, sealErr)
		}
		p := o.newPass(segments)
		left -= len(p.segments)
		movedBefore := o.cfg.WAL.Stats().Moved
		released, err := o.empty(ctx, p)
		rewritten := o.cfg.WAL.Stats().Moved - movedBefore // a rewritten entry keeps its memory
		progress = released && !o.failed && rewritten < max(p.entries(), 1)
		if err != nil || !released {
			return errors.Join(collectErr, err)
		}
		o.cfg.Index.noteProgress(progress)
		collectErr = cmp.Or(collectErr, o.collect(ctx))
	}
	return collectErr
}

// recountPinned begins the count of a round, and ends the exemption of the pinned entries if they may be free by now.
func (o *Offloader) recountPinned() {
	o.roundPinned, o.roundPinnedIndex = 0, 0
	age, damaged := time.Since(o.pinnedAt), o.cfg.Replicas.DamagedCount()
	outdated := damaged != o.damagedCount || age > pinnedRecheck
	if outdated || age > refusingRecheck && o.cfg.Index.Refuses() {
		o.damagedCount, o.pinned = damaged, 0
		o.cfg.Index.setPinned(0)
	}
}

// needsSpace reports whether segments must leave the WAL for any reason other than the IndexBudget.
func (o *Offloader) needsSpace() bool { return o.excess() > 0 || o.cfg.WAL.Full() || o.draining() }

// draining reports whether the Eraser waits for the release of a segment. It is safe for concurrent use.
func (o *Offloader) draining() bool {
	through := o.drainThrough.Load()
	return through > 0 && o.cfg.WAL.OldestSeq() <= through
}

// nextSegments chooses the WAL segments to offload next, up to the given limit.
func (o *Offloader) nextSegments(limit int) (segments []wal.SegmentInfo) {
	if o.failed || o.lowOnSpace() { // offloading uses disk space for copies before it frees any
		limit = 1
	}
	needed, allowed := o.excess(), 2*o.headroom()
	var bytes, wanted, indexNeeded int64
	if o.cfg.Index.due() {
		indexNeeded = o.cfg.Index.above(offloadTo)
	}
	for seq := uint64(0); len(segments) < min(limit, passSegmentsMax); {
		seg, ok := o.cfg.WAL.Next(seq)
		freesEnough := bytes >= needed && indexNeeded <= 0
		passFull := bytes >= wanted || bytes+seg.Bytes > allowed
		enough := freesEnough && passFull
		if !ok || len(segments) > 0 && enough {
			break
		}
		segments = append(segments, seg)
		seq = seg.Seq
		bytes += seg.Bytes
		indexNeeded -= segmentCost(&seg)
		wanted = max(wanted, passSegmentsMin*o.cfg.SegmentBytes, int64(len(seg.Runs))*passStreamBytes)
	}
	return segments
}

// empty offloads the segments of p and releases them from the WAL. It returns false if a segment could not be released.
func (o *Offloader) empty(ctx context.Context, p *pass) (released bool, err error) {
	if err = o.cfg.WAL.CheckMargin(0); err == nil {
		err = p.run(ctx)
	}
	last := p.lastSeq()
	o.failed = err != nil
	if hosting.IsDiskFull(err) && o.needsSpace() && o.emptyWithoutRoom(ctx, p.segments[0]) == nil {
		err, last = nil, p.segments[0].Seq
	}
	if err != nil {
		return false, err
	}
	n, err := o.cfg.WAL.ReleaseThrough(last)
	o.segments.Add(int64(n))
	if errors.Is(err, wal.ErrLive) {
		return false, o.stillLive(p.segments[n].Seq, err)
	}
	return err == nil, err
}

// emptyWithoutRoom empties the oldest segment although the disk has no room for copies. Compaction frees space only in
// the partitions' files, so a node with compacted partitions shares the segment if it cannot relocate the entries.
func (o *Offloader) emptyWithoutRoom(ctx context.Context, seg wal.SegmentInfo) error {
	log := o.cfg.WAL
	if log.HeldBack() == 0 || o.cfg.Shared == nil {
		return o.relocateOldest()
	}
	if log.NewestShared() < seg.Seq && o.relocateOldest() == nil { // the WAL does not get a shared file back
		return nil
	}
	return o.cfg.Reserve.use(func() error {
		pinned, pinnedIndex := o.roundPinned, o.roundPinnedIndex
		p := o.newPass([]wal.SegmentInfo{seg})
		o.roundPinned = pinned
		o.roundPinnedIndex = pinnedIndex
		p.shareAll = true
		if !o.reserves().MayShare(p.stayingBytes(), log.Room()) {
			return wal.ErrDiskFull
		}
		return p.run(ctx)
	})
}

func (o *Offloader) reserves() diskreserve.Plan {
	return diskreserve.Plan{SegmentBytes: o.cfg.SegmentBytes}
}

// lowOnSpace reports whether the WAL's disk is full or nearly full.
func (o *Offloader) lowOnSpace() bool {
	return o.cfg.WAL.Full() || o.cfg.LowOnSpace != nil && o.cfg.LowOnSpace()
}

// stillLive handles a segment that still has live entries after it was offloaded. Usually a stream changed during
// offloading, and the next round releases the segment. If the entries remain, the WAL cannot shrink, so stillLive
// returns an error after the duration liveMax.
func (o *Offloader) stillLive(seq uint64, err error) error {
	now := time.Now()
	if o.live != seq {
		o.live, o.liveSince = seq, now
	}
	age := now.Sub(o.liveSince)
	if age < liveMax {
		return nil
	}
	return fmt.Errorf("cannot release WAL segment %d, which still has live entries %s after it was offloaded: %w",
		seq, age.Round(time.Second), err)
}

// relocateOldest rewrites the live entries of the oldest segment to the end of the WAL. It is used when the disk is too
// full for partition files to grow, so that deleting a topic can still free space. The rewrite may use up the WAL's
// reserved segment, so relocateOldest fails if it would free less than half of a segment, unless the segment
// only blocks the way to emptier segments.
func (o *Offloader) relocateOldest() error {
	seg, _ := o.cfg.WAL.Oldest()
	if live := liveBytes(&seg); live > o.reserves().RewriteBytes() &&
		(!o.reserves().MayRewriteBlocker(live, o.cfg.WAL.Room()) || !o.blocksEmptier(seg.Seq)) {
		return wal.ErrDiskFull
	}
	for _, run := range seg.Runs {
		if err := o.rewrite(run); err != nil {
			return err
		}
	}
	return nil
}

func liveBytes(seg *wal.SegmentInfo) (n int64) {
	for _, run := range seg.Runs {
		n += run.Bytes
	}
	return n
}

// blocksEmptier reports whether a later segment is at least half empty. Large entries can leave a rewritten segment
// half empty too. To keep the rewriting finite, blocksEmptier looks for such a segment again only after the live bytes
// of the WAL have changed by more than a segment.
func (o *Offloader) blocksEmptier(oldest uint64) bool {
	var live int64
	var emptier uint64
	for seg, ok := o.cfg.WAL.Next(0); ok; seg, ok = o.cfg.WAL.Next(seg.Seq) {
		n := liveBytes(&seg)
		live += n
		if n <= o.reserves().RewriteBytes() {
			emptier = seg.Seq
		}
	}
	if change := live - o.emptierLive; o.emptier == 0 || max(change, -change) > o.cfg.SegmentBytes {
		o.emptier, o.emptierLive = emptier, live
	}
	return oldest < o.emptier
}

// rewrite copies the remaining live entries of a wal.Run to the end of the WAL.
func (o *Offloader) rewrite(run wal.Run) error {
	info, ok := o.cfg.WAL.Info(run.Stream)
	first := max(run.First, info.First)
	if !ok || first > run.Last || first > info.Last {
		return nil
	}
	return o.cfg.WAL.Rewrite(run.Stream, first, min(run.Last, info.Last))
}

// Offload copies one replica's applied, consumer-visible entries up to the given index to its files, and truncates them
// from the WAL. It ignores the WAL's size budget and releases no segment.
func (o *Offloader) Offload(r *hosting.Replica, last ids.LogIndex) error {
	if err := withFiles(r, func() error { return o.finish(r, last) }); err != nil {
		return err
	}
	return beginCut(r)()
}
