package engine

import (
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/simdisk"
	"dyno/wal/vfs"
)

// throttledNetwork limits how many bytes per second a node reads from each connection that it accepts.
type throttledNetwork struct {
	Network
	rate *atomic.Int64 // 0 for no limit
}

type throttledListener struct {
	net.Listener
	rate *atomic.Int64
}

type throttledConn struct {
	net.Conn
	rate *atomic.Int64
}

func (n throttledNetwork) Listen(addr string) (net.Listener, error) {
	l, err := n.Network.Listen(addr)
	return throttledListener{l, n.rate}, err
}

func (l throttledListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return throttledConn{c, l.rate}, nil
}

func (c throttledConn) Read(b []byte) (int, error) {
	rate := c.rate.Load()
	if rate == 0 {
		return c.Conn.Read(b)
	}
	n, err := c.Conn.Read(b[:min(len(b), 16<<10)])
	time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
	return n, err
}

// flood sends batches of 100 KB to a partition of the topic logs, until the connection closes.
func flood(wg *sync.WaitGroup, conn net.Conn, partition int32, acks int16) {
	req := produceRequest("logs", partition, testBatch(1, 100_000))
	req.Version, req.Acks, req.TimeoutMillis = 9, acks, 60_000
	frame := new(kmsg.RequestFormatter).AppendRequest(nil, req, 1)
	wg.Go(func() { _, _ = io.Copy(io.Discard, conn) })
	wg.Go(func() {
		for err := error(nil); err == nil; time.Sleep(10 * time.Millisecond) {
			_, err = conn.Write(frame)
		}
	})
}

// overloadBed is a cluster on a simulated clock, whose nodes have the memory of a container of 512 MiB. Node 1 leads
// the topics logs and orders.
type overloadBed struct {
	*testCluster
	producer *kgo.Client
}

// overloadShape describes the producers that overload the topic logs.
type overloadShape struct {
	acks                int16
	partitions, clients int32
	nodes               []ids.NodeID // the replicas of each partition
}

func newOverloadBed(t *testing.T, shape overloadShape, set func(*Config)) *overloadBed {
	b := &overloadBed{}
	b.testCluster = newTestCluster(t, 3, func(c *Config) {
		c.Limits.MemoryBytes, c.WAL = 512<<20/100*heapPercent, WALConfig{SegmentBytes: 4 << 20, BudgetBytes: 1 << 30}
	}, set)
	b.options = []kgo.Opt{withoutDelay(t)}
	b.createTopicOn("orders", 1, 2)
	if _, err := b.nodes[0].meta.Change(b.ctx(), &metadata.CreateTopic{Name: "logs", ID: ids.TopicID{'l'},
		Partitions: slices.Repeat([][]ids.NodeID{shape.nodes}, int(shape.partitions))}); err != nil {
		t.Fatal(err)
	}
	pass(time.Second)
	b.producer = b.client(kgo.ProducerLinger(0), kgo.DisableIdempotentWrite(),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	b.p99(1) // the producer connects
	return b
}

// overload starts the producers of logs, and returns when they have filled the queues.
func (b *overloadBed) overload(shape overloadShape) {
	var clients sync.WaitGroup
	b.t.Cleanup(clients.Wait)
	for i := range shape.clients {
		conn, err := networkOf(b.t).Dial(b.ctx(), b.cfg[0].KafkaAddr)
		if err != nil {
			b.t.Fatal(err)
		}
		b.t.Cleanup(func() { _ = conn.Close() })
		flood(&clients, conn, i%shape.partitions, shape.acks)
	}
	pass(2 * time.Second)
}

// p99 writes large records to orders, one at a time.
func (b *overloadBed) p99(records int) time.Duration {
	var took []time.Duration
	for range records {
		from, record := time.Now(), &kgo.Record{Topic: "orders", Value: make([]byte, 120_000)}
		if err := b.producer.ProduceSync(b.ctx(), record).FirstErr(); err != nil {
			b.t.Fatal(err)
		}
		took = append(took, time.Since(from))
		time.Sleep(47 * time.Millisecond)
	}
	slices.Sort(took)
	return took[(records*99+99)/100-1]
}

// burst returns how long orders takes to commit many batches that arrive together.
func (b *overloadBed) burst() time.Duration {
	const batches = 10
	done, from := make(hosting.Submitted, batches), time.Now()
	for range batches {
		a := &partition.Append{Reply: done}
		a.Data, a.Wait = testBatch(1, 100_000), replica.WaitCommit
		if err := b.localReplica(1, "orders").Append(a); err != nil {
			b.t.Fatal(err)
		}
	}
	for range batches {
		if err := <-done; err != nil {
			b.t.Fatal(err)
		}
	}
	return time.Since(from)
}

// wantBackpressure checks that the producers of logs wait, and get no error.
func (b *overloadBed) wantBackpressure() {
	s := b.nodes[0].front.Snapshot()
	if s.BytesInFlight < 10<<20 || s.Errors[kerr.NotEnoughReplicas.Code] > 0 || len(s.Closed) > 0 {
		b.t.Errorf("the topic is not overloaded, or its producers got errors: %+v", s)
	}
}

// The other replica of logs is behind a link of 500 KB/s. Overloading logs at most doubles the p99 of orders.
func TestOverloadedTopicDelaysNoOtherTopic(t *testing.T) {
	const syncTime = time.Millisecond
	nodes := []ids.NodeID{1, 3}
	for _, shape := range []overloadShape{{-1, 2, 8, nodes}, {1, 100, 100, nodes}} {
		t.Run(fmt.Sprint("acks=", shape.acks), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rate := new(atomic.Int64)
				b := newOverloadBed(t, shape, func(c *Config) {
					if c.FS = vfs.Slow(c.FS, syncTime); c.RaftAddr == c.Peers[2].Raft {
						c.Network = throttledNetwork{c.Network, rate}
					}
				})
				quiet, quietBurst := b.p99(10), b.burst()
				rate.Store(500_000)
				defer rate.Store(0)
				b.overload(shape)
				beside := b.p99(100)
				if t.Logf("p99: %v alone, and %v beside the overloaded topic", quiet, beside); beside > 2*quiet {
					t.Error("the p99 has more than doubled")
				}
				if burst := min(b.burst(), b.burst()); burst > quietBurst+2*syncTime {
					t.Errorf("a burst took %v instead of %v", burst, quietBurst)
				}
				b.wantBackpressure()
			})
		})
	}
}

// The topic logs saturates a disk of 10 MB/s. A record of orders waits for two frames of 100 ms, although the WAL's
// queue has room for 8 MiB, and 20 MB wait in the queues of logs.
func TestOverloadedTopicSharesTheDisk(t *testing.T) {
	for _, shape := range []overloadShape{{-1, 1, 8, []ids.NodeID{1}}, {-1, 4, 8, []ids.NodeID{1, 3}}} {
		t.Run(fmt.Sprint(shape.partitions, " partitions"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newOverloadBed(t, shape, func(c *Config) {
					c.WAL.SegmentBytes = 16 << 20
					c.FS = vfs.Limited(c.FS, simdisk.New(simdisk.Limits{BytesPerSecond: 10e6, CacheBytes: 256 << 20}))
				})
				b.overload(shape)
				pass(3 * time.Second) // the nodes learn the limit of their disks
				var took []time.Duration
				for range 15 {
					took = append(took, b.p99(1))
				}
				slices.Sort(took)
				if t.Logf("the records took %v", took); took[7] > 400*time.Millisecond || took[14] > 2*time.Second {
					t.Error("orders waits behind the backlog of logs")
				}
				b.wantBackpressure()
			})
		})
	}
}
