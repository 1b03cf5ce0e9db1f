package engine

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"path"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/reclaim"
	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/internal/diskreserve"
)

const (
	// settleTime is how long a shared segment's live bytes must be unchanged before its unused ranges are freed.
	settleTime = 3 * time.Second
	// sharedBatchBytesDefault is just below the Java client's default batch size of 16 KiB.
	sharedBatchBytesDefault = 12 << 10
	// A shared segment is merged if its live batches take less than its size divided by mergeDivisor. A merge then
	// needs room for 8 segments, which a disk that is not low on space has.
	mergeDivisor = 8
	// sortInterval is how often the node looks for segments to sort, unless they are due sooner.
	sortInterval = 2 * time.Second
)

// startRetention starts the goroutine that enforces retention.
func (n *Node) startRetention() {
	n.retention = reclaim.NewRetention(n.replicas, n.raft, n.logger)
	n.retention.Workers = n.descriptors.Writers
	n.retention.Reserve = n.reserve
	n.retention.LowOnSpace = n.lowOnSpace()
	n.onClose(lifecycle.Every(n.cfg.Limits.RetentionEvery, func(ctx context.Context) {
		if n.peers != nil && (n.log.Full() || n.indexBudget.Refuses()) {
			for _, peer := range n.meta.OtherNodes() {
				n.adoptLogStarts(ctx, peer)
			}
		}
		n.retention.Round(ctx)
	}).Close)
}

const (
	// cleanInterval is how often the node looks for partitions that need compaction, unless retention runs more often.
	cleanInterval = 3 * time.Second
	// pieceBytes is the size of the log entries that hold compacted records. A consumer's read fetches a whole entry.
	pieceBytes = 512 << 10
)

// holdBackForCleaning reserves the WAL segments for compaction before any replica can use them. From then on, the
// sweeper keeps that reserve up to date.
func (n *Node) holdBackForCleaning() {
	view := n.meta.Configs()
	for _, t := range view.Image.Topics() {
		hosted := slices.ContainsFunc(t.Partitions, func(p metadata.Partition) bool { return p.On(n.dir.Node) != 0 })
		if !hosted || hosting.IsInternal(t.Name) {
			continue
		}
		if s := view.TopicSettings(t); s.Compact && s.CleanInSteps {
			n.log.HoldBack(diskreserve.CompactionSegments)
			return
		}
	}
}

// startCleaner starts the two goroutines of log compaction.
func (n *Node) startCleaner() {
	meta := n.meta
	segmentBytes := n.cfg.WAL.SegmentBytes
	keyBytesMax := n.memory.Keys
	log := n.log
	budget := n.cfg.WAL.BudgetBytes
	every := min(cleanInterval, n.cfg.Limits.RetentionEvery)
	n.cleaner = reclaim.NewCleaner(reclaim.CleanerConfig{
		Scheduler: n.disk,
		Sweeper:   n.sweeper, Every: every, StepBytes: min(partition.CompactedFileBytes, segmentBytes/2),
		WALBytes:   func() (int64, int64) { return log.Size(), budget },
		SpareBytes: n.compactionBytes,
		Replicas:   n.replicas, Clock: n.raft, PieceBytes: int(min(pieceBytes, n.batchBytesMax()/4)), Logger: n.logger,
		EntryBytesMax: int(n.batchBytesMax()), InflatedBytesMax: n.memory.Inflated,
		Limits: func() (int64, float64) {
			v := meta.Configs()
			return min(keyBytesMax, v.Broker("log.cleaner.dedupe.buffer.size").Int()),
				v.Broker("log.cleaner.io.max.bytes.per.second").Float()
		},
		Room: n.sweeper.Room, RecentBytesMin: segmentBytes, Obstacle: n.repairer.Obstacle,
	})
	n.onClose(lifecycle.Every(every, n.cleaner.Clean).Close)
	n.onClose(lifecycle.Every(every, func(ctx context.Context) {
		if n.peers != nil && (log.Full() || n.indexBudget.Refuses()) {
			n.adoptObsolete(ctx)
		}
		n.sweeper.Sweep(ctx)
	}).Close)
}

// adoptObsolete asks the leader of each compacted replica which entries are obsolete; see reclaim.Sweeper.Adopt. It
// skips a replica whose records must stay in several sites. Errors are ignored, because the next sweep tries again.
func (n *Node) adoptObsolete(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, adoptTimeout)
	defer cancel()
	for _, r := range n.replicas.List() {
		s := r.Settings()
		leader, _ := r.Leader()
		mayAdopt := s.Compact && r.CleansInSteps() && s.MinInsyncSites <= 1
		follows := leader != 0 && leader != n.dir.Node
		if !mayAdopt || !follows {
			continue
		}
		c, err := n.peers.Client.Copy(ctx, leader, admin.Copy{
			Cluster: n.dir.ClusterName(), Group: r.Group.ID(), Topic: r.Topic, Partition: r.Number, Checkpoint: true,
		})
		if err != nil || c.StateAt <= r.Group.Status().Applied {
			continue
		}
		if _, state, err := replica.UnpackMembers(c.State); err == nil {
			if obsolete, err := partition.ObsoleteIn(state); err == nil {
				n.sweeper.Adopt(r, obsolete)
			}
		}
	}
}

// eraseFile holds the state of reclaim.Eraser.
const eraseFile = "erase.json"

// startEraser starts the goroutine that erases deleted records.
func (n *Node) startEraser() {
	life := n.life
	disk := n.cfg.FS
	dir := n.dir.Path
	replicas := n.replicas
	repairer := n.repairer
	saved, err := datadir.ReadFile(disk, path.Join(dir, eraseFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		saved = []byte{} // counts as damaged
	}
	eraser := reclaim.NewEraser(reclaim.EraserConfig{
		Offloader: n.offloader, Sweeper: n.sweeper, Within: n.cfg.Limits.EraseWithin, Scheduler: n.disk,
		Removals: func() int64 { return replicas.Removals() + repairer.Stats().Rebuilds },
		Saved:    saved, Save: func(b []byte) error { return datadir.WriteFile(disk, dir, eraseFile, b) },
		Restarted: n.restarted, Logger: n.logger,
	})
	n.eraser = eraser
	n.onClose(lifecycle.Every(min(cleanInterval, n.cfg.Limits.RetentionEvery), func(ctx context.Context) {
		if life.Serving() {
			eraser.Round(ctx)
		}
	}).Close)
}

// adoptTimeout bounds the time for adopting the log starts of one node.
const adoptTimeout = 5 * time.Second

// adoptLogStarts advances the log starts of the local replicas to those of their leader, if the given node leads them.
// A follower with a full disk falls behind, so it never receives the commands that would let it free its disk. Errors
// are ignored, because the next round of retention tries again.
func (n *Node) adoptLogStarts(ctx context.Context, peer ids.NodeID) {
	ctx, cancel := context.WithTimeout(ctx, adoptTimeout)
	defer cancel()
	sizes, _ := n.peers.Client.Sizes(ctx, peer)
	for _, t := range sizes.Topics {
		for p, start := range t.Starts {
			r := n.replicas.Directory.ByID(t.Topic, ids.Partition(p))
			if r == nil || start <= r.Offsets().LogStart {
				continue
			}
			_ = r.Group.Call(ctx, func() {
				if leader, _ := r.Leader(); leader == peer {
					r.AdoptStart(start)
				}
			})
		}
	}
}

// newOffloader creates the components that move old data out of the WAL. The replay of the replicas already needs them.
func (n *Node) newOffloader() {
	n.storage.Shared.SettleTime = settleTime
	node := reclaimNode{n.life, n.dir, n.meta, n.cfg.WAL.SegmentBytes}
	lowOnSpace := n.lowOnSpace()
	n.sweeper = &reclaim.Sweeper{Replicas: n.replicas, Logger: n.logger, WAL: n.log, LowOnSpace: lowOnSpace,
		Room: node.room, Reserve: n.reserve, ObsoleteBytesMin: n.cfg.WAL.SegmentBytes / 4}
	shares := n.cfg.WAL.SharedBatchBytes < n.cfg.WAL.SegmentBytes
	n.offloader = reclaim.NewOffloader(reclaim.Config{
		WAL: n.log, SegmentBytes: n.cfg.WAL.SegmentBytes, BudgetBytes: n.cfg.WAL.BudgetBytes, Replicas: n.replicas,
		CompactMetadata: n.meta.Compact, Reserve: n.reserve, ImageBytesMax: n.memory.SegmentCopy, Index: n.indexBudget,

		Shared:     n.storage.Shared,
		MayShare:   func() bool { return shares && node.meta.Image().Level() >= metadata.LevelShared },
		LowOnSpace: lowOnSpace, Sweeper: n.sweeper, Scheduler: n.disk,
		Workers: n.descriptors.Writers, StagedMax: n.descriptors.Staged,
	})
	n.storage.Shared.Sorting = &store.Sorting{
		Allowed:    func() bool { return node.meta.Image().Level() >= metadata.LevelSorted },
		LowOnSpace: lowOnSpace, After: n.cfg.WAL.SortAfter, RunBytes: n.cfg.WAL.SharedBatchBytes,
		BufferBytes: func() int64 { return n.memory.SortBytes(n.lastStateBytes.Load()) },
	}
	n.storage.Shared.Bounds = &store.SharedBounds{
		MergeBytes:   n.cfg.WAL.SegmentBytes / mergeDivisor,
		MayMerge:     func() bool { return node.meta.Image().Level() >= metadata.LevelMerged && !lowOnSpace() },
		DeadBytesMax: n.offloader.DeadBytesMax,
	}
}

// startOffloader starts the goroutine that keeps the WAL within its budgets.
func (n *Node) startOffloader() {
	node := reclaimNode{n.life, n.dir, n.meta, n.cfg.WAL.SegmentBytes}
	n.offloadLoop = reclaim.StartLoop(n.offloader, reclaim.LoopConfig{
		Node: node, Every: n.cfg.WAL.MoveEvery, Wake: n.wake.offloader, Logger: n.logger,
	})
	n.onClose(n.offloadLoop.Close)
}

// lowOnSpace returns a function that reports whether the WAL's disk is nearly full.
func (n *Node) lowOnSpace() func() bool {
	node, bytes := reclaimNode{dir: n.dir}, n.cfg.reserves().LowSpaceBytes()
	return func() bool { return !node.hasRoom(datadir.WALDir, bytes) }
}

// startSorter starts the goroutine that sorts shared segments by partition.
func (n *Node) startSorter() {
	shared, logger := n.storage.Shared, n.logger
	n.onClose(lifecycle.Every(min(sortInterval, n.cfg.WAL.SortAfter), func(ctx context.Context) {
		for more := true; more; {
			var err error
			if more, err = shared.Sort(ctx); err != nil && !hosting.IsDiskFull(err) {
				logger.Warn("could not sort a shared segment; its records stay where they are", "err", err)
			}
		}
	}).Close)
}

// reclaimNode implements reclaim.Node.
type reclaimNode struct {
	*lifecycle.State
	dir          *datadir.Dir
	meta         *metastore.Store
	segmentBytes int64
}

// room returns the free disk space that is left after one more WAL segment.
func (r reclaimNode) room() int64 {
	if free := r.dir.Free(); free >= 0 {
		return free - r.segmentBytes
	}
	return math.MaxInt64
}

// HasRoom implements reclaim.Node.
func (r reclaimNode) HasRoom() bool { return r.hasRoom(".", r.segmentBytes) }

// hasRoom reports whether the disk that holds dir has the given free space. dir is relative to the node's home
// directory.
func (r reclaimNode) hasRoom(dir string, bytes int64) bool {
	free, err := r.dir.FS.Free(path.Join(r.dir.Home(), dir))
	return err == nil && free >= bytes
}
