// Package memory divides a node's memory limit into budgets whose sum is at most the limit.
//
// The division happens once, when the node starts. The state that clients create gets fixed shares, because a node
// refuses clients at these budgets. The buffers, at whose budgets clients only wait, divide the rest. No budget depends
// on the number of peers: the queues to all peers share one QueuePool, however many nodes join later. Most nodes
// have little state, so the cache of the newest entries, the WAL's indexes and sorting borrow from the state's shares.
//
// An empty buffer accepts one item of any size, so the budgets do not limit the size of a record. engine/doc.go lists
// the budgets, and the memory that has no budget.
package memory

import (
	"cmp"
	"math"
)

const (
	// LimitMin is the lowest limit from which budgets are derived. A node cannot keep to a lower limit.
	LimitMin = 64 << 20
	// bufferPercentMin keeps a node usable if the sizes that its operator has set leave too little memory.
	bufferPercentMin = 20
	// queueSlack is the room in the queue to a peer beside the send windows. The queue also counts the write in
	// progress, a part of which the peer may have acknowledged, and one message may exceed each window.
	queueSlack = 2 << 20
	// sortsMax is how many segments are sorted at a time: one in idle time, and one to free space.
	sortsMax = 2
	// walIndexMax limits the entries in the WAL on any machine, because a start replays each of them.
	walIndexMax = 96 << 20
	unbounded   = math.MaxInt64
)

// Node describes a node whose memory is to be divided.
type Node struct {
	Limit        int64 // math.MaxInt64 if there is none
	WorkersMax   int   // the number of Raft workers that suits the processors
	SegmentBytes int64
	HasPeers     bool
	// The operator may set these sizes, which the other buffers then make room for. 0 selects the default.
	TailBytes, RequestBytes int64
}

// Budgets is the result of Divide. The sizes are in bytes.
type Budgets struct {
	// The state that clients create.
	Metadata, Producers                              int64
	Offsets, Members, TransactionalIDs, Transactions int64
	// Replicas is the most that the replicas may take from these budgets, or 0 without a limit; see State.
	Replicas int64

	// The buffers.
	BufferPercent int64 // the percentage of the limit from which the shares of the buffers are taken
	Tail          int64 // the cache of the newest entries
	Requests      int64 // all unanswered requests
	Fetches       int64 // all unsent Fetch responses
	Workers       int   // the number of Raft workers
	Mailbox       int64 // for each Raft worker
	ReadAhead     int64 // for each Raft worker
	PeerQueues    int64 // the QueuePool
	Frame         int64 // the largest WAL frame
	SegmentCopy   int64 // the offloader's copy of a segment
	Sort          int64 // for each of sortsMax sorts; see SortBytes
	Keys          int64 // the keys of log compaction
	WALIndex      int64 // the indexes of the entries in the WAL; see WALIndexBytes
	Indexes       int64 // the usual size of the cache for the indexes on the disk; see IndexCacheBytes

	// Limits within the budgets above.
	Request, ConnectionRequests, Acks0Requests, Fetch, PeerQueue int64
	// Proposals limits the batches that wait for one Raft worker, which are a part of Requests. A worker refuses
	// further batches, so this limit does not shrink with the buffers.
	Proposals int64
	// TailMax is the size of the cache while it borrows memory that the state does not use; see TailPercent. A follower
	// whose next entry leaves the cache is fed from the disk, and then stays behind until the load falls.
	TailMax int64

	// Limits on memory that has no budget; see kafka.Config and partition.Cleaning.
	Connections, Decoders, Slab, Unsent int
	Inflated                            int64

	// Excess is by how much the budgets exceed the limit. Only the operator's sizes can make it positive.
	Excess int64

	segmentBytes int64 // a sort needs no larger buffer
}

// Divide returns the budgets with the largest buffers that fit into the limit.
func Divide(n Node) Budgets {
	n.Limit = max(n.Limit, LimitMin)
	b := n.fixedBudgets()
	for percent := int64(100); ; percent-- {
		n.sizeBuffers(&b, percent)
		if left := n.Limit - n.sum(&b); left >= 0 || percent == bufferPercentMin {
			if n.HasPeers { // a large node has memory left for the full queues of more than two peers
				b.PeerQueues = min(b.PeerQueues+max(left, 0), poolFor(n.Limit/16))
			}
			b.Excess = max(-left, 0)
			return b
		}
	}
}

// fixedBudgets returns the budgets that do not depend on the memory that is left.
func (n Node) fixedBudgets() Budgets {
	share := n.shares(100)
	b := Budgets{
		Metadata: share(16, 96<<20), Producers: 1 << 30, Offsets: share(12, 4<<30), Members: share(24, 2<<30),
		TransactionalIDs: share(32, 2<<30), Transactions: share(128, 512<<20),
		Workers: int(share(256<<20, int64(n.WorkersMax))), Frame: max(4<<20, share(64, 12<<20)),
		Request: cmp.Or(n.RequestBytes, share(8, 100<<20)), ConnectionRequests: share(32, 64<<20),
		Fetch: share(64, 55<<20), TailMax: cmp.Or(n.TailBytes, share(8, 128<<20)),
		Connections: int(share(256<<10, 10_000)), Decoders: int(share(512<<20, math.MaxInt32)),
		Slab: int(max(16<<10, share(8<<10, 256<<10))), Inflated: share(16, unbounded),
		Indexes: share(80, 64<<20), segmentBytes: n.SegmentBytes,
	}
	b.Proposals = share(8*int64(b.Workers), 64<<20)
	if n.Limit < unbounded {
		b.Replicas = min(share(5, unbounded), replicasBytesMax)
		b.Producers, b.Unsent = share(8, unbounded), int(max(64<<10, share(4<<10, math.MaxInt32)))
	}
	return b
}

// sizeBuffers gives each buffer its share of a percentage of the limit.
func (n Node) sizeBuffers(b *Budgets, percent int64) {
	share, workers := n.shares(percent), int64(b.Workers)
	b.BufferPercent = percent
	b.Tail = cmp.Or(n.TailBytes, share(8, 128<<20))
	b.Keys = share(16, unbounded)
	// The largest request must get its turn beside a connection that has all its requests in flight.
	b.Requests = max(share(8, 1<<30), min(1<<30, b.Request+max(b.ConnectionRequests, b.Request/2*percent/100)))
	b.Acks0Requests, b.Sort = share(32, 16<<20), max(1<<20, share(64, 8<<20))
	b.WALIndex = share(8, 16<<20)
	// The Fetch responses shrink last, because the node disconnects slow consumers when this budget is used up.
	b.Fetches = n.shares(min(2*percent, 100))(8, 1<<30)
	b.Mailbox, b.ReadAhead = share(8*workers, 64<<20), share(32*workers, 32<<20)
	b.PeerQueue = min(share(8, 64<<20), share(16, 64<<20)+queueSlack)
	if n.HasPeers {
		b.PeerQueues = poolFor(b.PeerQueue)
	}
	// Without room for a whole segment, the offloader reads each entry from the disk by itself. The smallest nodes
	// cannot spare a full sixth, because several budgets have a minimum.
	if b.SegmentCopy = (n.Limit - LimitMin/2) / 6; b.SegmentCopy < n.SegmentBytes {
		b.SegmentCopy = share(6, unbounded)
	}
}

// shares returns a function that divides a percentage of the limit, up to a maximum.
func (n Node) shares(percent int64) func(divisor, most int64) int64 {
	bytes := n.Limit - n.Limit/100*(100-percent)
	return func(divisor, most int64) int64 { return max(1, min(bytes/divisor, most)) }
}

// TailPercent returns the percentage of TailMax that the cache may use beside the given bytes of state. The cache
// borrows at most a quarter of the state's unused memory. It shrinks if the state exceeds its memory.
func (b *Budgets) TailPercent(stateBytes int64) int64 {
	own := max(b.Tail-max(stateBytes-b.stateMax(), 0), b.Tail/100*scaledPercentMin)
	return int64(float64(own+b.tailLoan(stateBytes)) / float64(b.TailMax) * 100)
}

func (b *Budgets) tailLoan(stateBytes int64) int64 {
	return min(max(b.stateMax()-stateBytes, 0)/4, b.TailMax-b.Tail)
}

// SortBytes returns the size of a sort's buffer beside the given bytes of state. A sort borrows at most a third of the
// state's unused memory. It reads its segment several times if the buffer is smaller than the segment.
func (b *Budgets) SortBytes(stateBytes int64) int64 {
	return b.Sort + max(b.stateMax()-stateBytes, 0)/(sortsMax+1)
}

// WALIndexBytes returns the memory for the indexes of the WAL's entries beside the given bytes of state. The indexes
// borrow the part of the state's unused memory that the cache and the sorts leave.
func (b *Budgets) WALIndexBytes(stateBytes int64) int64 {
	sortLoan := min(b.SortBytes(stateBytes), b.segmentBytes) - min(b.Sort, b.segmentBytes)
	left := b.stateMax() - stateBytes - b.tailLoan(stateBytes)*5/4 - sortsMax*sortLoan
	return min(b.WALIndex+max(left, 0), walIndexMax)
}

// stateMax returns the memory that the state of clients can take.
func (b *Budgets) stateMax() int64 {
	// Small topics, markers, and existing groups and transactions may exceed their budgets; see
	// partition.ProducerBudget and coordinator.Priority.
	return b.Metadata + b.Producers + b.Producers/8*3 + b.Producers/32 + (b.Offsets+b.Transactions)*5/4 +
		b.Members*3/2 + b.TransactionalIDs
}

// sum returns the memory that a node takes if all budgets are used up.
func (n Node) sum(b *Budgets) int64 {
	// The heads of evicted entries come on top of the cache, and the fetch sessions on top of the responses.
	return b.stateMax() + b.Tail*5/4 + b.Requests + b.Fetches*9/8 + int64(b.Workers)*(b.Mailbox+b.ReadAhead) +
		b.PeerQueues + min(b.Frame, n.SegmentBytes) + min(b.SegmentCopy, n.SegmentBytes) + b.Keys + b.WALIndex +
		sortsMax*min(b.Sort, n.SegmentBytes)
}
