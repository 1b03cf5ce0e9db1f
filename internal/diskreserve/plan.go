package diskreserve

const (
	// CompactionSegments is the number of segments that the WAL holds back on a node with compacted partitions.
	CompactionSegments = 2
	// essentialDrains is the size of the essential space, in units of Plan.DrainBytes.
	essentialDrains = 4
	// segmentBytesPerWorker is how much of the reserved segment each Raft worker needs.
	segmentBytesPerWorker = 4 << 20
)

// Plan derives the reserves from the size of a WAL segment. In its methods, room is the number of bytes that fit into
// the WAL's existing segments, and held is the size of the held-back segments.
type Plan struct{ SegmentBytes int64 }

// QueueBytes returns how much the Raft workers may have queued for the WAL before they stop accepting entries.
func (p Plan) QueueBytes() int64 { return min(64<<20, p.SegmentBytes/2) }

// DrainBytes returns how much all workers may append in one pass over their mailboxes, for proposals and again for
// entries from peers. It is also the sum of the workers' allowances.
func (p Plan) DrainBytes() int64 { return p.SegmentBytes / 8 }

// InFlightBytes returns how much the workers may have accepted when they notice that the disk is full.
func (p Plan) InFlightBytes() int64 { return p.QueueBytes() + 2*p.DrainBytes() }

// MessageBytes returns the size of a Raft message that fits into the reserved segment beside InFlightBytes.
func (p Plan) MessageBytes() int64 { return p.SegmentBytes / 4 }

// Workers returns the largest number of Raft workers. Each worker may exceed its share of DrainBytes by one batch.
func (p Plan) Workers() int { return int(max(1, p.SegmentBytes/segmentBytesPerWorker)) }

// FileBytes returns the size of the reserve file.
func (p Plan) FileBytes() int64 { return p.SegmentBytes / 4 }

// MarginBytes returns the space that must stay free on a copy-on-write file system, so that the WAL can overwrite its
// spare segments, the held-back segments, the ready segment and the current segment.
func (p Plan) MarginBytes(spares int, held int64) int64 { return int64(spares+2)*p.SegmentBytes + held }

// LowSpaceBytes returns the free space below which a node frees deleted batches without delay, and copies batches out
// of the WAL instead of sharing its segments.
func (p Plan) LowSpaceBytes() int64 { return 16 * p.SegmentBytes }

// SpareBytes returns the part of the room that is not needed to free the disk. The result may be negative.
func (p Plan) SpareBytes(room int64) int64 { return room - p.SegmentBytes*3/4 }

// CompactionBytes returns how much compaction may append on a full disk. The result may be negative. If no segments are
// held back, compaction shares the essential space.
func (p Plan) CompactionBytes(room, held int64) int64 {
	return p.SpareBytes(room) - min(held, essentialDrains*p.DrainBytes())
}

// RewriteBytes returns the most live bytes that the offloader may always rewrite in order to release their segment.
func (p Plan) RewriteBytes() int64 { return p.SegmentBytes / 2 }

// MayRewriteBlocker reports whether the offloader may rewrite more live bytes than RewriteBytes, in order to reach an
// emptier segment.
func (p Plan) MayRewriteBlocker(live, room int64) bool { return live+p.RewriteBytes() <= room }

// MayShare reports whether the offloader may share a segment if it must rewrite the given bytes for that. The WAL does
// not get a shared segment back, so the rewrite must leave the reserved segment and the essential space.
func (p Plan) MayShare(rewritten, room int64) bool {
	return rewritten <= max(0, room-p.SegmentBytes-essentialDrains*p.DrainBytes())
}

// OversizeBytes returns the free disk space that an entry needs if it exceeds a segment, so that no reserve covers it.
// Each worker may append one such entry, and one more may be in the WAL's queue.
func OversizeBytes(entryBytes, workers int) int64 { return int64(workers+1) * int64(entryBytes) }
