package reclaim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/store"
	"dyno/internal/mutant"
	"dyno/wal"
)

// A pass offloads a series of the oldest WAL segments to the partitions' files, in these steps:
//
//  1. Turn the segments into shared segments, unless they are nearly empty.
//  2. Segment by segment, stage the entries in their partitions' files. A batch that stays in a shared segment is
//     staged as a reference, an expired batch is skipped, and every other entry is copied.
//  3. Checkpoint the files of each partition, once. Groups of partitions do that together.
//  4. Truncate the staged entries from the WAL, and rewrite the remaining entries to the end of the WAL.
//
// Steps 2 and 3 handle the partitions in parallel, at the pace that the I/O scheduler sets.
type pass struct {
	*Offloader
	segments []wal.SegmentInfo
	jobs     []*job          // in order of first appearance in the segments
	byStream map[uint64]*job // nil for a stream without an open replica
	metadata bool            // the segments have entries of the metadata group
	shareAll bool            // the disk has no room for copies, so even a nearly empty segment is shared
}

// job tracks the offloading of one replica's entries from a series of WAL segments.
type job struct {
	replica *hosting.Replica
	last    ids.LogIndex // the last entry that was attempted to be written to the files
	expired ids.LogIndex // the last entry that had expired when offloading began
	eager   bool         // checkpoint after each segment, to limit the number of open files
	err     error        // the first error; all later steps of the job are skipped
}

// part describes the entries of one replica in one WAL segment.
type part struct {
	*job
	through        ids.LogIndex
	entries, bytes int64
	refer          bool // the batches stay in the WAL segment instead of being copied
}

// singleReadCost is the cost of reading one entry individually, expressed in bytes of sequential reading.
const singleReadCost = 32 << 10

// newPass prepares to offload the given segments. It stops after the first segment with entries that cannot go to
// partition files. Such entries are rewritten to the end of the WAL before any segment is released, and on a full disk
// the WAL has room for only one segment of rewritten entries.
func (o *Offloader) newPass(segments []wal.SegmentInfo) *pass {
	p := &pass{Offloader: o, segments: segments, byStream: map[uint64]*job{}}
	for i, seg := range segments {
		before := o.roundPinned
		for _, run := range seg.Runs {
			if _, seen := p.byStream[run.Stream]; !seen {
				p.byStream[run.Stream] = p.newJob(ids.GroupID(run.Stream))
			}
			// A stream without an open replica belongs to a damaged replica, which may yet be repaired. A removed
			// replica has no entries.
			j := p.byStream[run.Stream]
			if ids.GroupID(run.Stream) != ids.MetadataGroup &&
				(j == nil || j.replica.Shown() < ids.LogIndex(run.Last)) {
				o.roundPinned += run.Bytes
				o.roundPinnedIndex += runCost(run)
			}
		}
		if o.roundPinned > before {
			p.segments = segments[:i+1]
			break
		}
	}
	return p
}

func (p *pass) newJob(group ids.GroupID) *job {
	if group == ids.MetadataGroup {
		p.metadata = true
		return nil
	}
	r := p.cfg.Replicas.Get(group)
	if r == nil {
		return nil
	}
	j := &job{replica: r, eager: len(p.jobs) >= p.cfg.StagedMax}
	j.expired, _, _ = r.Expired()
	p.jobs = append(p.jobs, j)
	return j
}

// run offloads the segments. If ctx is cancelled, it skips the segments that it has not started. The failure of one
// replica does not stop the other replicas.
func (p *pass) run(ctx context.Context) error {
	plan, err := p.plan()
	if err != nil {
		return err
	}
	for i := range p.segments {
		if i > 0 && ctx.Err() != nil {
			p.segments = p.segments[:i]
			break
		}
		p.stageSegment(&p.segments[i], plan[i])
	}
	if mutant.EarlyCut.On() {
		p.cutEarly()
	}
	finishing := min(len(p.jobs), p.cfg.StagedMax/stagedPerFinishing)
	groups := slices.Collect(slices.Chunk(p.jobs, min(groupMax, finishing/max(p.cfg.Workers, 1)+1)))
	inParallel(p.syncWorkers(), len(groups), func(i int) { p.finishGroup(groups[i]) })
	return p.cut()
}

// groupMax is how many partitions share the sync of a checkpoint. A commit can wait for the writes of a whole group.
const groupMax = 8

// finishGroup is Offloader.finish for several jobs, whose checkpoints share one commit of the file system's journal.
func (p *pass) finishGroup(group []*job) {
	var due []*job
	var logs []*store.Log
	var states [][]byte
	for _, j := range group {
		r := j.replica
		if j.err != nil || r.Removed() {
			continue
		}
		r.FileLock.Lock()
		defer r.FileLock.Unlock()
		if j.err = p.stage(r, j.last, segmentRange{}); j.err != nil {
			j.err = errors.Join(j.err, r.Files.Discard())
		} else if r.Files.Staged().Index != r.Files.Last() {
			due = append(due, j)
			logs = append(logs, r.Files)
			states = append(states, r.CheckpointState())
		}
	}
	for i, err := range store.CheckpointTogether(logs, states) {
		j := due[i]
		if err != nil {
			j.err = err
		} else {
			j.replica.Moved(logs[i].Last())
		}
	}
}

// stayingBytes returns at least the size of the entries that the pass would rewrite to the end of the WAL.
func (p *pass) stayingBytes() (bytes int64) {
	for _, seg := range p.segments {
		for _, run := range seg.Runs {
			if j := p.byStream[run.Stream]; ids.GroupID(run.Stream) != ids.MetadataGroup &&
				(j == nil || offloadable(j.replica) < ids.LogIndex(run.Last)) {
				bytes += run.Bytes
			}
		}
	}
	return bytes
}

// syncsPerWorker is how many groups run at a time for each worker if the WAL is close to its budget. Concurrent
// syncs share one commit of the file system's journal and one flush of the disk, but the WAL's syncs wait for them.
const syncsPerWorker = 16

// stagedPerFinishing divides Config.StagedMax to give the partitions whose files finishGroup may open at a time.
const stagedPerFinishing = 3

func (p *pass) syncWorkers() int {
	if p.cfg.Workers <= 1 || p.excess() <= p.headroom()/2 && !p.cfg.Index.throttles() {
		return p.cfg.Workers
	}
	return max(p.cfg.Workers, min(p.cfg.Workers*syncsPerWorker, p.cfg.StagedMax/stagedPerFinishing/groupMax))
}

// sharedDivisor divides the size of a segment to give the least live bytes for which the segment is shared. Copying
// fewer bytes is cheaper than replacing the segment's file.
// An erasure can seal a segment every few seconds, and uses sharedDivisorErasing so that it rarely needs a new file.
const sharedDivisor, sharedDivisorErasing = 32, 4

// plan groups each segment's entries by replica, and shares the segments.
func (p *pass) plan() ([][]part, error) {
	plan := make([][]part, len(p.segments))
	var shared []uint64
	// When space is low, copy instead of sharing. After copying, the WAL can reuse the segments, and the partition
	// files may be on another disk that has more space.
	share := p.cfg.Shared != nil && p.cfg.MayShare() && !p.lowOnSpace()
	divisor := int64(sharedDivisor)
	if p.draining() {
		divisor = sharedDivisorErasing
	}
	for i := range p.segments {
		plan[i] = p.parts(&p.segments[i])
		var staying int64
		for _, pt := range plan[i] {
			if pt.isLive() && pt.through <= offloadable(pt.replica) {
				staying += pt.bytes
			}
		}
		if share && staying >= p.segments[i].Bytes/divisor || p.shareAll {
			shared = append(shared, p.segments[i].Seq)
			for k, pt := range plan[i] {
				plan[i][k].refer = pt.isLive()
			}
		}
	}
	if len(shared) == 0 || mutant.NotShared.On() {
		return plan, nil
	}
	err := p.cfg.WAL.Share(shared...)
	p.cfg.Shared.Changed()
	if hosting.IsDiskFull(err) { // the segments can still be copied
		for i := range plan {
			plan[i] = p.parts(&p.segments[i])
		}
		return plan, nil
	}
	return plan, err
}

// isLive reports whether any of the entries has not expired, and their replica is not being removed.
func (pt part) isLive() bool { return pt.through > pt.expired && !pt.replica.Removed() }

// parts groups the entries of a segment by replica. It relies on seg.Runs listing the runs of one stream together.
func (p *pass) parts(seg *wal.SegmentInfo) (parts []part) {
	for _, run := range seg.Runs {
		j := p.byStream[run.Stream]
		if j == nil {
			continue
		}
		if len(parts) == 0 || parts[len(parts)-1].job != j {
			parts = append(parts, part{job: j})
		}
		pt := &parts[len(parts)-1]
		pt.through = max(pt.through, ids.LogIndex(run.Last))
		pt.entries += int64(run.Last - run.First + 1)
		pt.bytes += run.Bytes
	}
	return parts
}

// stageSegment appends the entries of one WAL segment to their partitions' files, ahead of the next checkpoint.
func (p *pass) stageSegment(seg *wal.SegmentInfo, parts []part) {
	if mutant.ThreeReads.On() {
		mutantReread(p.cfg.WAL, seg)
	}
	p.prepareImage(seg, parts)
	inParallel(p.cfg.Workers, len(parts), func(i int) {
		pt := parts[i]
		pt.last = max(pt.last, pt.through)
		pt.try(func() error {
			var source segmentRange
			if pt.refer {
				source = segmentRange{seg.Seq, seg.Seq}
			}
			err := p.stage(pt.replica, pt.through, source)
			if err == nil && (pt.eager || pt.replica.Files.HasFilled()) { // a checkpoint closes the files
				err = checkpoint(pt.replica)
			}
			return err
		})
	})
}

// prepareImage chooses how to read the entries that must be copied. Normally they are read through an in-memory image
// of the whole segment. If most batches stay in the segment and only a few small entries must be copied, those entries
// are read individually.
func (p *pass) prepareImage(seg *wal.SegmentInfo, parts []part) {
	var cost int64
	for _, pt := range parts {
		if !pt.refer {
			cost += pt.bytes + pt.entries*singleReadCost
		}
	}
	if slices.ContainsFunc(parts, func(pt part) bool { return pt.refer }) && cost < seg.Bytes {
		p.useImage(0)
	} else {
		p.useImage(seg.Seq)
	}
}

// try calls the callback under the replica's file lock, unless the job has failed or the replica is being removed.
func (j *job) try(step func() error) {
	if j.err == nil && !j.replica.Removed() {
		j.err = withFiles(j.replica, step)
	}
}

// cut truncates the checkpointed entries from the WAL. It starts the truncations of all streams before it waits for any
// of them, so that they share one sync. If no step has failed, it then rewrites the remaining entries to the WAL's end.
func (p *pass) cut() error {
	var first error
	if p.metadata {
		first = p.cfg.CompactMetadata()
	}
	waits := make([]func() error, len(p.jobs))
	for i, j := range p.jobs {
		if j.err == nil && !j.replica.Removed() {
			waits[i] = beginCut(j.replica)
		}
	}
	for i, j := range p.jobs {
		if waits[i] != nil {
			j.err = waits[i]()
		}
		if hosting.NeedsRebuild(j.err) || errors.Is(j.err, wal.ErrCorrupt) && !errors.Is(j.err, errUnreadable) {
			j.replica.ReportDamage(j.err) // the entries wait in the WAL for the repair
		} else if first == nil && j.err != nil && !j.replica.Removed() { // a concurrent removal can fail any step
			first = fmt.Errorf("%s-%d: %w", j.replica.Name, j.replica.Number, j.err)
		}
	}
	for _, seg := range p.segments {
		for _, run := range seg.Runs {
			if first == nil {
				first = p.rewriteRest(run)
			}
		}
	}
	if first != nil {
		return fmt.Errorf("cannot offload WAL segments %d to %d: %w", p.segments[0].Seq, p.lastSeq(), first)
	}
	return nil
}

// rewriteRest copies the remaining entries of a wal.Run to the end of the WAL. It skips a replica that is being
// removed, because the removal frees the replica's entries.
func (p *pass) rewriteRest(run wal.Run) error {
	j := p.byStream[run.Stream]
	if j != nil && j.replica.Removed() {
		return nil
	}
	err := p.rewrite(run)
	if j != nil && j.replica.Removed() {
		return nil
	}
	if j != nil && hosting.IsDamage(err) {
		j.replica.ReportDamage(err)
	}
	return err
}

// cutEarly is a deliberate bug for tests. It truncates entries from the WAL before they are checkpointed.
func (p *pass) cutEarly() {
	for _, j := range p.jobs {
		j.err = errors.Join(j.err, j.replica.Group.Compact(j.replica.Files.Staged().Index+1))
	}
}

// entries returns the number of entries that were live in the segments when the pass began.
func (p *pass) entries() (n int64) {
	for _, seg := range p.segments {
		for _, run := range seg.Runs {
			n += int64(run.Last - run.First + 1)
		}
	}
	return n
}

func (p *pass) lastSeq() uint64 { return p.segments[len(p.segments)-1].Seq }

// inParallel calls do(i) for each i in [0, n), using at most the given number of goroutines, and waits for all calls.
// If workers is at most 1, it makes the calls in order on the caller's goroutine.
func inParallel(workers, n int, do func(i int)) {
	var next atomic.Int64
	work := func() {
		for i := next.Add(1) - 1; i < int64(n); i = next.Add(1) - 1 {
			do(int(i))
		}
	}
	var helpers sync.WaitGroup
	for range min(workers, n) - 1 {
		helpers.Go(work)
	}
	work()
	helpers.Wait()
}
