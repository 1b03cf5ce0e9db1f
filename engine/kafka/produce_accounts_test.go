package kafka

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/internal/sleep"
)

const (
	overloadBudget = 4 << 20
	healthyDelay   = time.Millisecond
)

// overload is a server on a simulated clock, whose partitions store their batches through links of a given speed.
type overload struct {
	*fakeNode
	t      *testing.T
	server *Server
	pipes  *pipes
	parts  sync.Map // *fakePart → *linkedPart
	ctx    context.Context
	wg     sync.WaitGroup

	stored, refused atomic.Int64 // the batches that slow links have stored, and the refusals of flooding clients
}

// linkedPart is a partition whose second replica is on the given peer. It does not keep its batches.
type linkedPart struct {
	*fakePart
	topic *fakeTopic
	peer  ids.NodeID
	link  chan *partition.Append
}

func (p *linkedPart) Append(a *partition.Append) error { p.link <- a; return nil }
func (p *linkedPart) TopicOf() (string, ids.TopicID)   { return p.topic.name, p.topic.id }
func (p *linkedPart) Nodes() map[ids.ReplicaID]ids.NodeID {
	return map[ids.ReplicaID]ids.NodeID{1: 1, 2: p.peer}
}

func (o *overload) Partition(topic []byte, index ids.Partition) (Partition, error) {
	return o.linked(o.fakeNode.Partition(topic, index))
}

func (o *overload) PartitionByID(id ids.TopicID, index ids.Partition) (Partition, error) {
	return o.linked(o.fakeNode.PartitionByID(id, index))
}

func (o *overload) linked(p Partition, err error) (Partition, error) {
	if linked, ok := o.parts.Load(p); ok {
		return linked.(*linkedPart), nil
	}
	return p, err
}

// onOverload runs a scenario. Afterwards the links become fast, and the server must have released all memory.
func onOverload(t *testing.T, cfg Config, scenario func(*overload)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		o := &overload{fakeNode: newFakeNode(t), t: t, pipes: &pipes{make(chan net.Conn)}, ctx: ctx}
		cfg.Listener, cfg.Backend, cfg.SlabBytes = o.pipes, o, slabBytesMin
		cfg.BrokerBytesMax, cfg.InflightBytesMax, cfg.Acks0BytesMax = overloadBudget, overloadBudget/6, overloadBudget/6
		var err error
		if o.server, err = Serve(cfg); err != nil {
			t.Fatal(err)
		}
		defer o.close(cancel)
		scenario(o)
	})
}

func (o *overload) close(speedUp func()) {
	_ = o.server.Close()
	speedUp()
	time.Sleep(time.Second)
	if s := o.server.Snapshot(); s.BytesInFlight != 0 || s.Acks0BytesInFlight != 0 || s.PartialBytesInFlight != 0 {
		o.t.Errorf("bytes stay reserved: %+v", s)
	}
	for i := range o.server.ledger {
		for j := range o.server.ledger[i] {
			if c := &o.server.ledger[i][j]; c.all.Load() != 0 || c.acks0.Load() != 0 {
				o.t.Errorf("counter %d of table %d keeps %d and %d bytes", j, i, c.all.Load(), c.acks0.Load())
			}
		}
	}
	links := map[chan *partition.Append]bool{}
	for _, p := range o.parts.Range {
		links[p.(*linkedPart).link] = true
	}
	for link := range links {
		close(link)
	}
	o.wg.Wait()
}

// link returns a queue that stores the given number of bytes per second. With 0, each batch takes healthyDelay.
func (o *overload) link(rate int) chan *partition.Append {
	link := make(chan *partition.Append, 1<<12)
	o.wg.Go(func() {
		for a := range link {
			if rate == 0 {
				time.AfterFunc(healthyDelay, func() { a.Reply.Appended(a) })
				continue
			}
			sleep.For(o.ctx, time.Duration(len(a.Data))*time.Second/time.Duration(rate))
			o.stored.Add(1)
			a.Reply.Appended(a)
		}
	})
	return link
}

// place puts a partition behind a link.
func (o *overload) place(topic *fakeTopic, index int, peer ids.NodeID, link chan *partition.Append) {
	o.parts.Store(topic.parts[index], &linkedPart{topic.parts[index], topic, peer, link})
}

// topic adds a topic whose partitions are all behind one link.
func (o *overload) topic(name string, partitions int, peer ids.NodeID, link chan *partition.Append) *fakeTopic {
	topic := o.add(name, partitions)
	for i := range partitions {
		o.place(topic, i, peer, link)
	}
	return topic
}

func (o *overload) dial() *raw {
	client, server := net.Pipe()
	o.pipes.conns <- server
	o.t.Cleanup(func() { _ = client.Close() })
	return dialled(o.t, client)
}

// flood sends a request over and over on a new connection, without waiting for the responses.
func (o *overload) flood(req *kmsg.ProduceRequest) {
	c, bytes := o.dial(), frame(req, 1)
	o.wg.Go(func() {
		for err := error(nil); err == nil; {
			_, err = c.nc.Write(bytes)
			time.Sleep(healthyDelay)
		}
	})
	o.wg.Go(func() {
		for b, err := c.next(1); err == nil; b, err = c.next(1) {
			for _, topic := range parse(o.t, req, b).(*kmsg.ProduceResponse).Topics {
				for _, p := range topic.Partitions {
					if code(p.ErrorCode) == codeNotEnoughReplicas {
						o.refused.Add(1)
					}
				}
			}
		}
	})
}

// slowest returns the longest time that one of several large and small batches takes on a new connection.
func (o *overload) slowest(topic *fakeTopic, acks int16) (most time.Duration) {
	c := o.dial()
	_ = c.nc.SetDeadline(time.Now().Add(25 * time.Second))
	for _, size := range slices.Repeat([]int{100_000, 100}, 5) {
		req, from := produceTo(9, topic, 0, acks, batch(1, size, -1, -1, -1)), time.Now()
		if acks == 0 { // the next response waits until the batch is stored
			c.send(req)
			c.ask(kmsg.NewPtrApiVersionsRequest())
		} else if e, _ := code1(o.t, c.ask(req)); e != codeNone {
			o.t.Errorf("the healthy topic got code %d", e)
		}
		most = max(most, time.Since(from))
		time.Sleep(170 * time.Millisecond)
	}
	return most
}

const floodClients, slowRate = 120, 200_000

type batchKey struct {
	topic *fakeTopic
	index int32
}

// Each shape returns the partitions of a client's requests. The healthy link leads to node 2.
var overloadShapes = map[string]func(o *overload, healthy chan *partition.Append) func(client int) []batchKey{
	"one partition on the same nodes": func(o *overload, _ chan *partition.Append) func(int) []batchKey {
		topic := o.topic("slow", 1, 2, o.link(slowRate))
		return func(int) []batchKey { return []batchKey{{topic, 0}} }
	},
	"one topic on the same nodes": func(o *overload, _ chan *partition.Append) func(int) []batchKey {
		topic := o.topic("slow", floodClients, 2, o.link(slowRate))
		return func(i int) []batchKey { return []batchKey{{topic, int32(i)}} }
	},
	"many topics behind three slow peers": func(o *overload, _ chan *partition.Append) func(int) []batchKey {
		links := []chan *partition.Append{o.link(slowRate), o.link(slowRate), o.link(slowRate)}
		return func(i int) []batchKey {
			return []batchKey{{o.topic(fmt.Sprint("slow", i), 1, ids.NodeID(3+i%3), links[i%3]), 0}}
		}
	},
	"the last partition of a topic": func(o *overload, healthy chan *partition.Append) func(int) []batchKey {
		topic := o.topic("slow", 3, 2, healthy)
		o.place(topic, 2, 3, o.link(slowRate))
		return func(int) []batchKey { return []batchKey{{topic, 0}, {topic, 1}, {topic, 2}} }
	},
	"behind a healthy topic in each request": func(o *overload, healthy chan *partition.Append) func(int) []batchKey {
		slow := o.topic("slow", 1, 3, o.link(slowRate))
		return func(i int) []batchKey {
			return []batchKey{{o.topic(fmt.Sprint("own", i), 1, 2, healthy), 0}, {slow, 0}}
		}
	},
}

// However slow partitions are overloaded, another topic keeps its latency, and the slow partitions make progress.
func TestSlowPartitionsDelayNoOtherTopic(t *testing.T) {
	for name, shape := range overloadShapes {
		for _, acks := range []int16{-1, 1, 0} {
			for _, size := range []int{6_000, 60_000} { // frames in a shared read buffer, and in their own buffers
				t.Run(fmt.Sprintf("%s/acks=%d/%d bytes", name, acks, size), func(t *testing.T) {
					onOverload(t, Config{}, func(o *overload) {
						link := o.link(0)
						healthy, targets := o.topic("healthy", 1, 2, link), shape(o, link)
						for i := range floodClients {
							list := targets(i)
							records := batch(1, size/len(list), -1, -1, -1)
							req := produceTo(int16(8+i%6), list[0].topic, list[0].index, acks, records)
							for _, to := range list[1:] {
								more := produceTo(9, to.topic, to.index, acks, records)
								req.Topics = append(req.Topics, more.Topics...)
							}
							o.flood(req)
							time.Sleep(healthyDelay / 4)
						}
						time.Sleep(time.Second)
						before := o.stored.Load()
						if took := o.slowest(healthy, acks); took > healthyDelay {
							o.t.Errorf("a batch of the healthy topic took %v instead of %v", took, healthyDelay)
						}
						s := o.server.Snapshot()
						if o.stored.Load() < before+3 || s.PartitionBytesWaits+s.Acks0BytesLimitWaits == 0 {
							o.t.Errorf("the slow partitions are stuck or not overloaded: %+v", s)
						}
						// Only the first requests of a connection can hide a slow partition. A client with acks=0 would
						// not send a refused batch again.
						hidden := name == "behind a healthy topic in each request"
						n := o.refused.Load() + s.Closed["acks0_error"]
						if n > 0 && (!hidden || acks == 0) || n > floodClients {
							o.t.Errorf("%d batches were refused", n)
						}
					})
				})
			}
		}
	}
}

// The producers of an overloaded partition take turns, whatever the sizes of their requests are.
func TestWaitingProducersTakeTurns(t *testing.T) {
	onOverload(t, Config{}, func(o *overload) {
		slow := o.topic("slow", 1, 3, o.link(1<<20))
		for range 10 {
			o.flood(produceTo(9, slow, 0, -1, batch(1, 5000, -1, -1, -1)))
		}
		time.Sleep(time.Second)
		if took := o.slowest(slow, -1); took > 2*time.Second {
			o.t.Errorf("a batch took %v, but the partition's share lasts for about a second", took)
		}
	})
}

// A request that waits for a stuck partition has no effect, and keeps its connection only until the client has given
// up, or until another client needs the connection.
func TestWaitingProducersReleaseTheirConnections(t *testing.T) {
	for _, acks := range []int16{-1, 0} {
		onOverload(t, Config{ConnectionsMax: 40}, func(o *overload) {
			stuck, healthy := o.topic("stuck", 1, 3, o.link(1)), o.topic("healthy", 1, 2, o.link(0))
			for range 40 {
				o.flood(produceTo(9, stuck, 0, acks, batch(1, 60_000, -1, -1, -1)))
				synctest.Wait()
			}
			time.Sleep(o.server.cfg.StallTimeout + time.Second)
			batches := o.server.Snapshot().Batches
			if took := o.slowest(healthy, acks); took > healthyDelay || o.server.Snapshot().Closed["overloaded"] != 1 {
				o.t.Errorf("a new client waited %v; closed: %v", took, o.server.Snapshot().Closed)
			}
			time.Sleep(2 * o.server.cfg.RequestTimeout)
			want := int64(40)
			if acks == 0 { // the client would not send its records again
				want = 1
			}
			if s := o.server.Snapshot(); s.Closed["overloaded"] != want || s.Batches != batches+10 {
				o.t.Errorf("acks=%d: %d more batches; closed: %v", acks, s.Batches-batches, s.Closed)
			}
		})
	}
}

// Consumers on slow links delay neither a running consumer nor, once their pace is known, a new consumer.
func TestSlowConsumersDelayNoOtherConsumer(t *testing.T) {
	const budget, bytesPerSecond = 1 << 20, 40_000
	inTime(t, Config{FetchBrokerBytesMax: budget}, func(t *testing.T, s *Server, n *fakeNode, dial func() net.Conn) {
		topic := n.add("t", 1)
		fill(topic.parts[0], 1000)
		req := fetchFrom(12, topic, 0, 0)
		req.MaxWaitMillis, req.MaxBytes = 500, budget/32
		wantAtOnce := func(who string, c *raw) {
			from := time.Now()
			if p := part1(t, c.ask(req)); len(p.RecordBatches) == 0 || time.Since(from) > 0 {
				t.Errorf("%s got %d bytes after %v", who, len(p.RecordBatches), time.Since(from))
			}
		}
		running := dialled(t, dial())
		wantAtOnce("the first consumer", running)
		var received atomic.Int64
		for range 60 {
			nc := dial()
			go func() {
				for size := make([]byte, 4); ; {
					_, _ = nc.Write(frame(req, 1))
					if _, err := io.ReadFull(nc, size); err != nil {
						return
					}
					left := int64((&dec{b: size}).i32())
					sleep.For(t.Context(), time.Duration(left)*time.Second/bytesPerSecond)
					n, _ := io.CopyN(io.Discard, nc, left)
					received.Add(n)
				}
			}()
		}
		for range 20 {
			time.Sleep(330 * time.Millisecond)
			wantAtOnce("the running consumer", running)
		}
		before := received.Load()
		for range 10 {
			time.Sleep(330 * time.Millisecond)
			wantAtOnce("a new consumer", dialled(t, dial()))
		}
		got := s.Snapshot()
		if received.Load() < before+budget || len(got.Closed) > 0 || got.FetchBytesLimitWaits == 0 {
			t.Errorf("the slow consumers got %d bytes: %+v", received.Load()-before, got)
		}
	})
}
