package bench_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/dialer"
	"dyno/internal/memnet"
	"dyno/internal/sleep"
)

// trouble is a state of a simulated cluster.
type trouble int

const (
	healthy   trouble = iota
	hung              // broker 0 answers no produce request
	retrying          // broker 0 answers each batch with an error that clients retry
	down              // no broker can be reached
	rejecting         // each batch fails for good
	losing            // each batch is acknowledged, and is not stored
	slow              // each produce response takes slowResponse
	troubles
)

const slowResponse = 800 * time.Millisecond

// recordID identifies a record by bytes 8 to 32 of its value: run, producer, partition and sequence number.
type recordID [24]byte

// sighting is what the wire has shown of one record. The times count from the creation of the cluster.
type sighting struct{ intended, acked time.Duration }

// simCluster is a fake cluster with the topic t on an in-memory network, for use in a synctest bubble. It keeps a
// ledger of the produce traffic that shares nothing with the load generator.
type simCluster struct {
	*kfake.Cluster
	network memnet.Network
	latency time.Duration // of every produce response
	begun   time.Time
	relays  sync.WaitGroup

	mu      sync.Mutex
	trouble trouble
	ended   chan struct{}       // closed when the trouble ends
	conns   map[net.Conn]string // with the address of each
	ledger  map[recordID]*sighting
	codes   map[int16]int64 // in produce responses
}

func newSimCluster(t *testing.T, partitions int32, latency time.Duration) *simCluster {
	c := &simCluster{latency: latency, begun: time.Now(), ledger: map[recordID]*sighting{}, codes: map[int16]int64{},
		ended: make(chan struct{}), conns: map[net.Conn]string{}}
	c.Cluster = kfake.MustCluster(kfake.ListenFn(c.network.ListenOn), kfake.Ports(9092, 9093),
		kfake.SeedTopics(partitions, "t"))
	t.Cleanup(func() {
		c.set(down)
		c.Close()
		c.relays.Wait()
	})
	for p := range partitions {
		if err := c.MoveTopicPartition("t", p, p%2); err != nil {
			t.Fatal(err)
		}
	}
	during := func(tr trouble) func(kmsg.Request) bool { return func(kmsg.Request) bool { return c.has(tr) } }
	produce := []kmsg.Key{kmsg.Produce}
	c.Fault(kfake.Fault{Keys: produce, Nodes: []int32{0}, Err: kerr.NotLeaderForPartition, Count: -1,
		When: during(retrying)})
	c.Fault(kfake.Fault{Keys: produce, Err: kerr.InvalidRecord, Count: -1, When: during(rejecting)})
	c.ControlKey(int16(kmsg.Produce), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		return acknowledged(r.(*kmsg.ProduceRequest)), nil, c.has(losing)
	})
	return c
}

func acknowledged(request *kmsg.ProduceRequest) kmsg.Response {
	response := request.ResponseKind().(*kmsg.ProduceResponse)
	for _, topic := range request.Topics {
		answer := kmsg.ProduceResponseTopic{Topic: topic.Topic, TopicID: topic.TopicID}
		for _, p := range topic.Partitions {
			answer.Partitions = append(answer.Partitions, kmsg.NewProduceResponseTopicPartition())
			answer.Partitions[len(answer.Partitions)-1].Partition = p.Partition
		}
		response.Topics = append(response.Topics, answer)
	}
	return response
}

// context returns a context with which the load generator dials the cluster.
func (c *simCluster) context(t *testing.T) context.Context { return dialer.With(t.Context(), c.dial) }

func (c *simCluster) has(tr trouble) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.trouble == tr
}

func (c *simCluster) set(tr trouble) {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.ended)
	if c.trouble, c.ended = tr, make(chan struct{}); tr == down {
		for conn := range c.conns {
			_ = conn.Close()
		}
	}
}

// kill removes a broker, and breaks its connections.
func (c *simCluster) kill(broker int32) error {
	err := c.RemoveNode(broker)
	c.mu.Lock()
	defer c.mu.Unlock()
	for conn, address := range c.conns {
		if strings.HasSuffix(address, fmt.Sprint(9092+broker)) {
			_ = conn.Close()
		}
	}
	return err
}

// cause returns a command that causes a trouble for some time, or until it is undone if that time is 0.
func (c *simCluster) cause(tr trouble, length time.Duration) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		if c.set(tr); length > 0 && sleep.For(ctx, length) {
			c.set(healthy)
		}
		return "", nil
	}
}

// exchange is a request on its way.
type exchange struct {
	produce *kmsg.ProduceRequest // nil for other requests
	due     time.Time
}

func (c *simCluster) dial(ctx context.Context, network, address string) (net.Conn, error) {
	refused := &net.OpError{Op: "dial", Net: network, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
	if c.has(down) {
		return nil, refused
	}
	broker, err := c.network.DialContext(ctx, network, address)
	if err != nil {
		return nil, refused
	}
	client, near := net.Pipe()
	c.mu.Lock()
	if c.conns[near], c.conns[broker] = address, address; c.trouble == down {
		_ = near.Close()
	}
	c.mu.Unlock()
	const inFlightMax = 1 << 10
	requests, asked := make(chan []byte, inFlightMax), make(chan exchange, inFlightMax)
	closed, hangUp := context.WithCancel(context.Background())
	c.relays.Go(func() {
		defer close(requests)
		defer hangUp()
		for frame := readFrame(near); frame != nil; frame = readFrame(near) {
			requests <- frame
		}
	})
	c.relays.Go(func() {
		defer broker.Close()
		for frame := range requests {
			asked <- c.request(closed, frame, strings.HasSuffix(address, ":9092"))
			if closed.Err() == nil {
				_, _ = broker.Write(frame) // the other goroutines notice a closed connection
			}
		}
	})
	c.relays.Go(func() {
		defer near.Close()
		for frame := readFrame(broker); frame != nil; frame = readFrame(broker) {
			e := <-asked
			sleep.For(closed, time.Until(e.due))
			if _, err := near.Write(frame); err == nil && e.produce != nil {
				c.response(e.produce, frame)
			}
		}
	})
	return hungUp{client}, nil
}

// hungUp gives the errors of a pipe the type that the errors of a socket have, so that a client retries.
type hungUp struct{ net.Conn }

func (h hungUp) Write(p []byte) (int, error) {
	n, err := h.Conn.Write(p)
	return n, reset(err)
}

func (h hungUp) Read(p []byte) (int, error) {
	n, err := h.Conn.Read(p)
	return n, reset(err)
}

func reset(err error) error {
	if err == io.ErrClosedPipe {
		return &net.OpError{Op: "write", Err: net.ErrClosed}
	}
	return err
}

func readFrame(r io.Reader) []byte {
	frame := make([]byte, 4)
	if _, err := io.ReadFull(r, frame); err != nil {
		return nil
	}
	frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
	if _, err := io.ReadFull(r, frame[4:]); err != nil {
		return nil
	}
	return frame
}

// request enters the records of a produce request in the ledger, and holds the request while its broker hangs.
func (c *simCluster) request(ctx context.Context, frame []byte, toFirstBroker bool) (e exchange) {
	b := kbin.Reader{Src: frame[4:]}
	if b.Int16() != int16(kmsg.Produce) { // The clock would stand still for a client that retries without a pause.
		return exchange{due: time.Now().Add(time.Millisecond)}
	}
	e.produce = &kmsg.ProduceRequest{Version: b.Int16()}
	b.Int32()
	b.NullableString()
	kmsg.SkipTags(&b)
	_ = e.produce.ReadFrom(b.Src) // a wrong ledger fails the test
	c.mu.Lock()
	for _, p := range e.produce.Topics[0].Partitions { // the ledger is exact for loads with one topic
		c.each(p.Records, func(*sighting) {})
	}
	tr, ended := c.trouble, c.ended
	c.mu.Unlock()
	if tr == hung && toFirstBroker {
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
	if e.due = time.Now().Add(c.latency); tr == slow {
		e.due = time.Now().Add(slowResponse)
	}
	return e
}

func (c *simCluster) each(raw []byte, f func(*sighting)) {
	var batch kmsg.RecordBatch
	_ = batch.ReadFrom(raw)
	records, _ := kfake.BatchRecords(batch)
	for _, r := range records {
		if len(r.Value) < 40 {
			continue
		}
		id := recordID(r.Value[8:32])
		if c.ledger[id] == nil {
			c.ledger[id] = &sighting{intended: time.Duration(binary.LittleEndian.Uint64(r.Value[32:]))}
		}
		f(c.ledger[id])
	}
}

func (c *simCluster) response(request *kmsg.ProduceRequest, frame []byte) {
	response := request.ResponseKind().(*kmsg.ProduceResponse)
	_ = response.ReadFrom(frame[9:])
	c.mu.Lock()
	defer c.mu.Unlock()
	sent := request.Topics[0].Partitions
	for _, p := range response.Topics[0].Partitions {
		if c.codes[p.ErrorCode]++; p.ErrorCode != 0 {
			continue
		}
		i := slices.IndexFunc(sent,
			func(s kmsg.ProduceRequestTopicPartition) bool { return s.Partition == p.Partition })
		if i >= 0 {
			c.each(sent[i].Records, func(s *sighting) { s.acked = time.Since(c.begun) })
		}
	}
}

// stored returns how often the topic holds each record.
func (c *simCluster) stored(t *testing.T) map[recordID]int64 {
	copies, left := map[recordID]int64{}, int64(0)
	for _, p := range c.PartitionInfos("t") {
		left += p.HighWatermark
	}
	cl := c.client(t, kgo.ConsumeTopics("t"), kgo.KeepControlRecords())
	for left > 0 {
		cl.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) {
			if left--; !r.Attrs.IsControl() {
				copies[recordID(r.Value[8:32])]++
			}
		})
	}
	return copies
}
