package engine

import (
	"cmp"
	"fmt"
	"math"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/twmb/franz-go/pkg/kadm"

	"dyno/engine/ids"
	"dyno/engine/kafka"
	"dyno/wal/vfs"
)

// simulateWithoutOthers is like simulate, for a test that measures the heap of the whole process.
func simulateWithoutOthers(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Second) })
		test(t)
	})
}

func topicNames(prefix string, from, to int) (names []string) {
	for i := from; i < to; i++ {
		names = append(names, fmt.Sprint(prefix, i))
	}
	return names
}

// createTopics creates topics with one partition.
func createTopics(t *testing.T, n *Node, rf int16, names ...string) {
	t.Helper()
	var topics []kafka.NewTopic
	for _, name := range names {
		topics = append(topics, kafka.NewTopic{Name: name, Partitions: 1, RF: rf})
	}
	for _, res := range n.backend.CreateTopics(testCtx(t), topics, false) {
		if res.Err != nil {
			t.Fatalf("create %s: %v", res.Name, res.Err)
		}
	}
}

// allocatedBy returns the bytes that the process allocates until f has returned and all goroutines are idle.
func allocatedBy(f func()) float64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	synctest.Wait()
	runtime.ReadMemStats(&after)
	return float64(after.TotalAlloc - before.TotalAlloc)
}

// A change of one topic allocates hardly more on a node with ten times the topics.
func TestChangeCostsWhatItChanges(t *testing.T) {
	simulateWithoutOthers(t, func(t *testing.T) {
		n, ctx := newTestNode(t, largeLog).node, testCtx(t)
		b := n.backend
		retention := []kafka.ConfigOp{{Name: "retention.ms", Value: new("3600000")}}
		changes := []struct {
			name string
			make func(topic string) error
		}{
			{"creation", func(topic string) error { createTopics(t, n, 1, topic); return nil }},
			{"new config", func(topic string) error { return b.AlterTopicConfigs(ctx, topic, retention, false) }},
			{"new partition", func(topic string) error { return b.CreatePartitions(ctx, topic, 2, nil, false) }},
			{"reassignment", func(topic string) error { return n.reassign(ctx, topic, 0, []ids.NodeID{1}) }},
			{"group config", func(topic string) error {
				session := []kafka.ConfigOp{{Name: "consumer.session.timeout.ms", Value: new("50000")}}
				return b.AlterGroupConfigs(ctx, topic, session, false)
			}},
			{"deletion", func(topic string) error { return b.DeleteTopic(ctx, topic, ids.TopicID{}).Err }},
		}
		// The cheapest of several changes includes neither periodic work nor the growth of a map.
		cheapest := func(prefix string) []float64 {
			least := make([]float64, len(changes))
			for i, change := range changes {
				least[i] = math.Inf(1)
				for _, topic := range topicNames(prefix, 0, 10) {
					least[i] = min(least[i], allocatedBy(func() { wantErr(t, change.name, change.make(topic), nil) }))
				}
			}
			return least
		}
		createTopics(t, n, 1, topicNames("other", 0, 200)...)
		few := cheapest("a")
		createTopics(t, n, 1, topicNames("other", 200, 2000)...)
		for i, many := range cheapest("b") {
			t.Logf("a %s allocates %.0f bytes among 200 topics, and %.0f among 2,000", changes[i].name, few[i], many)
			if many > 1.5*few[i] {
				t.Errorf("a %s costs %.1f times as much among ten times the topics", changes[i].name, many/few[i])
			}
		}
	})
}

// Elections and reassignments are published at once, but only the periodic rounds visit the other partitions.
func TestEarlyRoundsSkipOtherPartitions(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		first := c.nodes[0]
		createTopics(t, first, 2, topicNames("other", 0, 60)...)
		pass(3 * time.Second)
		// Each round that visits all partitions publishes a new lag report.
		report, fullRounds, begun := first.leadership.Lags.Last.Load(), 0, time.Now()
		within := func(limit time.Duration, what string, done func() bool) {
			t.Helper()
			for deadline := time.Now().Add(limit); !done(); pass(5 * time.Millisecond) {
				if now := first.leadership.Lags.Last.Load(); now != report {
					report, fullRounds = now, fullRounds+1
				}
				if time.Now().After(deadline) {
					t.Fatalf("it took more than %v until %s", limit, what)
				}
			}
		}
		for _, name := range topicNames("new", 0, 5) {
			topic := kafka.NewTopic{Name: name, Assignment: [][]ids.NodeID{{1, 2}}}
			wantErr(t, "create", first.backend.CreateTopics(c.ctx(), []kafka.NewTopic{topic}, false)[0].Err, nil)
			within(300*time.Millisecond, "the leader is published", func() bool {
				created, _ := first.meta.Image().Topic(name)
				return created.Partitions[0].Leader != 0
			})
			wantErr(t, "reassign", first.reassign(c.ctx(), name, 0, []ids.NodeID{1, 3}), nil)
			within(1500*time.Millisecond, "the move has ended", func() bool {
				moved, _ := first.meta.Image().Topic(name)
				return moved.Partitions[0].Target == nil
			})
		}
		if periodic := int(time.Since(begun)/time.Second) + 1; fullRounds > periodic {
			t.Errorf("%d rounds have visited all partitions, want at most %d", fullRounds, periodic)
		}
	})
}

// Deleted partitions keep no heap, apart from what the WAL knows about their last records.
func TestDeletedPartitionsKeepNoHeap(t *testing.T) {
	simulateWithoutOthers(t, func(t *testing.T) {
		const topics, partitions, keptBytesMax = 40, 100, 250
		b := &testNode{t: t, cfg: testConfig(t, vfs.OS())} // a disk in memory would count as heap
		b.cfg.DataDir, b.cfg.WAL = t.TempDir(), largeWAL
		wantErr(t, "format", Format(b.cfg.FS, b.cfg.DataDir, "bed", 1), nil)
		b.open()
		t.Cleanup(b.close)
		adm, names := b.admin(), topicNames("t", 0, topics)
		heap := func() int64 {
			pass(20 * time.Second) // until the periodic work has replaced its lists
			return liveHeap()
		}
		cycle := func(partitions int32) {
			created, err := adm.CreateTopics(testCtx(t), partitions, 1, nil, names...)
			wantErr(t, "create", cmp.Or(err, created.Error()), nil)
			pass(20 * time.Second)
			deleted, err := adm.DeleteTopics(testCtx(t), names...)
			wantErr(t, "delete", cmp.Or(err, deleted.Error()), nil)
		}
		cycle(1)
		before := heap()
		cycle(partitions)
		kept := (heap() - before) / (topics * partitions)
		t.Logf("a deleted partition keeps %d bytes", kept)
		if kept > keptBytesMax {
			t.Errorf("a deleted partition keeps %d bytes of heap, want at most %d", kept, keptBytesMax)
		}
	})
}

// The parts that list the replicas at a node's start must not keep them after their deletion.
func TestPartitionFromBeforeStartIsFreed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.topic("t", 1, 3)
		putMany(c, "t", 1, 10, 10, noProducer)
		c.stop(1)
		c.start(1)
		state := weak.Make(c.localReplica(1, "t").Partition)
		deleted, err := kadm.NewClient(c.client()).DeleteTopics(c.ctx(), "t")
		wantErr(t, "delete", cmp.Or(err, deleted.Error()), nil)
		pass(time.Minute) // until the periodic work has replaced its lists
		if liveHeap(); state.Value() != nil {
			t.Error("the deleted partition is still in the heap")
		}
	})
}

// The deletions of one request share their syncs, so a large request does not wait for one commit after another.
func TestDeletionsShareSyncs(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const topics, syncTime = 256, 10 * time.Millisecond
		var slow atomic.Bool
		b := newTestNode(t, largeLog, faulty(func(c vfs.Call) vfs.Fault {
			if slow.Load() && c.Op == vfs.OpDatasync {
				time.Sleep(syncTime)
			}
			return vfs.Fault{}
		}, nil))
		names := topicNames("t", 0, topics)
		createTopics(t, b.node, 1, names...)
		slow.Store(true)
		begun := time.Now()
		deleted, err := b.admin().DeleteTopics(testCtx(t), names...)
		wantErr(t, "delete", cmp.Or(err, deleted.Error()), nil)
		if syncs := time.Since(begun) / syncTime; syncs > topics/2 || b.node.replicas.Len() > 0 {
			t.Errorf("deleting %d topics has waited for %d syncs, and has left %d replicas", topics, syncs,
				b.node.replicas.Len())
		}
	})
}
