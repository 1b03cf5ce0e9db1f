package engine

import (
	"math"
	"path"

	"dyno/engine/internal/datadir"
	"dyno/engine/internal/memory"
	"dyno/engine/internal/metastore"
	"dyno/engine/internal/usage"
	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/engine/store"
	"dyno/wal"
)

// This file collects the counters of all owners of the node's heap and disk. TestOwnersAddUp compares the sums with the
// real heap and the real files, and fails if a cost below is out of date.

// nodeBytes is the heap of a node without topics and clients, and peerBytes is the heap for each other node.
const nodeBytes, peerBytes = 600 << 10, 120 << 10

// requestIDBytes is the heap with which the metadata recognizes the retry of one recent request.
const requestIDBytes = 53

// usage returns who owns the node's heap and disk. The node must have started.
func (n *Node) usage() *usage.Report {
	log, files := n.log.Usage(), n.measureStore(n.dir.Blocks())
	r := &usage.Report{Heap: n.heapOwners(log, files), Disk: n.diskOwners(log, files)}
	if limit := n.cfg.Limits.MemoryBytes; limit < math.MaxInt64 {
		r.MemoryLimitBytes = limit
	}
	return r
}

func (n *Node) heapOwners(log wal.Usage, files storeUsage) (l usage.Ledger) {
	b := &n.memory
	front := n.front.Snapshot()
	indexes := n.storage.Indexes.Stats()
	requests := min(int64(n.meta.Applied()), metadata.RememberedMax)
	l.Add("node", nodeBytes+peerBytes*int64(len(n.meta.OtherNodes())), 0)
	l.Add("replicas", int64(n.replicas.Len())*memory.ReplicaBytes, n.replicasMax.Load()*memory.ReplicaBytes)
	l.Add("metadata", n.meta.Image().Bytes()*memory.MetadataFactor+requests*requestIDBytes,
		b.Metadata*memory.MetadataFactor)
	l.Add("producers", n.replicas.ProducerStats().Bytes(), b.Producers)
	for _, state := range n.groups.Budgets() {
		l.Add(state.Name, state.Used(), state.Bytes)
	}
	l.Add("wal_index", n.walIndexBytes(), n.walIndexBudget())
	l.Add("file_lists", files.HeapBytes+log.ReadHistoryBytes, 0)
	l.Add("index_cache", indexes.Bytes, indexes.BudgetBytes)
	l.Add("entry_cache", n.raft.CachedBytes(), b.TailMax)
	l.Add("connections", front.ConnectionBytes, 0)
	l.Add("requests", front.BytesInFlight, b.Requests)
	l.Add("fetches", front.FetchBytesInFlight+front.FetchSessionBytes, b.Fetches+b.Fetches/8)
	l.Add("peer_queues", n.peerQueueBytes(), b.PeerQueues)
	l.Add("peer_reads", n.peerReadBytes(), 0)
	l.Add("wal_writes", log.FrameBytes, 0)
	l.Add("segment_copy", log.ImageBytes, 0)
	l.Add("segment_sorts", log.PackingBytes, 0)
	l.Add("compaction_keys", n.cleaner.KeyBytes(), b.Keys)
	pieces, piecesMax := partition.PieceCacheBytes()
	l.Add("compaction_cache", pieces, piecesMax)
	return l
}

// storeUsage is the sum over the files of all replicas. Its heap includes the lists of the shared segments and of
// the compacted pieces.
type storeUsage struct {
	store.Usage
	overheadBytes int64 // the directories, and the unused parts of blocks
}

func (n *Node) measureStore(blocks datadir.Blocks) (sum storeUsage) {
	sum.HeapBytes = n.storage.Shared.HeapBytes()
	for _, r := range n.replicas.All() {
		u := r.Files.Usage()
		sum.HeapBytes += u.HeapBytes + r.GenerationBytes()
		sum.IndexBytes += u.IndexBytes
		dataBytes := u.DataBytes + u.RimBytes
		sum.DataBytes += dataBytes
		if pairs := u.Files / 2; pairs > 0 { // each data file has an index file
			sum.overheadBytes += blocks.DirBytes + blocks.Padding(pairs, u.IndexBytes) +
				blocks.Padding(pairs, dataBytes)
		}
	}
	return sum
}

// walIndexBytes returns the heap of the indexes that locate the entries and the batches in the WAL.
func (n *Node) walIndexBytes() int64 {
	bytes := n.log.IndexBytes()
	for _, r := range n.replicas.All() {
		bytes += r.HotIndexBytes()
	}
	return bytes
}

func (n *Node) peerQueueBytes() (bytes int64) {
	if n.peers == nil {
		return 0
	}
	for _, peer := range n.peers.Stats().Peers {
		for _, lane := range peer.Lanes {
			bytes += lane.QueueBytes
		}
	}
	return bytes
}

// peerReadBytes returns the read buffers of the TCP transport. gRPC keeps its buffers in pools.
func (n *Node) peerReadBytes() int64 {
	if n.peers == nil {
		return 0
	}
	if t, ok := n.peers.Transport.(interface{ ReadBufferBytes() int64 }); ok {
		return t.ReadBufferBytes()
	}
	return 0
}

func (n *Node) diskOwners(log wal.Usage, files storeUsage) (l usage.Ledger) {
	snapshot, _ := n.cfg.FS.Stat(path.Join(n.dir.Home(), datadir.MetadataDir, metastore.SnapshotFile)) // may be missing
	l.Add("wal", n.log.Size()+log.CatalogBytes, n.cfg.WAL.BudgetBytes)
	l.Add("wal_spares", log.SpareBytes, 0)
	l.Add("shared_segments", n.storage.Shared.Stats().SpaceBytes, 0)
	l.Add("partition_data", files.DataBytes, 0)
	l.Add("partition_indexes", files.IndexBytes, 0)
	l.Add("partition_overhead", files.overheadBytes, 0)
	l.Add("metadata", snapshot, 0)
	l.Add("reserve", n.reserve.Held(), n.reserve.Bytes)
	l.Add("abandoned_wals", n.dir.OldBytes(), 0)
	return l
}
