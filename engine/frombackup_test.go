package engine

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"sync"
	"sync/atomic"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/internal/adminhttp"
	"dyno/engine/metadata"
	"dyno/engine/partition"
)

// heldBackup is a backup in memory, of one partition.
type heldBackup struct {
	asked   atomic.Bool // Read was called
	topic   ids.TopicID
	batches [][]byte
	from    ids.Offset // what it says of its begin

	mu     sync.Mutex
	read   func(ctx context.Context, at ids.Offset) error
	served ids.Offset // end of what it gave
	begun  bool       // it gave what the partition begins with
}

func (b *heldBackup) Range(topic ids.TopicID, _ ids.Partition) (from, to ids.Offset) {
	if topic != b.topic {
		return 0, 0
	}
	_, to = partition.BatchRange(b.batches[len(b.batches)-1])
	return b.from, to
}

func (b *heldBackup) Read(ctx context.Context, _ ids.TopicID, _ ids.Partition, at ids.Offset) (out []byte, err error) {
	b.asked.Store(true)
	b.mu.Lock()
	read := b.read
	b.mu.Unlock()
	if read != nil {
		err = read(ctx, at)
	}
	for i := 0; i < len(b.batches) && len(out) < 16<<10 && err == nil; i++ {
		if _, end := partition.BatchRange(b.batches[i]); end > at {
			out = append(out, b.batches[i]...)
			b.mu.Lock()
			b.served, b.begun = max(b.served, end), b.begun || at == 0
			b.mu.Unlock()
		}
	}
	return out, err
}

func (b *heldBackup) mend() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.read = nil
}

func (b *heldBackup) end() (end ids.Offset, begun bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.served, b.begun
}

// backUp copies what a partition has.
func (c *testCluster) backUp(topic string) *heldBackup {
	c.t.Helper()
	h := c.hosted(c.leader(topic, 0), topic)
	b := &heldBackup{topic: h.Topic}
	o := h.Offsets()
	b.from = o.LogStart
	for at := o.LogStart; at < o.HighWatermark; {
		r, err := h.Read(partition.ReadArgs{Offset: at, MaxBytes: 1 << 20, One: true})
		if err != nil {
			c.t.Fatal(err)
		}
		for _, one := range r.Batches {
			b.batches = append(b.batches, append([]byte(nil), one...))
			_, at = partition.BatchRange(one)
		}
	}
	return b
}

// TestFromBackup: a new replica takes from a backup what that has, from the other nodes the rest, and is the same as
// they are, whatever becomes of the backup.
func TestFromBackup(t *testing.T) {
	t.Parallel()
	broken := errors.New("the store is gone")
	hang := func(ctx context.Context, _ ids.Offset) error { <-ctx.Done(); return ctx.Err() }
	for name, c := range map[string]struct {
		change func(*heldBackup)
		begun  func(*testCluster, *heldBackup) // once the copy has begun
		all    bool                            // all that the others' files have comes from the backup
	}{
		"whole": {all: true},
		"breaks": {change: func(b *heldBackup) {
			b.read = func(_ context.Context, at ids.Offset) error {
				if at > 0 && at < 300 {
					return broken
				}
				return nil
			}
		}},
		"begins later":    {change: func(b *heldBackup) { b.from = 50 }},
		"of another time": {change: func(b *heldBackup) { b.batches[20][15]++ }}, // its leader epoch
		"of a log that was restored": {change: func(b *heldBackup) { // and has other records at the same offsets since
			last := b.batches[len(b.batches)-1]
			last[len(last)-2] ^= 1
			binary.BigEndian.PutUint32(last[17:], crc32.Checksum(last[21:], crc32.MakeTable(crc32.Castagnoli)))
		}},
		"the node starts anew": {change: func(b *heldBackup) { b.read = hang }, all: true,
			begun: func(c *testCluster, b *heldBackup) { c.cut(4); b.mend(); c.start(4) }},
		"the replica goes again": {change: func(b *heldBackup) { b.read = hang }, begun: func(c *testCluster,
			b *heldBackup) {
			c.moveTo("t", 1, 2, 3)
			c.moved("t", 0, 1, 2, 3)
			b.mend()
		}, all: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testFromBackup(t, c.change, c.begun, c.all)
		})
	}
}

func testFromBackup(t *testing.T, change func(*heldBackup), begun func(*testCluster, *heldBackup), all bool) {
	c := newTestCluster(t, 3, byHand, smallLog)
	until(t, "the new cluster has its level", func() bool {
		return c.nodes[0].meta.Image().Level() == metadata.LevelNewest
	})
	c.topic("t", 1, 3)
	fill := func(to ids.Offset) {
		until(t, "the partition is filled", func() bool { // a leader that is replaced refuses batches
			lead := c.preferred("t")
			lack := to - c.hosted(lead, "t").Offsets().HighWatermark
			c.batches("t", lead, int(lack))
			return lack <= 0
		})
	}
	fill(400)
	b := c.backUp("t")
	fill(800)
	if change != nil {
		change(b)
	}
	if err := c.nodes[0].AddNode(c.ctx(), c.grow(1)); err != nil {
		t.Fatal(err)
	}
	c.cfg[3].Backup = b
	c.start(4)
	c.moveTo("t", 4, 2, 3)
	if begun != nil {
		until(t, "the copy has begun", b.asked.Load)
		begun(c, b)
		c.moveTo("t", 4, 2, 3)
	}
	c.moved("t", 0, 4, 2, 3)
	c.batches("t", c.leader("t", 0), 10)
	until(t, "the new replica holds the same", func() bool { return c.content("t", 4) == c.content("t", 2) })
	if got, begun := b.end(); all && (got < 300 || !begun) {
		t.Errorf("the backup gave records up to offset %d, from the begin on: %v", got, begun)
	}
}

// content is what a node holds of partition 0.
func (c *testCluster) content(topic string, id ids.NodeID) Checksum {
	c.t.Helper()
	sum, err := adminhttp.ReplicaChecksum(c.ctx(), c.hosted(id, topic), -1, -1)
	if err != nil {
		c.t.Fatal(err)
	}
	return sum
}

// moveTo moves the replicas of a topic's first partition.
func (c *testCluster) moveTo(topic string, nodes ...ids.NodeID) {
	c.t.Helper()
	if err := c.nodes[0].reassign(c.ctx(), topic, 0, nodes); err != nil {
		c.t.Fatal(err)
	}
}
