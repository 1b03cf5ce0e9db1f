package reclaim

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/internal/hosting"
	"dyno/wal"
)

// Replicas gives access to the replicas of a node. hosting.Manager implements it.
type Replicas interface {
	// Get returns the replica of a group, even if it is being removed, or nil.
	Get(ids.GroupID) *hosting.Replica
	// List returns the replicas that are not being removed, always in the same order.
	List() []*hosting.Replica
	// DamagedCount returns the number of replicas that stay closed because of damage.
	DamagedCount() int64
}

// Config configures an Offloader.
type Config struct {
	WAL          *wal.Log
	SegmentBytes int64 // the segment size of WAL
	BudgetBytes  int64 // Round empties segments while the WAL is larger
	Replicas     Replicas
	// CompactMetadata writes a snapshot of the metadata and cuts the entries that the snapshot covers
	// from the WAL. It may be nil if the WAL has no stream of the metadata group.
	CompactMetadata func() error
}

// Offloader keeps the WAL within its budget. While the WAL is larger, a round empties the oldest
// segment:
//
//	for each stream with entries in the segment:
//	  copy the committed and visible entries to the partition's files, checking their CRCs
//	  checkpoint the files: sync them together with the partition's state
//	  cut the copied entries from the stream
//	  rewrite the remaining entries to the end of the WAL
//	release the segment for reuse
//
// Each byte is therefore written twice, but in large sequential writes, and an idle or lagging group
// pins no segment. The segment is read once, bypassing the page cache, into a wal.Image.
//
// Any goroutine may call Stats. Only one goroutine at a time may call the other methods.
type Offloader struct {
	cfg Config

	segments, entries, bytes atomic.Int64

	image     *wal.Image
	imageUsed time.Time // when a segment was last loaded; zero if the image holds no memory

	// Pinned bytes cannot leave the WAL: they belong to damaged replicas or are not visible yet.
	roundPinned  int64     // pinned bytes found so far in this round
	pinned       int64     // pinned bytes of the last complete pass; they do not count against the budget
	pinnedAt     time.Time // when pinned was measured
	damagedCount int64     // the number of damaged replicas at that time

	live      uint64    // the last segment that still had live entries after it was emptied
	liveSince time.Time // when that was first seen
}

// Stats counts the work of an Offloader since it was created.
type Stats struct {
	Segments int64 // segments emptied and released
	Entries  int64 // entries copied to partition files
	Bytes    int64 // bytes of these entries
}

const (
	pinnedRecheck = 5 * time.Minute  // the time after which pinned bytes are measured again
	liveMax       = time.Second      // how long an emptied segment may stay live before that is an error
	readBytes     = 1 << 20          // bytes of entries that are read from the WAL at a time
	imageKeep     = 10 * time.Second // how long the image keeps its memory after its last use
)

// NewOffloader returns an Offloader and tells the WAL its budget.
func NewOffloader(cfg Config) *Offloader {
	cfg.WAL.SetLimit(cfg.BudgetBytes)
	return &Offloader{cfg: cfg, image: cfg.WAL.NewImage()}
}

// Stats returns the counters.
func (o *Offloader) Stats() Stats {
	return Stats{Segments: o.segments.Load(), Entries: o.entries.Load(), Bytes: o.bytes.Load()}
}

// freeImage frees the memory of the image if no segment has been loaded for imageKeep.
func (o *Offloader) freeImage(now time.Time) {
	if !o.imageUsed.IsZero() && now.Sub(o.imageUsed) >= imageKeep {
		o.image.Free()
		o.imageUsed = time.Time{}
	}
}

// Round empties segments until the WAL is within its budget and not full. It empties each existing
// segment at most once, because pinned entries are only rewritten. If ctx is cancelled, Round
// finishes the current segment and returns replica.ErrStopped.
func (o *Offloader) Round(ctx context.Context) error {
	log := o.cfg.WAL
	o.roundPinned = 0
	if n := o.cfg.Replicas.DamagedCount(); n != o.damagedCount || time.Since(o.pinnedAt) > pinnedRecheck {
		o.damagedCount, o.pinned = n, 0
	}
	log.SetLimit(o.cfg.BudgetBytes + o.pinned)
	for left := log.Size()/o.cfg.SegmentBytes + 2; log.Size()-o.pinned > o.cfg.BudgetBytes || log.Full(); left-- {
		if left <= 0 && o.roundPinned == 0 {
			return nil // the next round empties the segments that were written meanwhile
		}
		if left <= 0 {
			o.pinned, o.pinnedAt = o.roundPinned, time.Now()
			return fmt.Errorf("%d MB of the log belong to damaged replicas, or wait until another site has them",
				o.pinned>>20)
		}
		if ctx.Err() != nil {
			return replica.ErrStopped
		}
		seg, ok := log.Oldest()
		if !ok {
			return nil
		}
		err := o.emptySegment(&seg)
		if hosting.IsDiskFull(err) && o.relocateLive(&seg) == nil {
			err = nil
		}
		if err != nil {
			return err
		}
		if err := log.Release(seg.Seq); errors.Is(err, wal.ErrLive) {
			return o.stillLive(seg.Seq, err)
		} else if err != nil {
			return fmt.Errorf("release log segment %d: %w", seg.Seq, err)
		}
		o.segments.Add(1)
	}
	return nil
}

// stillLive handles a segment that has live entries after it was emptied. Usually a stream changed
// meanwhile, and the next round succeeds. A segment that stays live pins the WAL, which is an error.
func (o *Offloader) stillLive(seq uint64, err error) error {
	now := time.Now()
	if o.live != seq {
		o.live, o.liveSince = seq, now
	}
	age := now.Sub(o.liveSince)
	if age < liveMax {
		return nil
	}
	return fmt.Errorf("release log segment %d, emptied since %s: %w", seq, age.Round(time.Second), err)
}

// emptySegment begins the cuts of all streams before it waits for any, so that they share a sync.
func (o *Offloader) emptySegment(seg *wal.SegmentInfo) error {
	reread(o.cfg.WAL, seg)
	if err := o.image.Load(seg.Seq); err != nil {
		return err
	}
	o.imageUsed = time.Now()
	finish := make([]func() error, len(seg.Runs))
	for i, run := range seg.Runs {
		var err error
		if finish[i], err = o.emptyRun(run); err != nil {
			return fmt.Errorf("empty log segment %d: stream %d: %w", seg.Seq, run.Stream, err)
		}
	}
	for i, run := range seg.Runs {
		if err := finish[i](); err != nil {
			return fmt.Errorf("empty log segment %d: stream %d: %w", seg.Seq, run.Stream, err)
		}
	}
	return nil
}

// relocateLive rewrites the live entries of a segment to the end of the WAL when no partition file
// can grow. This lets a deleted topic free space on a full disk. It refuses unless half of the
// segment is freed, because the end of the WAL may be its reserve.
func (o *Offloader) relocateLive(seg *wal.SegmentInfo) error {
	live := int64(0)
	for _, run := range seg.Runs {
		live += run.Bytes
	}
	if live > o.cfg.SegmentBytes/2 {
		return wal.ErrDiskFull
	}
	for _, run := range seg.Runs {
		if err := o.rewrite(run); err != nil {
			return err
		}
	}
	return nil
}

// emptyRun begins to take one stream's entries out of the oldest segment. finish waits for the cut
// and rewrites the entries that remain.
func (o *Offloader) emptyRun(run wal.Run) (finish func() error, err error) {
	rewrite := func() error { return o.rewrite(run) }
	if ids.GroupID(run.Stream) == ids.MetadataGroup {
		return rewrite, o.cfg.CompactMetadata()
	}
	r := o.cfg.Replicas.Get(ids.GroupID(run.Stream))
	if r == nil { // the replica is damaged and may be repaired; a removed replica has no entries
		o.roundPinned += run.Bytes
		return rewrite, nil
	}
	if r.Removed() {
		return func() error { return nil }, nil // the removal frees the segment
	}
	if r.Shown() < ids.LogIndex(run.Last) {
		o.roundPinned += run.Bytes
	}
	cut, err := o.beginOffload(r, ids.LogIndex(run.Last))
	if err != nil && r.Removed() { // a concurrent removal can fail any step
		return func() error { return nil }, nil
	}
	return func() error {
		err := cut()
		if err == nil {
			err = rewrite()
		}
		if r.Removed() {
			return nil
		}
		return err
	}, err
}

// rewrite copies the entries that remain of a run to the end of the WAL.
func (o *Offloader) rewrite(run wal.Run) error {
	info, ok := o.cfg.WAL.Info(run.Stream)
	first := max(run.First, info.First)
	if !ok || first > run.Last || first > info.Last {
		return nil
	}
	return o.cfg.WAL.Rewrite(run.Stream, first, min(run.Last, info.Last))
}

// Offload copies the applied and visible entries of one replica, up to last, to its files, and cuts
// them from the WAL. It ignores the budget and releases no segment.
func (o *Offloader) Offload(r *hosting.Replica, last ids.LogIndex) error {
	cut, err := o.beginOffload(r, last)
	if err != nil {
		return err
	}
	return cut()
}

// beginOffload is Offload without the wait for the cut. If it fails before the checkpoint, the files
// keep none of the entries.
func (o *Offloader) beginOffload(r *hosting.Replica, last ids.LogIndex) (cut func() error, err error) {
	r.FileLock.Lock()
	defer r.FileLock.Unlock()
	defer func() {
		if err != nil {
			err = errors.Join(err, r.Files.Discard())
		}
	}()
	// A replica that opens makes everything in its files visible.
	last = min(last, r.Group.Status().Applied, r.Shown())
	if r.Files.Last() >= last { // an earlier attempt copied the entries but did not cut them
		return r.Group.BeginCompact(last + 1), nil
	}
	for next := r.Files.Last() + 1; next <= last; {
		list, err := o.image.Read(uint64(r.Group.ID()), uint64(next), uint64(last)+1, readBytes)
		if err != nil {
			return nil, fmt.Errorf("read from %d: %w", next, err)
		}
		if err := o.write(r, list); err != nil {
			return nil, err
		}
		next = ids.LogIndex(list[len(list)-1].Index) + 1
	}
	if err := r.Files.Checkpoint(r.CheckpointState()); err != nil {
		return nil, err
	}
	r.Moved(last)
	return r.Group.BeginCompact(last + 1), nil
}

// write appends entries to the replica's files. The store checks the CRC of each batch and keeps no
// reference to the entries, whose memory belongs to the image.
func (o *Offloader) write(r *hosting.Replica, list []wal.Record) error {
	out := make([]store.Entry, len(list))
	for i := range list {
		e := &list[i]
		out[i] = store.Entry{Index: ids.LogIndex(e.Index), Term: ids.Term(e.Term), Type: e.Type, Data: e.Data}
		o.bytes.Add(int64(len(e.Data)))
	}
	o.entries.Add(int64(len(list)))
	return r.Files.Append(out)
}
