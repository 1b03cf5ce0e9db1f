package kafka

import (
	"encoding/binary"
	"io"
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/partition"
)

// Duplicates in a request are answered once, so a small request cannot cause a large response.
func TestNamedAgain(t *testing.T) {
	_, n, addr := start(t)
	topic := n.add("t", 1)
	c := dial(t, addr)
	md := request[*kmsg.MetadataRequest](topic)
	md.Version = 12
	byID := kmsg.NewMetadataRequestTopic()
	byID.TopicID = topic.id
	md.Topics = append(md.Topics, md.Topics[0], byID, byID)
	if got := c.ask(md).(*kmsg.MetadataResponse).Topics; len(got) != 1 || got[0].TopicID != topic.id {
		t.Errorf("a topic named twice by name and twice by id: %+v", got)
	}
	dc := request[*kmsg.DescribeConfigsRequest](topic)
	dc.Version = 4
	dc.Resources = append(dc.Resources, dc.Resources[0], dc.Resources[0])
	if got := c.ask(dc).(*kmsg.DescribeConfigsResponse).Resources; len(got) != 1 || len(got[0].Configs) == 0 {
		t.Errorf("a resource named three times: %+v", got)
	}
}

// fetchAgain builds a long poll that lists the same partition n times.
func fetchAgain(topic *fakeTopic, n int) *kmsg.FetchRequest {
	req := fetchFrom(12, topic, 0, 0)
	req.MaxWaitMillis = 10_000
	for range n - 1 {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, req.Topics[0].Partitions[0])
	}
	return req
}

// A long poll watches a partition once, however often the request lists it.
func TestWatchedOnce(t *testing.T) {
	_, n, addr := start(t)
	topic := n.add("t", 1)
	p := topic.parts[0]
	watched := make(chan struct{})
	p.onWatch = watched
	c := dial(t, addr)
	req := fetchAgain(topic, 100)
	c.send(req)
	<-watched
	p.mu.Lock()
	watchers := len(p.watch)
	p.mu.Unlock()
	fill(p, 1)
	c.recv(req, 1)
	if watchers != 1 {
		t.Errorf("%d watchers of one poll", watchers)
	}
}

// countingNode counts how often a topic's view is built.
type countingNode struct {
	*fakeNode
	views atomic.Int32
}

func (n *countingNode) Topic(name string) (Topic, bool) {
	n.views.Add(1)
	return n.fakeNode.Topic(name)
}

// Reporting the leaders of many partitions looks up their topic only once.
func TestLeadersOfOneTopic(t *testing.T) {
	var counting *countingNode
	_, n, addr := start(t, func(c *Config) {
		counting = &countingNode{fakeNode: c.Backend.(*fakeNode)}
		c.Backend = counting
	})
	topic := n.add("t", 50)
	req := produceTo(12, topic, 0, -1, batch(1, 1, -1, -1, -1))
	for i, p := range topic.parts {
		p.leader = 2
		if i > 0 {
			rp := req.Topics[0].Partitions[0]
			rp.Partition = int32(i)
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, rp)
		}
	}
	resp := dial(t, addr).ask(req).(*kmsg.ProduceResponse)
	for _, p := range resp.Topics[0].Partitions {
		if code(p.ErrorCode) != codeNotLeader || p.CurrentLeader.LeaderID != 2 {
			t.Fatalf("%+v", p)
		}
	}
	if got := counting.views.Load(); got != 1 {
		t.Errorf("the topic was looked up %d times", got)
	}
}

// A Produce with many partitions counts with its size in memory until it is answered.
func TestManyPartitionsCount(t *testing.T) {
	s, n, addr := start(t, func(c *Config) { c.InflightBytesMax = 1 << 20 })
	topic := n.add("t", 1)
	req := produceTo(9, topic, 7, -1, nil)
	for range 5_000 { // 1.5 MB, in a frame of 35 KB
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, req.Topics[0].Partitions[0])
	}
	c := dial(t, addr)
	_ = c.nc.(*net.TCPConn).SetReadBuffer(4 << 10)
	one := frame(req, 1)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	for { // until TCP backpressure blocks the client
		_ = c.nc.SetWriteDeadline(time.Now().Add(300 * time.Millisecond))
		if _, err := c.nc.Write(one); err != nil {
			break
		}
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	if grown := int64(after.HeapAlloc) - int64(before.HeapAlloc); grown > 16<<20 {
		t.Errorf("%d MB for a client that does not read; %d requests wait", grown>>20,
			s.Snapshot().ConnectionLimitWaits)
	}
}

// A record with a future timestamp would stop retention from deleting any later record.
func TestTimesAhead(t *testing.T) {
	now := atomic.Int64{}
	now.Store(1_000_000)
	_, n, addr := start(t, func(c *Config) { c.NowMS = now.Load })
	topic := n.add("t", 1)
	p := topic.parts[0]
	c := dial(t, addr)
	at := func(ms int64) code {
		t.Helper()
		b := batch(1, 1, -1, -1, -1)
		// the record's timestamp; the header's maximum says there is none
		binary.BigEndian.PutUint64(b[27:], uint64(ms))
		binary.BigEndian.PutUint64(b[35:], ^uint64(0))
		e, _ := code1(t, c.ask(produceTo(9, topic, 0, -1, recrc(b))))
		return e
	}
	if e := at(1 << 50); e != codeNone {
		t.Errorf("without a limit: code %d", e)
	}
	p.change(func(s *partition.Settings) { s.FutureMS = 5000 })
	for ms, want := range map[int64]code{1_005_000: codeNone, 1_005_001: codeInvalidTimestamp,
		1 << 50: codeInvalidTimestamp, -1: codeNone} {
		if e := at(ms); e != want {
			t.Errorf("%d ms at 1,000,000: code %d, want %d", ms, e, want)
		}
	}
	now.Store(1_000_001)
	if e := at(1_005_001); e != codeNone {
		t.Errorf("a millisecond later: code %d", e)
	}
	p.change(func(s *partition.Settings) { s.AppendTime = true })
	if e := at(1 << 50); e != codeNone {
		t.Errorf("with the broker's time: code %d", e)
	}
}

// A client on a slow link receives a response even if that takes longer than WriteTimeout.
func TestSlowLink(t *testing.T) {
	cfg := Config{WriteTimeout: 30 * time.Second, FetchBytesMax: 8 << 20}
	inTime(t, cfg, func(t *testing.T, s *Server, n *fakeNode, dial func() net.Conn) {
		topic := n.add("t", 1)
		p := topic.parts[0]
		big := batch(1, 5<<20, -1, -1, -1)
		p.mu.Lock()
		p.batches, p.bases, p.next = [][]byte{big}, []ids.Offset{0}, 1
		p.commit()
		p.mu.Unlock()
		c := dialled(t, dial())
		_ = c.nc.SetDeadline(time.Time{})
		c.send(fetchFrom(12, topic, 0, 0))
		begun, got := time.Now(), 0
		buf := make([]byte, 64<<10) // read per second, so one write step takes 16 s
		for got < len(big) {
			time.Sleep(time.Second)
			synctest.Wait() // a write deadline at this instant must fire before the read
			k, err := io.ReadFull(c.nc, buf[:min(len(buf), len(big)-got)])
			got += k
			if err != nil {
				t.Fatalf("after %v and %d bytes: %v", time.Since(begun), got, err)
			}
		}
	})
}

// A draining broker is never chosen as the nearest replica, because its log does not grow.
func TestNearBrokersTakeNewRecords(t *testing.T) {
	cl := Cluster{Self: 1, Brokers: []Broker{{ID: 1}, {ID: 2, Rack: "r"}, {ID: 3, Rack: "r", Draining: true},
		{ID: 4, Rack: "r", Fenced: true}}}
	if got := nearBrokers(cl, []byte("r")); len(got[0]) != 1 || got[0][0] != 2 {
		t.Errorf("nearby brokers are %v, want 2", got)
	}
}
