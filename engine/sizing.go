package engine

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
	"path"
	"runtime/debug"

	"dyno/engine/internal/backend"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/descriptors"
	"dyno/engine/internal/memory"
	"dyno/engine/kafka"
	"dyno/engine/multiraft"
	"dyno/internal/problem"
	"dyno/wal/vfs"
)

// This file derives a node's budgets from its memory limit, its limit on open files and the size of its disk. Each
// budget has a fixed maximum, which applies on a large machine. doc.go lists the results.

// heapPercent is the share of a cgroup's memory limit that the Go runtime may use. The cgroup is also charged for the
// program's code, for socket buffers and for dirty pages.
const heapPercent = 85

// MemoryLimit returns the bytes of memory that the Go runtime of this process should use at most: GOMEMLIMIT or 85 % of
// the limit of the process's cgroup, whichever is lower. It returns math.MaxInt64 if there is no limit. A program that
// runs a node should pass the result to debug.SetMemoryLimit before it calls Open.
func MemoryLimit() int64 { return memoryLimit(debug.SetMemoryLimit(-1), cgroupLimit) }

func memoryLimit(runtimeLimit int64, cgroupLimit func() (uint64, error)) int64 {
	bytes, err := cgroupLimit()
	if err != nil { // the process is in no cgroup, or its cgroup has no limit
		return runtimeLimit
	}
	return min(runtimeLimit, int64(min(bytes, math.MaxInt64)/100*heapPercent))
}

// divideMemory returns the node's memory budgets. The segment size must be final; see fitDisk.
func (c *Config) divideMemory() memory.Budgets {
	return memory.Divide(memory.Node{
		Limit: c.Limits.MemoryBytes, WorkersMax: multiraft.DefaultWorkers(), SegmentBytes: c.WAL.SegmentBytes,
		HasPeers: len(c.Peers) > 0, TailBytes: c.WAL.TailBytes, RequestBytes: int64(c.Limits.RequestBytesMax),
	})
}

// kafkaLimits returns a configuration of the Kafka server that has only its limits.
func (n *Node) kafkaLimits() kafka.Config {
	b := &n.memory
	return kafka.Config{
		BrokerBytesMax: b.Requests, InflightBytesMax: b.ConnectionRequests, Acks0BytesMax: b.Acks0Requests,
		FetchBrokerBytesMax: b.Fetches, FetchBytesMax: int(b.Fetch), FrameBytesMax: int(b.Request),
		DecodersMax: b.Decoders, ConnectionsMax: n.descriptors.Connections, SlabBytes: b.Slab, UnsentBytesMax: b.Unsent,
	}
}

func (n *Node) coordinatorMemory() backend.CoordinatorMemory {
	b := &n.memory
	return backend.CoordinatorMemory{
		Offsets: b.Offsets, Members: b.Members, TransactionalIDs: b.TransactionalIDs, Transactions: b.Transactions,
	}
}

// sendBytes returns the sum of a worker's send windows. The windows toward a node fit into its mailboxes. They also fit
// into the queue of its connection, unless that would slow down a single partition.
func (n *Node) sendBytes() int64 {
	b, scale := &n.memory, int64(n.cfg.Timeouts.scale())
	return min(b.Mailbox*scale/(scale+1), max(b.PeerQueue/int64(b.Workers), 2*scale*inflightBytes))
}

const (
	segmentBytesDefault = 64 << 20
	budgetBytesDefault  = 4 << 30
	// A small disk is divided into budgetsPerDisk WAL budgets, into at least segmentsPerDisk segments of at least
	// segmentBytesMin, and into filesPerDisk partition files of at least fileBytesMin.
	budgetsPerDisk  = 8
	segmentsPerDisk = 64
	filesPerDisk    = 128
	segmentBytesMin = 4 << 20
	fileBytesMin    = 1 << 20
)

// fitDisk lowers the default segment size and WAL budget if the WAL's disk is small. The argument given holds the
// values that the operator has set, which fitDisk does not change.
func (c *Config) fitDisk(given WALConfig, dir *datadir.Dir) {
	walDir := path.Join(dir.Home(), datadir.WALDir)
	disk := diskBytes(c.FS, walDir)
	if given.SegmentBytes == 0 {
		fitting := int64(1) << (bits.Len64(uint64(max(disk/segmentsPerDisk, segmentBytesMin))) - 1)
		// Segments never shrink by default, because their size limits the batches that the node accepts.
		for fitting < segmentBytesDefault && fitting < storedSegmentBytes(c.FS, walDir) {
			fitting *= 2
		}
		c.WAL.SegmentBytes = min(c.WAL.SegmentBytes, fitting)
	}
	segment := c.WAL.SegmentBytes
	fitting := min(budgetBytesDefault, max(2*segment, disk/budgetsPerDisk))
	if given.BudgetBytes == 0 {
		c.WAL.BudgetBytes = fitting
	} else if given.BudgetBytes > max(fitting, disk/2) {
		c.Log.Warn("wal.budget_bytes is too large for the disk: the WAL can fill the disk although its records have "+
			"expired; lower the value, or remove the key to get the default",
			"node", dir.Node, "budget_bytes", given.BudgetBytes, "disk_bytes", disk, "default", fitting)
		problem.Raise(c.Log, problem.SettingUnsafe, "wal.budget_bytes", fmt.Errorf(
			"a WAL of %d bytes can fill the disk of %d bytes; the default is %d", given.BudgetBytes, disk, fitting))
	}
	c.WAL.SpareSegments = min(c.WAL.SpareSegments, c.WAL.sparesMax())
}

// fitDescriptors divides the limit on open files. It lowers the default of the WAL's budget if the WAL could not keep
// its segments open. It must follow fitDisk, and takes the same argument given.
func (c *Config) fitDescriptors(given WALConfig) descriptors.Shares {
	wanted := descriptors.Node{
		Limit: c.openFilesMax, Peers: max(len(c.Peers)-1, 0), Connections: c.Limits.ConnectionsMax,
		WALSegments: int(max(1, c.WAL.BudgetBytes/c.WAL.SegmentBytes)),
	}
	s := descriptors.Divide(wanted)
	if s.WALSegments < wanted.WALSegments {
		fitting := int64(s.WALSegments) * c.WAL.SegmentBytes
		c.WAL.BudgetBytes = cmp.Or(given.BudgetBytes, fitting)
		c.Log.Warn("the limit of open files is too low for the WAL: raise it",
			"open_files_max", wanted.Limit, "budget_bytes", c.WAL.BudgetBytes, "fitting_bytes", fitting)
	}
	if s.Connections < wanted.Connections {
		c.Log.Warn("accepting fewer connections than configured: raise the limit of open files",
			"open_files_max", wanted.Limit, "connections", s.Connections, "configured", wanted.Connections)
	}
	return s
}

// workers returns the number of Raft workers. The reserved segment of a small disk allows fewer workers.
func (n *Node) workers() int {
	workers := n.memory.Workers
	if n.storage.FileBytesMax > 0 {
		return min(workers, n.cfg.reserves().Workers())
	}
	return workers
}

// fileBytesMax returns the limit on the size of a partition's files in dir, or 0 if the disk is large enough for any
// segment.bytes. A whole file expires without any I/O, and below level 13 nothing less expires.
func fileBytesMax(fs vfs.FS, dir string) int64 {
	disk := diskBytes(fs, dir)
	if disk >= budgetsPerDisk*budgetBytesDefault {
		return 0
	}
	return max(fileBytesMin, disk/filesPerDisk)
}

// diskBytes returns the capacity of the file system that holds dir, or math.MaxInt64 if the capacity is unknown.
func diskBytes(fs vfs.FS, dir string) int64 {
	if sizer, ok := fs.(vfs.Sizer); ok {
		if size, err := sizer.Size(dir); err == nil && size > 0 {
			return size
		}
	}
	return math.MaxInt64
}

// storedSegmentBytes returns the usual size of the segments of the WAL in dir, or 0 if there are none. That is the
// smallest size, because the WAL enlarges single segments. It ignores errors, which opening the WAL reports.
func storedSegmentBytes(fs vfs.FS, dir string) (smallest int64) {
	names, _ := fs.List(dir)
	for _, name := range names {
		if path.Ext(name) != ".wal" {
			continue
		}
		if size, _ := fs.Stat(path.Join(dir, name)); size >= segmentBytesMin && (smallest == 0 || size < smallest) {
			smallest = size
		}
	}
	return smallest
}

// logSizing logs the budgets that the machine has lowered, so that an operator need not compute them.
func (n *Node) logSizing() {
	c := &n.cfg
	if c.Limits.MemoryBytes < math.MaxInt64 {
		n.logger.Info("sized for the memory limit", "limit_bytes", c.Limits.MemoryBytes,
			"tail_bytes", n.memory.TailMax, "request_bytes_max", c.Limits.RequestBytesMax,
			"connections_max", c.Limits.ConnectionsMax, "replicas_max", n.replicasMax.Load(),
			"buffer_percent", n.memory.BufferPercent)
	}
	if n.memory.Excess > 0 {
		n.logger.Warn("the budgets exceed the memory limit: lower wal.tail_bytes or limits.request_bytes_max",
			"limit_bytes", c.Limits.MemoryBytes, "excess_bytes", n.memory.Excess)
	}
	if n.storage.FileBytesMax > 0 {
		n.logger.Info("sized for a small disk", "budget_bytes", c.WAL.BudgetBytes, "segment_bytes", c.WAL.SegmentBytes,
			"partition_file_bytes_max", n.storage.FileBytesMax)
	}
}

// checkBatchSizes warns if a topic allows batches that do not fit into this node's WAL segments. That happens if a node
// with a small disk joins nodes that have larger segments. The node refuses such a batch while it leads.
func (n *Node) checkBatchSizes() {
	view := n.meta.Configs()
	view.BatchBytesMax = entryBytesMax
	for _, t := range view.Image.Topics() {
		if bytes := int64(view.TopicSettings(t).MaxMessageBytes); n.peers != nil && bytes > n.log.RecordBytesMax() {
			n.logger.Warn("a topic allows batches that do not fit into this node's WAL segments: set "+
				"wal.segment_bytes to the same value on all nodes",
				"topic", t.Name, "max.message.bytes", bytes, "segment_bytes", n.cfg.WAL.SegmentBytes)
			return
		}
	}
}
