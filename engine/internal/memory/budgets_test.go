package memory

import (
	"math"
	"testing"

	"pgregory.net/rapid"

	"dyno/engine/transport"
)

func drawNode(t *rapid.T) Node {
	return Node{
		Limit:      rapid.Int64Range(LimitMin, 2*LimitMin).Draw(t, "limit") << rapid.IntRange(0, 14).Draw(t, "shift"),
		WorkersMax: rapid.IntRange(1, 16).Draw(t, "workers"), HasPeers: true,
		SegmentBytes: 1 << rapid.IntRange(16, 30).Draw(t, "segment bits"),
	}
}

// stallPeers adds peers one by one, and fills their queues. It returns the bytes behind the queues' first messages.
func stallPeers(b *Budgets, peers int) (bytes int64) {
	var pool QueuePool
	LimitQueues(&pool, b.PeerQueues)
	for range peers * transport.Lanes {
		q := NewQueue(&pool, b.PeerQueue)
		q.Admit(1)
		bytes += fill(&q)
	}
	return bytes
}

// worstCase adds up the rows of the table in engine/doc.go, without the queues to the peers.
func worstCase(n Node, b *Budgets) int64 {
	return b.Metadata + b.Producers/32*45 + b.Offsets/4*5 + b.Members/2*3 + b.TransactionalIDs + b.Transactions/4*5 +
		b.Tail + b.Tail/4 + b.Requests + b.Fetches + b.Fetches/8 + int64(b.Workers)*(b.Mailbox+b.ReadAhead) +
		min(b.Frame, n.SegmentBytes) + min(b.SegmentCopy, n.SegmentBytes) + b.Keys + 2*min(b.Sort, n.SegmentBytes) +
		b.WALIndex
}

func TestBudgetsFitTheLimit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n, peers := drawNode(t), rapid.IntRange(0, 200).Draw(t, "peers")
		n.HasPeers = peers > 0
		b := Divide(n)
		if sum := worstCase(n, &b) + stallPeers(&b, peers); sum > n.Limit || b.Excess != 0 {
			t.Fatalf("the budgets take %d %% of the limit: %+v", 100*sum/n.Limit, b)
		}
		if b.Request != min(n.Limit/8, 100<<20) || b.Requests < b.Request+b.ConnectionRequests ||
			b.Proposals < min(b.Request/int64(b.Workers), 64<<20) || b.Fetches < 2*b.Fetch {
			t.Fatalf("the largest request or response has no room: %+v", b)
		}
		if b.Producers != n.Limit/8 || b.Offsets != min(n.Limit/12, 4<<30) || b.Metadata != min(n.Limit/16, 96<<20) {
			t.Fatalf("the buffers have taken memory from the state: %+v", b)
		}
	})
}

// The memory is tightest where a whole segment just fits, and random limits rarely hit these points.
func TestEverySmallLimitFits(t *testing.T) {
	for limit := int64(LimitMin); limit <= 512<<20; limit += 1 << 20 {
		for segment := int64(1 << 20); segment <= limit/5; segment += 1 << 20 {
			if b := Divide(Node{Limit: limit, WorkersMax: 4, SegmentBytes: segment, HasPeers: true}); b.Excess > 0 {
				t.Fatalf("with a limit of %d and segments of %d bytes: %+v", limit, segment, b)
			}
		}
	}
}

func TestLoansTakeOnlyUnusedMemory(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := drawNode(t)
		b := Divide(n)
		if b.TailMax != min(n.Limit/8, 128<<20) || b.TailPercent(0) != 100 {
			t.Fatalf("a node without state has %d %% of its cache: %+v", b.TailPercent(0), b)
		}
		unused := rapid.Int64Range(0, b.stateMax()).Draw(t, "unused")
		own := b.Tail
		b.WALIndex = b.WALIndexBytes(b.stateMax() - unused)
		b.Sort = b.SortBytes(b.stateMax() - unused)
		b.Tail = b.TailMax / 100 * b.TailPercent(b.stateMax()-unused)
		if worstCase(n, &b)+b.PeerQueues-unused > n.Limit || b.Tail < own-b.TailMax/50 {
			t.Fatalf("the cache has %d bytes, of which %d are its own: %+v", b.Tail, own, b)
		}
	})
}

func TestBuffersMakeRoomForExplicitSizes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := drawNode(t)
		n.TailBytes = n.Limit / rapid.Int64Range(1, 64).Draw(t, "tail divisor")
		n.RequestBytes = 1 << rapid.IntRange(10, 30).Draw(t, "request bits")
		b := Divide(n)
		if b.Tail != n.TailBytes || b.TailMax != b.Tail || b.Request != n.RequestBytes || b.Requests < b.Request {
			t.Fatalf("an explicit size does not apply: %+v", b)
		}
		if worstCase(n, &b)+b.PeerQueues > n.Limit+b.Excess || b.Excess > 0 && b.BufferPercent != bufferPercentMin {
			t.Fatalf("an excess is not reported, or is avoidable: %+v", b)
		}
	})
}

func TestLargeNodesHaveFullBuffers(t *testing.T) {
	for workers := 1; workers <= 16; workers++ {
		for _, limit := range []int64{3 << 30, 4 << 30, 6 << 30, 64 << 30, math.MaxInt64 - 1} {
			b := Divide(Node{Limit: limit, WorkersMax: workers, SegmentBytes: 64 << 20, HasPeers: true})
			if b.BufferPercent != 100 && (limit >= 4<<30 || workers <= 4) {
				t.Errorf("with a limit of %d: %+v", limit, b)
			}
		}
	}
	got := Divide(Node{Limit: math.MaxInt64, WorkersMax: 16, SegmentBytes: 64 << 20, HasPeers: true})
	want := Budgets{
		Metadata: 96 << 20, Producers: 1 << 30, Offsets: 4 << 30, Members: 2 << 30, TransactionalIDs: 2 << 30,
		Transactions: 512 << 20, BufferPercent: 100, Tail: 128 << 20, Requests: 1 << 30, Fetches: 1 << 30, Workers: 16,
		Mailbox: 64 << 20, ReadAhead: 32 << 20, Frame: 12 << 20, Request: 100 << 20, ConnectionRequests: 64 << 20,
		Acks0Requests: 16 << 20, Fetch: 55 << 20, PeerQueue: 64 << 20, TailMax: 128 << 20, Connections: 10_000,
		Decoders: math.MaxInt32, Slab: 256 << 10, Proposals: 64 << 20, Sort: 8 << 20, WALIndex: 16 << 20,
		Indexes: 64 << 20, segmentBytes: 64 << 20,
		PeerQueues: got.PeerQueues, SegmentCopy: got.SegmentCopy, Keys: got.Keys, Inflated: got.Inflated,
	}
	if got != want || min(got.PeerQueues, got.SegmentCopy, got.Keys, got.Inflated) < 1<<40 {
		t.Errorf("without a limit: %+v", got)
	}
}
