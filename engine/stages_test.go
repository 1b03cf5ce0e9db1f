package engine

import (
	"math"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/variants"
	"dyno/internal/stages"
	"dyno/wal/vfs"
)

// slowReplies is a network on which a node calls wait before it writes to a client of the given address.
type slowReplies struct {
	Network
	addr string
	wait func()
}

type slowReplyListener struct {
	net.Listener
	wait func()
}

type slowReplyConn struct {
	net.Conn
	wait func()
}

func (n slowReplies) Listen(addr string) (net.Listener, error) {
	l, err := n.Network.Listen(addr)
	if addr == n.addr {
		l = slowReplyListener{l, n.wait}
	}
	return l, err
}

func (l slowReplyListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return slowReplyConn{c, l.wait}, err
}

func (c slowReplyConn) Write(p []byte) (int, error) {
	c.wait()
	return c.Conn.Write(p)
}

// stageDelays holds the milliseconds that a test adds to the leader's operations and to the followers' syncs.
type stageDelays struct {
	write, sync, followerSync, reply time.Duration
	batch                            variants.Batch
}

// stageMS holds the milliseconds that a request spent in each stage.
type stageMS [stages.Count]float64

// sampleStages produces to three delayed nodes until the leader has sampled n requests, and counts each split.
func sampleStages(t *testing.T, d stageDelays, n int64) map[stageMS]int {
	var leader atomic.Pointer[string] // the leader's address; nil while nothing is delayed
	c := newTestCluster(t, 3, func(cfg *Config) {
		addr := cfg.KafkaAddr
		wait := func(leading, following time.Duration) {
			if l := leader.Load(); l != nil && *l == addr {
				time.Sleep(leading * time.Millisecond)
			} else if l != nil {
				time.Sleep(following * time.Millisecond)
			}
		}
		cfg.Experiment = variants.Config{OnlyToMeasure: d.batch != "", Batch: d.batch}
		cfg.Network = slowReplies{cfg.Network, addr, func() { wait(d.reply, 0) }}
		cfg.FS = vfs.NewFaulty(cfg.FS, func(call vfs.Call) vfs.Fault {
			switch {
			case !strings.HasSuffix(call.Name, ".wal"):
			case call.Op == vfs.OpWrite:
				wait(d.write, 0)
			case call.Op == vfs.OpDatasync:
				wait(d.sync, d.followerSync)
			}
			return vfs.Fault{}
		})
	})
	c.topic("t", 1, 3)
	time.Sleep(5 * time.Second) // the cluster finishes its start
	at, cl := c.leader("t", 0)-1, c.client()
	leader.Store(&c.cfg[at].KafkaAddr)
	defer leader.Store(nil)
	seen, before := map[stageMS]int{}, stages.Band{}
	for sent := int64(0); before.Requests < n && sent < 2*n*stages.OneIn; sent++ {
		if err := cl.ProduceSync(c.ctx(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(150 * time.Millisecond) // the WAL writes the frame that confirms the sync
		var now stages.Band
		var took stageMS
		for _, b := range c.nodes[at].front.Stages() {
			now.Requests += b.Requests
			for s := range took {
				now.Seconds[s] += b.Seconds[s]
				took[s] = math.Round(1e3 * (now.Seconds[s] - before.Seconds[s]))
			}
		}
		if now.Requests > before.Requests {
			seen[took]++
		}
		before = now
	}
	return seen
}

// A delay appears in its own stage and in no other. The majority of the samples decides, because a single request can
// also wait for another write of the node, such as the allocation of its producer id.
func TestStagesLocateDelays(t *testing.T) {
	type split = stageMS
	for name, x := range map[string]struct {
		delays stageDelays
		want   split
	}{
		"queue":            {stageDelays{batch: variants.BatchWindow}, split{stages.Queue: 100}},
		"wal":              {stageDelays{write: 100}, split{stages.WAL: 100}},
		"sync":             {stageDelays{sync: 100}, split{stages.Sync: 100}},
		"replication":      {stageDelays{followerSync: 100}, split{stages.Replication: 100}},
		"response":         {stageDelays{reply: 100}, split{stages.Response: 100}},
		"faster followers": {stageDelays{sync: 100, followerSync: 60}, split{stages.Sync: 100}},
		"slower followers": {stageDelays{write: 10, sync: 20, followerSync: 60, reply: 40}, split{0, 10, 20, 30, 40}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if seen := sampleStages(t, x.delays, 7); seen[x.want] < 4 {
					t.Errorf("samples by their ms in each stage: %v, want %v", seen, x.want)
				}
			})
		})
	}
}

// A request for several partitions is one sample with the records of all its batches. A failed request is no sample.
func TestStagesInMetrics(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, func(c *Config) { c.FS = vfs.Slow(c.FS, time.Millisecond) })
		b.topic("t", 2)
		cl := b.client(byName())
		for _, second := range []int32{1, 7} { // partition 7 does not exist
			for range 10 * stages.OneIn {
				req := produceRequest("t", 0, testBatch(1, 100))
				req.Topics = append(req.Topics, produceRequest("t", second, testBatch(1, 100)).Topics...)
				if _, err := cl.Broker(1).Request(testCtx(t), req); err != nil {
					t.Fatal(err)
				}
			}
		}
		sums := map[string]float64{}
		for series, v := range b.metrics() {
			name, _, _ := strings.Cut(series, `{band="`)
			sums[name] += v
		}
		requests, records, seconds := sums[stages.MetricRequests], sums[stages.MetricRecords],
			sums[stages.MetricSeconds]
		if requests < 7 || requests > 13 || records != 2*requests || seconds <= 0 {
			t.Errorf("%v requests with %v records took %v s, want about 10 of 2 records", requests, records, seconds)
		}
	})
}
