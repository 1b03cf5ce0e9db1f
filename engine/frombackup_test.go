package engine

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"log/slog"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/checksum"
	"dyno/engine/partition"
	"dyno/engine/replica"
)

// memBackup is an in-memory backup of one partition.
type memBackup struct {
	asked   atomic.Bool // Read was called
	topic   ids.TopicID
	batches [][]byte
	from    ids.Offset // the start offset that Range reports

	mu     sync.Mutex
	read   func(ctx context.Context, at ids.Offset) error
	served ids.Offset // end offset of the batches that Read has returned
	begun  bool       // Read has returned the first batch of the partition
}

func (b *memBackup) Range(topic ids.TopicID, _ ids.Partition) (from, to ids.Offset) {
	if topic != b.topic {
		return 0, 0
	}
	_, to = partition.BatchRange(b.batches[len(b.batches)-1])
	return b.from, to
}

func (b *memBackup) Read(ctx context.Context, _ ids.TopicID, _ ids.Partition, at ids.Offset) (out []byte, err error) {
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

func (b *memBackup) repair() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.read = nil
}

func (b *memBackup) end() (end ids.Offset, begun bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.served, b.begun
}

// backUp copies the committed batches of partition 0.
func (c *testCluster) backUp(topic string) *memBackup {
	c.t.Helper()
	h := c.localReplica(c.leader(topic, 0), topic)
	b := &memBackup{topic: h.Topic}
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

// TestFromBackup checks that a new replica copies the available records from a backup and the remaining records from
// its peers. It must end up identical to its peers even if the backup fails or does not match.
func TestFromBackup(t *testing.T) {
	t.Parallel()
	broken := errors.New("the store is gone")
	hang := func(ctx context.Context, _ ids.Offset) error { <-ctx.Done(); return ctx.Err() }
	for name, c := range map[string]struct {
		change func(*memBackup)
		begun  func(*testCluster, *memBackup) // called once the copy has begun
		all    bool                           // all records in the peers' files must come from the backup
	}{
		"whole": {all: true},
		"breaks": {change: func(b *memBackup) {
			b.read = func(_ context.Context, at ids.Offset) error {
				if at > 0 && at < 300 {
					return broken
				}
				return nil
			}
		}},
		"begins later":    {change: func(b *memBackup) { b.from = 50 }},
		"different epoch": {change: func(b *memBackup) { b.batches[20][15]++ }}, // changes the leader epoch
		"different records": {change: func(b *memBackup) { // as if the log had been restored and rewritten
			last := b.batches[len(b.batches)-1]
			last[len(last)-2] ^= 1
			binary.BigEndian.PutUint32(last[17:], crc32.Checksum(last[21:], crc32.MakeTable(crc32.Castagnoli)))
		}},
		"node restarts": {change: func(b *memBackup) { b.read = hang }, all: true,
			begun: func(c *testCluster, b *memBackup) { c.powerCut(4); b.repair(); c.start(4) }},
		"replica is moved away": {change: func(b *memBackup) { b.read = hang }, begun: func(c *testCluster,
			b *memBackup) {
			c.moveTo("t", 1, 2, 3)
			c.awaitReassigned("t", 0, 1, 2, 3)
			b.repair()
		}, all: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				testFromBackup(t, c.change, c.begun, c.all)
			})
		})
	}
}

func testFromBackup(t *testing.T, change func(*memBackup), begun func(*testCluster, *memBackup), all bool) {
	c := newTestCluster(t, 3, noAutoRebalance, smallLog)
	c.awaitNewestLevel()
	c.topic("t", 1, 3)
	fill := func(to ids.Offset) {
		until(t, "the partition is filled", func() bool { // a deposed leader rejects batches
			lead := c.awaitPreferredLeader("t")
			lack := to - c.localReplica(lead, "t").Offsets().HighWatermark
			c.appendBatches("t", lead, int(lack))
			return lack <= 0
		})
	}
	fill(400)
	b := c.backUp("t")
	fill(800)
	if change != nil {
		change(b)
	}
	if err := c.nodes[0].AddNode(c.ctx(), c.formatNode(1)); err != nil {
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
	c.awaitReassigned("t", 0, 4, 2, 3)
	c.appendBatches("t", c.leader("t", 0), 10)
	until(t, "the new replica has the same checksum", func() bool { return c.checksum("t", 4) == c.checksum("t", 2) })
	if got, begun := b.end(); all && (got < 300 || !begun) {
		t.Errorf("the backup served records up to offset %d; from the start: %v", got, begun)
	}
}

// checksum returns the checksum of a node's replica of partition 0.
func (c *testCluster) checksum(topic string, id ids.NodeID) Checksum {
	c.t.Helper()
	w := httptest.NewRecorder()
	r := httptest.NewRequestWithContext(c.ctx(), "GET", "/checksum?partition=0&topic="+topic, nil)
	checksum.Handler{Replicas: c.nodes[id-1].replicas}.ServeHTTP(w, r) // Node stays 0, so equal replicas compare equal.
	var sum Checksum
	if err := json.Unmarshal(w.Body.Bytes(), &sum); err != nil {
		c.t.Fatalf("GET /checksum on node %d returned status %d: %s", id, w.Code, w.Body)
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

// A partition that has had a transaction since the backup is copied from its leader. The node logs no warning about
// that, and still takes other partitions from the backup.
func TestFromBackupNotPlain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, noAutoRebalance, smallLog, func(c *Config) {
			c.WAL.MoveEvery, c.Gossip.NewsInterval = 50*time.Millisecond, 0
		})
		var backups memBackups
		for _, topic := range []string{"txn", "plain"} {
			c.topic(topic, 1, 3)
			c.appendBatches(topic, c.awaitPreferredLeader(topic), 400)
			backups = append(backups, c.backUp(topic))
		}
		c.openOrphan("txn")
		pass(time.Second)
		if err := c.nodes[0].AddNode(c.ctx(), c.formatNode(1)); err != nil {
			t.Fatal(err)
		}
		var log strings.Builder // the handler serializes its writes
		c.cfg[3].Backup, c.cfg[3].Log = backups, slog.New(slog.NewTextHandler(&log, nil))
		c.start(4)
		for _, topic := range []string{"txn", "plain"} {
			c.moveTo(topic, 4, 2, 3)
			c.awaitReassigned(topic, 0, 4, 2, 3)
			until(t, "the checksums match", func() bool { return c.checksum(topic, 4) == c.checksum(topic, 2) })
		}
		c.stop(4)
		if backups[0].asked.Load() || !backups[1].asked.Load() || strings.Contains(log.String(), "could not copy") {
			t.Errorf("the backups were read: %v and %v\n%s", backups[0].asked.Load(), backups[1].asked.Load(), &log)
		}
	})
}

// memBackups is a backup of several topics.
type memBackups []*memBackup

func (list memBackups) of(topic ids.TopicID) *memBackup {
	return list[max(0, slices.IndexFunc(list, func(b *memBackup) bool { return b.topic == topic }))]
}

func (list memBackups) Range(topic ids.TopicID, p ids.Partition) (from, to ids.Offset) {
	return list.of(topic).Range(topic, p)
}

func (list memBackups) Read(ctx context.Context, topic ids.TopicID, p ids.Partition, at ids.Offset) ([]byte, error) {
	return list.of(topic).Read(ctx, topic, p, at)
}

// openOrphan opens a transaction that no coordinator knows in partition 0. Its producer has id 77 and epoch 0.
func (c *testCluster) openOrphan(topic string) {
	c.t.Helper()
	data := testBatch(1, 10)
	data[22] |= 0x10 // the transactional flag
	clear(data[43:57])
	data[50] = 77
	binary.BigEndian.PutUint32(data[17:], crc32.Checksum(data[21:], crc32.MakeTable(crc32.Castagnoli)))
	var done sync.WaitGroup
	done.Add(1)
	a := &partition.Append{Batch: partition.Header(data), Reply: parkedReply{&done}, VerifiedMS: time.Now().UnixMilli()}
	a.Data, a.Wait = data, replica.WaitCommit
	if err := c.localReplica(c.leader(topic, 0), topic).Append(a); err != nil {
		c.t.Fatal(err)
	}
	if done.Wait(); a.Err != nil {
		c.t.Fatal(a.Err)
	}
}
