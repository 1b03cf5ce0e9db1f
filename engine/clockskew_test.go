package engine

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/replica"
)

// shiftedClock provides Config.Now. It returns the test's time plus an offset that the test sets.
type shiftedClock struct{ offset atomic.Int64 }

func (c *shiftedClock) now() time.Time { return time.Now().Add(time.Duration(c.offset.Load())) }

// TestClusterClockJump moves the wall clock of a leader, one of three nodes, 200 hours forward and then 400 hours back.
// The jumps must not cause an election, fence a node, interrupt a producer, expire records or producer state, or affect
// LogAppendTime. The records do expire when all clocks pass the retention time.
func TestClusterClockJump(t *testing.T) {
	simulate(t, func(t *testing.T) {
		logs := &logBuffer{}
		clocks := map[ids.NodeID]*shiftedClock{}
		c := newTestCluster(t, 3, smallLog, func(cfg *Config) {
			clock := &shiftedClock{}
			clocks[ids.NodeID(len(clocks)+1)] = clock
			cfg.Now, cfg.Log = clock.now, logs.logger()
			cfg.Limits.RetentionEvery = time.Hour // the test runs retention itself
		})
		c.topic("t", 3, 3)
		hour := []string{"retention.ms", "3600000"}
		c.topic("hour", 1, 3, hour...)
		c.topic("between", 2, 3) // so that the next topic has the same preferred leader as "hour"
		c.topic("append", 1, 3, append(hour, "message.timestamp.type", "LogAppendTime")...)
		bad := c.awaitPreferredLeader("hour")
		if other := c.awaitPreferredLeader("append"); other != bad {
			t.Fatalf("the topics prefer nodes %d and %d, want the same node", bad, other)
		}
		node := c.nodes[bad-1]
		p := c.startProducer("t", 0)
		c.produce("hour", 0, 100)
		c.sendSequenced("hour", bad, 100)
		before := c.terms()

		for i, by := range []time.Duration{200 * time.Hour, -200 * time.Hour} {
			clocks[bad].offset.Store(int64(by))
			until(t, "the clock jump is detected", func() bool { return node.clock.jumps.Load() == int64(i+1) })
			until(t, "the clock skew is measured", func() bool {
				return node.raft.Clock().Off.Round(time.Minute) == by
			})
			p.awaitMore(500)
			c.wantAppendTime("append", i)
			c.runRetention()
			if start, end := c.offsets("hour", 0); start != 0 || end != 101 {
				t.Errorf("a clock off by %v: the log is [%d, %d), want [0, 101)", by, start, end)
			}
			if start, _ := c.offsets("append", 0); start != 0 {
				t.Errorf("clock off by %v: LogAppendTime records were deleted up to offset %d", by, start)
			}
			c.sendSequenced("hour", bad, 100) // the producer state has not expired, so this is a duplicate
		}
		logs.await(t, fmt.Sprintf(`level=WARN msg="the wall clock jumped" node=%d by=200h0m`, bad))
		logs.await(t, fmt.Sprintf(`level=WARN msg="the wall clock jumped" node=%d by=-400h0m`, bad))
		logs.await(t, fmt.Sprintf(
			`level=WARN msg="clock skew detected; using cluster time" node=%d by=`, bad))
		m := (&testNode{t: t, node: node}).metrics()
		if m["dyno_clock_jumps_total"] != 2 || m["dyno_clock_ahead_seconds"] > -719_000 {
			t.Errorf("%v jumps, %v seconds ahead", m["dyno_clock_jumps_total"], m["dyno_clock_ahead_seconds"])
		}
		if now := c.terms(); now != before {
			t.Errorf("terms and leaders changed from %s to %s", before, now)
		}
		for _, b := range c.nodes[bad%3].meta.Image().Brokers() {
			if !b.Taking() {
				t.Errorf("node %d was fenced", b.Node)
			}
		}
		c.consume("t", p.stop())

		for _, clock := range clocks {
			clock.offset.Store(int64(2 * time.Hour))
		}
		until(t, "the records expire once all clocks pass the retention time", func() bool {
			c.runRetention()
			start, _ := c.offsets("hour", 0)
			return start == 101
		})
	})
}

// runRetention runs one round of retention on every node.
func (c *testCluster) runRetention() {
	for _, n := range c.nodes {
		n.retention.Round(c.ctx())
	}
}

// transferLeadership makes a node the leader of partition 0 of a topic.
func (c *testCluster) transferLeadership(topic string, id ids.NodeID) {
	c.t.Helper()
	until(c.t, fmt.Sprintf("%s is led by node %d", topic, id), func() bool {
		leader := c.leader(topic, 0)
		if leader == id {
			return true
		}
		h := c.localReplica(leader, topic)
		for r, node := range h.Nodes() {
			if node == id {
				_ = h.Group.Transfer(r) // retried on the next poll
			}
		}
		return false
	})
}

// localReplica returns a node's replica of partition 0.
func (c *testCluster) localReplica(id ids.NodeID, topic string) *hosting.Replica {
	t, _ := c.nodes[id-1].meta.Image().Topic(topic)
	return c.nodes[id-1].replicas.Directory.ByID(t.ID, 0)
}

// follows reports whether node id considers leader to be the leader of partition 0 of a topic.
func (c *testCluster) follows(id ids.NodeID, topic string, leader ids.NodeID) bool {
	if t, ok := c.nodes[id-1].meta.Image().Topic(topic); !ok || c.nodes[id-1].replicas.Directory.ByID(t.ID, 0) == nil {
		return false // the node does not know the topic yet, or is still opening the replica
	}
	h := c.localReplica(id, topic)
	l, _ := h.Leader()
	return l == leader
}

// terms lists the group, node and term of every leader.
func (c *testCluster) terms() string {
	out := ""
	for _, n := range c.nodes {
		for _, s := range n.raft.List() {
			if s.State == replica.Leader {
				out += fmt.Sprintf("[group %d node %d term %d]", s.Group, n.ID(), s.Term)
			}
		}
	}
	return out
}

// offsets returns the start and end offsets of a partition, as its leader reports them.
func (c *testCluster) offsets(topic string, p int32) (start, end int64) {
	c.t.Helper()
	adm := kadm.NewClient(c.client())
	s, err := adm.ListStartOffsets(c.ctx(), topic)
	if err == nil {
		err = s.Error()
	}
	e, err2 := adm.ListEndOffsets(c.ctx(), topic)
	if err != nil || err2 != nil || e.Error() != nil {
		c.t.Fatal(err, err2, e.Error())
	}
	return s[topic][p].Offset, e[topic][p].Offset
}

// sendSequenced sends the first batch of an idempotent producer to partition 0 and expects base offset want. If the
// batch is already in the log, the request is a duplicate.
func (c *testCluster) sendSequenced(topic string, leader ids.NodeID, want int64) {
	c.t.Helper()
	resp, err := c.client(byName()).Broker(int(leader)).Request(c.ctx(),
		produceRequest(topic, 0, sequenced(1, 777, 0, 0)))
	if err != nil {
		c.t.Fatal(err)
	}
	got := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	wantCode(c.t, "a sequenced batch", got.ErrorCode, nil)
	if got.BaseOffset != want {
		c.t.Errorf("a sequenced batch is at %d, want %d", got.BaseOffset, want)
	}
}

// wantAppendTime produces one record to a LogAppendTime topic. It checks that the record has offset at and a timestamp
// close to the test's time.
func (c *testCluster) wantAppendTime(topic string, at int) {
	c.t.Helper()
	c.produce(topic, at, 1)
	h := c.localReplica(c.leader(topic, 0), topic)
	o, err := h.MaxTime()
	if err != nil {
		c.t.Fatal(err)
	}
	if off := time.Since(time.UnixMilli(o.TimestampMS)); off.Abs() > time.Minute || o.Offset != ids.Offset(at) {
		c.t.Errorf("LogAppendTime at offset %d is off by %v", o.Offset, off)
	}
}
