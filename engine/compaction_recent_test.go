package engine

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/wal/vfs"
)

// Records with old timestamps are spared after their arrival, also by a new leader and after a restart of all nodes.
func TestCompactionSparesRecentRecords(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		c := newTable(b, compacted...)
		c.alter("segment.ms", "40000")
		c.values["k"] = "v"
		for range 2 {
			r := &kgo.Record{Key: []byte("k"), Value: []byte("v"), Timestamp: time.Now().Add(-time.Hour)}
			if err := c.client.ProduceSync(c.ctx(), r).FirstErr(); err != nil {
				return err
			}
		}
		for i, change := range []func(){
			func() {},
			func() { c.transferLeadership("c", c.leader("c", 0)%3+1) },
			func() { c.powerCut(1); c.powerCut(2); c.powerCut(3); c.start(c.all()...) },
		} {
			change()
			pass(8 * time.Second)
			if g := c.localReplica(1, "c").Generation(); g.Horizon > 0 {
				return fmt.Errorf("step %d: recent records were compacted: %+v", i, g)
			}
		}
		return c.checkAll()
	})
}

// keysBelow counts the keys that a reader gets from partition 0 of a topic on a node, if it stops at the given offset.
func (b *repairBed) keysBelow(id ids.NodeID, topic string, end ids.Offset) (int, error) {
	keys := map[string]bool{}
	for at := ids.Offset(0); at < end; {
		res, err := b.localReplica(id, topic).Read(partition.ReadArgs{Offset: at, MaxBytes: 1 << 20, One: true})
		if err != nil || len(res.Batches) == 0 {
			return 0, errors.Join(err, fmt.Errorf("node %d does not return offset %d", id, at))
		}
		for _, batch := range res.Batches {
			_, at = partition.BatchRange(batch)
			_ = partition.EachRecord(batch, func(r *partition.Record) {
				if r.Offset < end {
					keys[string(r.Key)] = true
				}
			})
		}
	}
	return len(keys), nil
}

// A reader that stops at an earlier end offset gets every key, whichever disks are full.
func TestFullDisksSpareRecentRecords(t *testing.T) {
	const keys = 50
	for name, tt := range map[string]struct{ nodes, full int }{
		"one follower": {3, 1}, "both followers": {3, 2}, "a single node": {1, 1},
	} {
		err := onRepairBed(t, tt.nodes, func(b *repairBed) error {
			c := newTable(b, compacted...)
			c.alter("segment.ms", "60000")
			pass(2 * time.Second) // the nodes hold back space for compaction
			c.update(keys, 1000)
			c.update(keys, 2000)
			var full []*Node
			for i := range tt.full {
				at := (int(c.leader("c", 0)) + i) % tt.nodes // the leader comes last
				takeFreeSpace(t, b.mem[at])
				full = append(full, b.nodes[at])
			}
			if err := within(20*time.Second, func() error {
				if b.flood(); slices.ContainsFunc(full, func(n *Node) bool { return !n.log.Full() }) {
					return errors.New("a disk does not get full")
				}
				return nil
			}); err != nil {
				return err
			}
			pass(15 * time.Second)
			leader := c.leader("c", 0)
			if got, err := b.keysBelow(leader, "c", keys); got != keys {
				return errors.Join(err, fmt.Errorf("the reader gets %d of %d keys", got, keys))
			}
			pass(30 * time.Second)
			return c.check(leader) // the records have aged
		}, eagerCleaner, crowdable)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A small table on many partitions does not crowd the disk, however often it is updated. Its updates do not
// shorten the time for which the records of another table are recent.
func TestManyPartitionsShareTheAllowances(t *testing.T) {
	const diskBytes, partitions, quietKeys = 8 << 20, 40, 2
	wantOnRepairBed(t, 1, func(b *repairBed) error {
		quiet := newTable(b, compacted...)
		quiet.alter("segment.ms", "600000")
		quiet.update(quietKeys, 1000)
		quiet.update(quietKeys, 2000)
		b.topic("busy", partitions, 1, compacted...)
		cl := b.client(kgo.DefaultProduceTopic("busy"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerBatchCompression(kgo.NoCompression()))
		least := int64(diskBytes)
		for round := range 100 { // these updates are twice as large as the disk
			key, size := "hot", 4000
			if round == 0 { // this record stays, so its file cannot be deleted
				key, size = "cold", 10_000
			}
			var records []*kgo.Record
			for p := range int32(partitions) {
				records = append(records, &kgo.Record{Partition: p, Key: []byte(key), Value: make([]byte, size)})
			}
			if err := cl.ProduceSync(b.ctx(), records...).FirstErr(); err != nil {
				return err
			}
			pass(time.Second)
			least = min(least, b.nodes[0].dir.Free())
		}
		if got, err := b.keysBelow(1, "c", quietKeys); least < diskBytes/5 || got != quietKeys {
			return errors.Join(err, fmt.Errorf("%d of %d bytes were free; a reader of another table gets %d of %d keys",
				least, diskBytes, got, quietKeys))
		}
		return nil
	}, eagerCleaner, sharing, func(c *Config) { c.FS.(*vfs.Mem).SetRoom(diskBytes) })
}

// After a restart, all uncleaned records are recent again, but only as far as the allowance goes.
func TestRestartKeepsTheLimitOnRecentRecords(t *testing.T) {
	wantOnRepairBed(t, 1, func(b *repairBed) error {
		c := newTable(b)
		c.alter("segment.ms", "600000")
		for round := range 4 { // twice as much as segment.bytes
			c.update(500, 1000*(round+1))
		}
		b.stop(1)
		b.start(1)
		c.alter("cleanup.policy", "compact")
		pass(20 * time.Second)
		if horizon := c.localReplica(1, "c").Generation().Horizon; horizon < 900 || horizon > 1100 {
			return fmt.Errorf("the horizon is %d, want about half of the 2000 records", horizon)
		}
		return nil
	}, eagerCleaner)
}
