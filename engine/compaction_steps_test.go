package engine

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/wal/vfs"
)

// eagerCleaner makes the cleaner look for work every second.
func eagerCleaner(c *Config) { c.Limits.RetentionEvery = time.Second }

// checkValues waits until each replica has the last value of each key. Older records may remain.
func (c *table) checkValues() error {
	for _, id := range c.all() {
		if err := within(time.Minute, func() error { _, err := c.read(id); return err }); err != nil {
			return err
		}
	}
	return nil
}

// shuffle updates random keys. It retries while the disk is full, for at most a minute.
func (c *table) shuffle(rng *rand.Rand, keys, updates int) error {
	for range updates {
		key, value := fmt.Sprint("key ", rng.IntN(keys)), bytes.Repeat(recordValue(1000+rng.IntN(9000)), 4)
		err := within(time.Minute, func() error {
			return c.client.ProduceSync(c.ctx(), &kgo.Record{Key: []byte(key), Value: value}).FirstErr()
		})
		if c.values[key] = string(value); err != nil {
			return fmt.Errorf("%w: %w", errDiskStaysFull, err)
		}
	}
	return nil
}

var errDiskStaysFull = errors.New("the disk stays full")

// crowdedDisk updates a table that leaves little room. Another program takes all free space of all
// nodes, so that only the reserve is left for compaction.
func crowdedDisk(t *testing.T, nodes int) error {
	const keys = 2000
	return onRepairBed(t, nodes, func(b *repairBed) error {
		c := newTable(b, "cleanup.policy", "compact", "min.cleanable.dirty.ratio", "0.9")
		rng := rand.New(rand.NewPCG(1, 1))
		for k := range keys {
			c.set(fmt.Sprint("key ", k), bytes.Repeat(recordValue(1000+k), 4))
		}
		if err := c.shuffle(rng, keys, keys/3); err != nil {
			return err
		}
		pass(5 * time.Second)
		for _, mem := range b.mem {
			takeFreeSpace(t, mem)
		}
		b.flood()
		err := c.shuffle(rng, keys, keys/2)
		if err == nil {
			err = c.checkValues()
		}
		for i := 0; i < nodes && err != nil; i++ {
			h, log := c.localReplica(ids.NodeID(i+1), "c"), b.nodes[i].log
			t.Logf("node %d: full: %t, room: %d, %+v, %+v, %d bytes", i+1, log.Full(), log.Room(), h.Offsets(),
				h.Generation(), h.Bytes())
		}
		return err
	}, eagerCleaner, crowdable)
}

// flood sends more records to the topic t than the disks can take, so that the followers use up their ordinary reserve.
func (b *repairBed) flood() {
	cl := b.client(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(30_000))
	defer cl.Close()
	for range 3000 {
		cl.Produce(b.ctx(), &kgo.Record{Topic: "t", Value: recordValue(0)}, nil)
	}
	pass(time.Second)
}

// crowdable gives a node a disk that can fill up, and a reserve that holds the index of one file.
func crowdable(c *Config) {
	c.WAL.SegmentBytes, c.WAL.BudgetBytes = 256<<10, 512<<10
	c.FS.(*vfs.Mem).SetRoom(1 << 30)
}

func TestCompactionFreesFullDisk(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		if err := crowdedDisk(t, nodes); err != nil {
			t.Errorf("%d nodes: %v", nodes, err)
		}
	}
}

// coldAndHot returns a table whose first records never change, and whose later records are obsolete.
func coldAndHot(b *repairBed, between func(*table)) *table {
	c := newTable(b, "cleanup.policy", "compact", "max.compaction.lag.ms", "2000")
	c.update(400, 1000)
	pass(10 * time.Second)
	between(c)
	for i := range 300 {
		c.set("hot", recordValue(2000+i))
	}
	pass(20 * time.Second)
	return c
}

func (b *repairBed) isHollow(id ids.NodeID, index ids.LogIndex) bool {
	data, _ := b.localReplica(id, "c").Files.ReadEntry(index)
	return partition.IsHollow(data)
}

// A replica that was away receives hollow entries, and keeps the records that it has.
func TestReplicaReceivesHollowEntries(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		var away ids.NodeID
		c := coldAndHot(b, func(c *table) {
			away = c.leader("c", 0)%3 + 1
			c.stop(away)
		})
		leader := c.leader("c", 0)
		if !b.isHollow(leader, 500) || b.nodes[leader-1].cleaner.Stats().AppendedBytes > 50_000 {
			return fmt.Errorf("the leader has not freed the hot records alone: %+v", b.nodes[leader-1].cleaner.Stats())
		}
		c.start(away)
		if err := c.checkAll(); err != nil || c.localReplica(away, "c").Files.First() != 1 {
			return errors.Join(err, errors.New("the replica has not kept its files"))
		}
		return nil
	}, eagerCleaner)
}

// An obsolete entry is damaged on a replica that is down, while the other replicas make that entry hollow.
func TestRepairWithHollowCopy(t *testing.T) {
	for place, later := range map[string]int{"in the WAL": 1, "in a file": 300} {
		err := onRepairBed(t, 3, func(b *repairBed) error {
			var away ids.NodeID
			c := coldAndHot(b, func(c *table) {
				c.alter("min.compaction.lag.ms", "2000")
				c.set("hot", recordValue(5000))
				b.write(later)
				away = c.leader("c", 0)%3 + 1
				pass(time.Second)
				c.stop(away)
				b.overwriteAll(away, 5000)
			})
			c.start(away)
			err := c.checkAll()
			pass(time.Minute)
			if d, verifyErr := b.nodes[away-1].repairer.Verify(b.ctx(), c.localReplica(away, "c")); len(d) > 0 ||
				err != nil || verifyErr != nil || b.nodes[away-1].repairer.Stats().RepairedEntries+
				b.nodes[away-1].repairer.Stats().Rebuilds == 0 {
				return fmt.Errorf("%s: %+v: %w", place, d, errors.Join(err, verifyErr))
			}
			return nil
		}, eagerCleaner)
		if err != nil {
			t.Error(err)
		}
	}
}

// A running replica has damaged entries in its WAL, in more places than one turn of a repair can verify. The other
// replicas have made these entries hollow. The repair must start a rebuild instead of fetching the copies repeatedly.
func TestRepairScatteredEntriesWithHollowCopies(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		var away ids.NodeID
		c := coldAndHot(b, func(c *table) {
			away = c.leader("c", 0)%3 + 1
			c.alter("min.compaction.lag.ms", "2000")
			for i := range 40 {
				c.set("hot", recordValue(5000+i))
			}
			pass(time.Second)
			c.stop(away)
		})
		c.start(away)
		for i := range 20 {
			b.overwriteAll(away, 5000+2*i)
		}
		repairer := b.nodes[away-1].repairer
		if _, err := repairer.Verify(b.ctx(), c.localReplica(away, "c")); err != nil { // reports all places at once
			return err
		}
		pass(time.Minute)
		if d, s := repairer.Damage(), repairer.Stats(); len(d) > 0 || s.Rebuilds == 0 || s.FetchedBytes > 200<<10 {
			return fmt.Errorf("node %d lists %+v after %+v; want a rebuild that fetches at most 200 KiB", away, d, s)
		}
		return c.checkAll()
	}, eagerCleaner)
}

var errLogGrows = errors.New("hollow entries pile up")

// hotKeyBehindColdKey updates one key very often, so that the hollow entries would outgrow the table.
func hotKeyBehindColdKey(t *testing.T) error {
	return onRepairBed(t, 1, func(b *repairBed) error {
		c := newTable(b, compacted...)
		c.update(100, 1000)
		pass(10 * time.Second)
		for i := range 14_000 {
			if c.set("hot", fmt.Append(nil, i)); i%1000 == 0 {
				pass(time.Second)
			}
		}
		if pass(time.Minute); c.localReplica(1, "c").Files.First() < 10_000 {
			return fmt.Errorf("%w: %+v", errLogGrows, c.localReplica(1, "c").Files.Files())
		}
		return c.checkValues()
	}, eagerCleaner, erasing)
}

func TestColdRecordsMove(t *testing.T) {
	if err := hotKeyBehindColdKey(t); err != nil {
		t.Fatal(err)
	}
}

// A batch of the largest size is cleaned, although its piece is larger than any batch.
func TestCompactLargestBatch(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		c := newTable(b, compacted...)
		c.update(2, 1000)
		size := c.localReplica(1, "c").Settings().MaxMessageBytes
		id := c.repairBed.client(kgo.TransactionalID("x"), kgo.DefaultProduceTopic("c"),
			kgo.ProducerBatchCompression(kgo.NoCompression()))
		value := bytes.Repeat([]byte("v"), size-80) // a transactional batch is always rewritten
		err := errors.Join(id.BeginTransaction(),
			id.ProduceSync(c.ctx(), &kgo.Record{Key: []byte("key 0"), Value: value}).FirstErr(),
			id.EndTransaction(c.ctx(), kgo.TryCommit))
		c.values["key 0"] = string(value)
		// The marker is written after the commit has returned. It must not be the last record, which always stays.
		err = errors.Join(err, within(time.Minute, func() error {
			if o := c.localReplica(1, "c").Offsets(); o.LastStable < 4 {
				return fmt.Errorf("the transaction has no marker: %+v", o)
			}
			return nil
		}))
		c.set("key 1", []byte("new"))
		// If a round has just cleaned the large batch, the few bytes after that batch never reach the dirty ratio.
		c.alter("max.compaction.lag.ms", "2000")
		return errors.Join(err, c.checkAll())
	}, eagerCleaner)
}

// A partition whose round takes long does not hold up a small partition, and its round resumes after a restart.
func TestLongRoundSharesTheCleaner(t *testing.T) {
	wantOnRepairBed(t, 1, func(b *repairBed) error {
		b.topic("big", 1, 1, "segment.ms", "1000")
		big := b.client(kgo.DefaultProduceTopic("big"), kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.ProducerBatchMaxBytes(8000))
		for i := range 4000 {
			big.Produce(b.ctx(), &kgo.Record{Key: fmt.Append(nil, i%2000), Value: recordValue(i)}, nil)
		}
		err, c := big.Flush(b.ctx()), newTable(b, compacted...)
		c.alterTopic("big", "cleanup.policy", "compact")
		pass(10 * time.Second)
		c.update(5, 1000)
		c.update(5, 2000)
		horizon := func() ids.Offset { return b.localReplica(1, "big").Generation().Horizon }
		if err = errors.Join(err, c.checkAll()); err != nil || horizon() == 4000 {
			return errors.Join(err, errors.New("the small partition has waited for the large partition"))
		}
		err = within(5*time.Minute, func() error { return wantAtLeast(horizon(), 3000) })
		b.powerCut(1)
		b.start(1)
		err = errors.Join(err, within(5*time.Minute, func() error { return wantAtLeast(horizon(), 4000) }))
		if s := b.nodes[0].cleaner.Stats(); s.ReadBytes > 3_000_000 {
			return fmt.Errorf("the round has started over: %+v", s)
		}
		return err
	}, eagerCleaner, func(c *Config) { c.Broker = map[string]string{"log.cleaner.io.max.bytes.per.second": "100000"} })
}

func wantAtLeast(horizon, want ids.Offset) error {
	if horizon < want {
		return fmt.Errorf("the horizon is %d, want %d", horizon, want)
	}
	return nil
}

var errNoReserve = errors.New("the reserve for compaction is used up")

// reserveOfFullDisk fills a disk with the records of an ordinary topic, which must leave the reserve alone.
func reserveOfFullDisk(t *testing.T) error {
	return onRepairBed(t, 1, func(b *repairBed) error {
		newTable(b, compacted...)
		pass(2 * time.Second)
		takeFreeSpace(t, b.mem[0])
		b.flood()
		if log := b.nodes[0].log; !log.Full() || log.Room() < 3*b.cfg[0].WAL.SegmentBytes {
			return fmt.Errorf("%w: full: %t, room: %d", errNoReserve, log.Full(), log.Room())
		}
		return nil
	}, eagerCleaner, crowdable)
}

func TestProducersLeaveTheReserve(t *testing.T) {
	if err := reserveOfFullDisk(t); err != nil {
		t.Fatal(err)
	}
}

// A node that restarts on a full disk holds its reserve back before it accepts any record.
func TestReserveSurvivesRestart(t *testing.T) {
	wantOnRepairBed(t, 1, func(b *repairBed) error {
		newTable(b, compacted...)
		b.stop(1)
		if b.start(1); b.nodes[0].log.HeldBack() == 0 {
			return errors.New("nothing is held back")
		}
		return nil
	})
}

var errFollowerStuck = errors.New("the follower does not catch up")

// fullFollower fills the disk of one follower, while the other replicas keep accepting updates of all keys.
func fullFollower(t *testing.T) error {
	const keys = 700
	return onRepairBed(t, 3, func(b *repairBed) error {
		c, rng := newTable(b), rand.New(rand.NewPCG(1, 1))
		for k := range 300 { // these records stay, so the leader sends no snapshot
			c.set(fmt.Sprint("cold ", k), recordValue(k))
		}
		err, full := c.shuffle(rng, keys, 2*keys), c.leader("c", 0)%3+1
		pass(10 * time.Second)
		takeFreeSpace(t, b.mem[full-1])
		err = errors.Join(err, c.shuffle(rng, keys, 2*keys))
		c.alter("cleanup.policy", "compact") // the first step follows all updates
		pass(20 * time.Second)
		if stuck := within(20*time.Second, func() error { _, err := c.read(full); return err }); stuck != nil {
			return errors.Join(err, errFollowerStuck, stuck)
		}
		return errors.Join(err, c.checkValues())
	}, eagerCleaner, crowdable)
}

func TestFullFollowerCatchesUp(t *testing.T) {
	if err := fullFollower(t); err != nil {
		t.Fatal(err)
	}
}
