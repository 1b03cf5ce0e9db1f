package engine

import (
	"errors"
	"fmt"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/wal/vfs"
)

// smallDisk returns the settings of a node on a disk of the given size, for a synctest bubble.
func smallDisk(bytes int64) func(*Config) {
	return func(c *Config) {
		smallLog(c)
		c.WAL.MoveEvery, c.Limits.RetentionEvery = 10*time.Millisecond, time.Second
		c.Broker = map[string]string{"offsets.topic.num.partitions": "1", "log.retention.ms": "-1"}
		c.FS.(*vfs.Mem).SetRoom(bytes)
	}
}

func newSmallDiskNode(t *testing.T, bytes int64, set ...func(*Config)) *testNode {
	return newTestNode(t, append([]func(*Config){smallDisk(bytes)}, set...)...)
}

// fillDisk produces until the node has refused records for several seconds. Then another program takes the last bytes.
func (b *testNode) fillDisk(topic string) {
	b.t.Helper()
	cl := b.client(byName())
	for n, refused := uint64(0), 0; refused < 4; n++ {
		if n > 1000 {
			b.t.Fatalf("the disk never gets full:\n%s", b.mem.Tree())
		}
		if refused++; b.rawProduce(cl, topic, int32(n%2), testBatch(n, 3000)).ErrorCode == 0 {
			refused = 0
		} else {
			time.Sleep(time.Second)
		}
	}
	takeFreeSpace(b.t, b.mem)
}

func takeFreeSpace(t *testing.T, mem *vfs.Mem) {
	t.Helper()
	free, _ := mem.Free(testDir)
	f, err := mem.Create(path.Join(testDir, "other"))
	if err == nil && free > 0 {
		err = f.Allocate(0, free)
	}
	if err != nil || f.Close() != nil {
		t.Fatalf("cannot take %d free bytes: %v", free, err)
	}
}

// waysToFreeSpace are the actions on the topic t that the runbook recommends for a full disk.
var waysToFreeSpace = map[string]func(*testing.T, *kadm.Client) error{
	"retention": func(t *testing.T, adm *kadm.Client) error {
		res, err := adm.AlterTopicConfigs(testCtx(t), []kadm.AlterConfig{{Name: "retention.ms", Value: new("1")}}, "t")
		if err != nil {
			return err
		}
		return res[0].Err
	},
	"delete records": func(t *testing.T, adm *kadm.Client) error {
		all := kadm.Offsets{}
		all.AddOffset("t", 0, -1, -1)
		all.AddOffset("t", 1, -1, -1)
		res, err := adm.DeleteRecords(testCtx(t), all)
		if err != nil {
			return err
		}
		return res.Error()
	},
	"delete topic": func(t *testing.T, adm *kadm.Client) error {
		_, err := adm.DeleteTopic(testCtx(t), "t")
		return err
	},
}

// Each way frees a disk that has no free byte, whether the records are in the WAL or in the partitions' files. The full
// disk is not logged again and again.
func TestFullDiskCanBeFreed(t *testing.T) {
	for way, free := range waysToFreeSpace {
		for place, budget := range map[string]int64{"files": 128 << 10, "WAL": 1 << 30} {
			t.Run(way+" in "+place, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					logs := &logBuffer{}
					b := newSmallDiskNode(t, 800<<10, func(c *Config) {
						c.WAL.BudgetBytes, c.Log = budget, logs.logger()
					})
					b.topic("t", 2)
					b.topic("next", 1)
					b.fillDisk("t")
					before := logs.lines()
					if time.Sleep(10 * time.Second); logs.lines() > before {
						t.Errorf("the node keeps logging:\n%s", &logs.buf)
					}
					if err := free(t, b.admin()); err != nil {
						t.Fatal(err)
					}
					time.Sleep(5 * time.Second)
					cl := b.client(byName())
					for n := range uint64(60) {
						until(t, "records are accepted", func() bool {
							time.Sleep(100 * time.Millisecond)
							return b.rawProduce(cl, "next", 0, testBatch(n, 3000)).ErrorCode == 0
						})
					}
				})
			})
		}
	}
}

func (s *logBuffer) lines() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Count(s.buf.String(), "\n")
}

// commitCode commits an offset of the topic t, with 1 KB of metadata, and returns the error code.
func commitCode(t *testing.T, cl *kgo.Client, offset int64) int16 {
	t.Helper()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation = "g", -1
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{
		{Offset: offset, LeaderEpoch: -1, Metadata: new(strings.Repeat("m", 1000))}}}}
	resp, err := req.RequestWith(testCtx(t), cl)
	if err != nil {
		t.Fatal(err)
	}
	return resp.Topics[0].Partitions[0].ErrorCode
}

// commitByName limits a client to the last OffsetCommit version that identifies topics by name.
func commitByName() kgo.Opt {
	v := kversion.Stable()
	v.SetMaxKeyVersion(int16(kmsg.OffsetCommit), 9)
	return kgo.MaxVersions(v)
}

// The first consumer group of a cluster can commit on a full disk. Its commits cannot use up the space that is needed
// to free the disk, and a restart gives them no more space.
func TestGroupsUseTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newSmallDiskNode(t, 800<<10)
		b.topic("t", 2)
		b.fillDisk("t")
		commits := int64(0)
		for range 4 {
			cl := b.client(commitByName(), kgo.RequestRetries(5))
			for commits < 1000 && commitCode(t, cl, commits) == 0 {
				commits++
			}
			b.restart()
		}
		if commits < 40 || commits > 128 {
			t.Errorf("%d commits of 1 KB were accepted, with segments of 64 KiB", commits)
		}
		if err := waysToFreeSpace["retention"](t, b.admin()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		wantCode(t, "commit after space was freed", commitCode(t, b.client(commitByName()), commits), nil)
	})
}

// newSmallDiskCluster starts three nodes with the topic t. Only the given nodes have small disks. The result produce
// writes one batch with acks=1 and returns the error code.
func newSmallDiskCluster(t *testing.T, small ...ids.NodeID) (c *testCluster, first *testNode, produce func() int16) {
	c = newTestCluster(t, 3, smallDisk(1<<30))
	for _, id := range small {
		c.mem[id-1].SetRoom(500 << 10)
	}
	b := &testNode{t: t, node: c.nodes[0]}
	if _, err := b.admin().CreateTopic(testCtx(t), 2, 3, nil, "t"); err != nil {
		t.Fatal(err)
	}
	until(t, "the topic is open", func() bool { return b.node.hasOpened("t") })
	cl := b.client(byName(), kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck()))
	sent := 0
	return c, b, func() int16 {
		time.Sleep(20 * time.Millisecond)
		sent++
		leader, _ := b.partition("t", ids.Partition(sent%2)).Leader()
		req := produceRequest("t", int32(sent%2), testBatch(0, 6000))
		resp, err := req.RequestWith(testCtx(t), cl.Broker(int(leader)))
		if err != nil {
			return -1
		}
		return resp.Topics[0].Partitions[0].ErrorCode
	}
}

// If two of three disks are full, the leader with free space refuses records instead of collecting entries that cannot
// commit. Consumer groups can then still commit, and retention can free the disks.
func TestFullMajorityCanBeFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, b, produce := newSmallDiskCluster(t, 2, 3)
		for range 150 {
			produce()
		}
		wantCode(t, "produce without a majority that has space", produce(), kerr.NotEnoughReplicas)
		wantCode(t, "commit", commitCode(t, b.client(commitByName()), 1), nil)
		if err := waysToFreeSpace["retention"](t, b.admin()); err != nil {
			t.Fatal(err)
		}
		until(t, "the disks have room", func() bool {
			return produce() == 0 && !c.nodes[1].log.Full() && !c.nodes[2].log.Full()
		})
	})
}

// blockBehindFullFollowers returns a cluster whose node 1 leads the topic t, and holds more uncommitted records than
// the full disks of its followers can take.
func blockBehindFullFollowers(t *testing.T) (c *testCluster, node func(ids.NodeID) *testNode) {
	c = newTestCluster(t, 3, smallDisk(1<<30))
	if _, err := c.nodes[0].meta.Change(c.ctx(), &metadata.CreateTopic{Name: "t", ID: ids.TopicID{'t'},
		Partitions: [][]ids.NodeID{{1, 2, 3}, {1, 2, 3}}}); err != nil {
		t.Fatal(err)
	}
	node = func(id ids.NodeID) *testNode {
		return &testNode{t: t, node: c.nodes[id-1]}
	}
	submit := func(batches int) (answered int) {
		done := make(hosting.Submitted, batches)
		for i := range ids.Partition(batches) {
			a := &partition.Append{Reply: done}
			a.Data, a.Wait = testBatch(0, 6000), replica.WaitCommit
			if err := node(1).partition("t", i%2).Append(a); err != nil {
				t.Fatal(err)
			}
		}
		pass(3 * time.Second)
		return len(done)
	}
	pass(time.Second)
	submit(80)
	takeFreeSpace(t, c.mem[1])
	takeFreeSpace(t, c.mem[2])
	if submit(60) == 60 {
		t.Fatal("no batch is left uncommitted")
	}
	return c, node
}

// The command that deletes records follows the uncommitted records, so the followers must free their disks before the
// command commits. After a restart, the leader cannot even commit the first entry of its term.
func TestFullMajorityIsFreedBehindUncommittedRecords(t *testing.T) {
	for _, way := range []string{"retention", "delete records"} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(way, ", restart ", restart), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c, node := blockBehindFullFollowers(t)
					if restart {
						c.stop(1)
						c.start(1)
						pass(3 * time.Second)
					}
					if err := waysToFreeSpace[way](t, node(1).admin()); err != nil {
						t.Fatal(err)
					}
					until(t, "the records are committed and deleted", func() bool {
						a, b := node(1).partition("t", 0).Offsets(), node(1).partition("t", 1).Offsets()
						return min(a.LogStart, b.LogStart) >= 40 && a.HighWatermark == a.LogEnd &&
							b.HighWatermark == b.LogEnd
					})
				})
			})
		}
	}
}

// A follower has adopted a log start whose command is lost. When it leads, all replicas reach that log start.
func TestAdoptedStartIsReplicated(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.write(10)
		pass(time.Second)
		r := b.localReplica(b.leader("t", 0), "t")
		if err := r.Group.Call(b.ctx(), func() { r.AdoptStart(7) }); err != nil {
			return err
		}
		return within(10*time.Second, func() error {
			for id := ids.NodeID(1); id <= 3; id++ {
				if start := b.localReplica(id, "t").Offsets().LogStart; start != 7 {
					return fmt.Errorf("node %d has the log start %d", id, start)
				}
			}
			return nil
		})
	}, func(c *Config) { c.Limits.RetentionEvery = time.Second })
}

// A follower with a full disk deletes records, although it is too far behind to receive the command.
func TestFullFollowerCanBeFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, b, produce := newSmallDiskCluster(t, 3)
		for range 150 {
			produce()
		}
		follower := &testNode{t: t, node: c.nodes[2]}
		cut := kadm.Offsets{}
		for p := range ids.Partition(2) {
			stored, end := follower.partition("t", p).Offsets().HighWatermark,
				b.partition("t", p).Offsets().HighWatermark
			if stored+10 > end {
				t.Fatalf("the follower has %d of %d records", stored, end)
			}
			cut.AddOffset("t", int32(p), int64(stored), -1)
		}
		if res, err := b.admin().DeleteRecords(testCtx(t), cut); err != nil || res.Error() != nil {
			t.Fatal(err, res.Error())
		}
		until(t, "the follower receives records again", func() bool {
			time.Sleep(100 * time.Millisecond)
			stored := follower.partition("t", 0).Offsets().HighWatermark +
				follower.partition("t", 1).Offsets().HighWatermark
			return int64(stored) > cut["t"][0].At+cut["t"][1].At+20
		})
	})
}

// missDeletion stops node 3 and fills its disk. The other nodes then delete the topic t, and remove that change from
// their metadata logs. Node 3 can learn of the deletion only from a snapshot.
func (b *repairBed) missDeletion(keepReserve bool) error {
	b.stop(3)
	if !keepReserve {
		b.remove(3, "/reserve")
	}
	takeFreeSpace(b.t, b.mem[2])
	_, err := kadm.NewClient(b.client()).DeleteTopic(b.ctx(), "t")
	pass(time.Second)
	return errors.Join(err, b.nodes[0].meta.Compact(), b.nodes[1].meta.Compact())
}

// A node that returns with a full disk starts, and frees the topics that were deleted meanwhile.
func TestFullNodeStarts(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.write(3 * bedRecords) // the older records leave the WAL
		pass(time.Second)
		began := time.Now()
		if err := errors.Join(b.missDeletion(true), b.startLater(3)()); err != nil || time.Since(began) > time.Minute {
			return errors.Join(err, fmt.Errorf("the start has taken %v", time.Since(began)))
		}
		return within(10*time.Second, func() error {
			if free := b.nodes[2].dir.Free(); free < 100<<10 {
				return fmt.Errorf("%d bytes are free:\n%s", free, b.mem[2].Tree())
			}
			return nil
		})
	}, crowdable)
}

// If even the reserve is gone, the status names the disk. The start does not end as a timeout, which would end
// dyno serve. The node starts as soon as it has room.
func TestFullNodeNamesItsDisk(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		if err := b.missDeletion(false); err != nil {
			return err
		}
		wait := b.startLater(3)
		named := b.statusSays(1, "Node 3 does not serve clients: waiting for free disk space")
		if err := wait(); named != nil || !IsDiskFull(err) {
			return errors.Join(named, fmt.Errorf("the start ends with %v, want a full disk", err))
		}
		wait = b.startLater(3)
		pass(10 * time.Second)
		return errors.Join(b.mem[2].Remove(path.Join(testDir, "other")), wait())
	}, crowdable)
}

// A replica whose leader has deleted all of its records installs the leader's snapshot without any free space.
func TestFullFollowerInstallsSnapshot(t *testing.T) {
	wantOnRepairBed(t, 3, func(b *repairBed) error {
		b.stop(3)
		takeFreeSpace(t, b.mem[2])
		b.write(4 * bedRecords)
		if _, err := b.localReplica(b.leader("t", 0), "t").DeleteRecords(b.ctx(), ids.Offset(b.records)); err != nil {
			return err
		}
		b.write(1)
		pass(10 * time.Second)
		b.start(3)
		return within(20*time.Second, func() error { return b.read(3, b.records-1) })
	}, crowdable, eagerCleaner)
}
