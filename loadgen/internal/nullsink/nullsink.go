// Package nullsink implements a minimal in-process broker that acknowledges every produce request and stores nothing.
// The rate that the load generator reaches against this sink is the generator's own capacity, including the client
// library, the kernel and the loopback network. The sink itself needs some time to read the bytes and parse the
// partition list, so the measured capacity is a lower bound.
package nullsink

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const frameMax = 256 << 20

// versions lists the newest supported version of each request. These are non-flexible versions, which are the cheapest
// to parse and support every codec.
var versions = map[kmsg.Key]int16{kmsg.Produce: 8, kmsg.Metadata: 8, kmsg.InitProducerID: 1, kmsg.ApiVersions: 2}

// Server is a fake broker that acknowledges all records and stores nothing.
type Server struct {
	lis        net.Listener
	partitions map[string]int // by topic
	buffer     int            // read buffer size of each connection, in bytes
	wg         sync.WaitGroup
}

// Start starts a fake broker whose topics have the given numbers of partitions.
func Start(partitions map[string]int, buffer int) (*Server, error) {
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("failed to start the null sink: %w", err)
	}
	s := &Server{lis: lis, partitions: partitions, buffer: buffer}
	s.wg.Go(func() {
		for {
			c, err := lis.Accept()
			if err != nil {
				return // the listener was closed
			}
			s.wg.Go(func() {
				s.serve(c)
				_ = c.Close() // the peer has disconnected or sent an invalid request
			})
		}
	})
	return s, nil
}

// Addr returns the broker's listen address.
func (s *Server) Addr() string { return s.lis.Addr().String() }

// Close stops listening and waits for the clients to disconnect.
func (s *Server) Close() error {
	err := s.lis.Close()
	s.wg.Wait()
	return err
}

// serve handles the requests of one connection in order, until it closes or sends an unsupported request.
func (s *Server) serve(c net.Conn) {
	r := bufio.NewReaderSize(c, s.buffer)
	var frame, out []byte
	var size [4]byte
	for {
		if _, err := io.ReadFull(r, size[:]); err != nil {
			return
		}
		want := int(binary.BigEndian.Uint32(size[:]))
		if want < 8 || want > frameMax {
			return
		}
		if cap(frame) < want {
			frame = make([]byte, want)
		}
		frame = frame[:want]
		if _, err := io.ReadFull(r, frame); err != nil {
			return
		}
		resp, ok := s.answer(frame)
		if !ok {
			return
		}
		if resp == nil { // a produce request with acks=0 gets no response
			continue
		}
		out = resp.AppendTo(append(out[:0], 0, 0, 0, 0, 0, 0, 0, 0))
		binary.BigEndian.PutUint32(out, uint32(len(out)-4))
		copy(out[4:8], frame[4:8]) // the correlation id
		if _, err := c.Write(out); err != nil {
			return
		}
	}
}

// answer decodes a request and returns its response. It returns nil, true for a request that needs no response.
func (s *Server) answer(frame []byte) (resp kmsg.Response, ok bool) {
	b := kbin.Reader{Src: frame}
	key, version := b.Int16(), b.Int16()
	b.Int32()
	b.NullableString()
	most, spoken := versions[kmsg.Key(key)]
	if !spoken || !b.Ok() {
		return nil, false
	}
	if version > most {
		v := kmsg.NewPtrApiVersionsResponse()
		v.ErrorCode = kerr.UnsupportedVersion.Code
		return v, kmsg.Key(key) == kmsg.ApiVersions // only ApiVersions gets a response if its version is too new
	}
	req := kmsg.RequestForKey(key)
	req.SetVersion(version)
	if req.ReadFrom(b.Src) != nil {
		return nil, false
	}
	switch q := req.(type) {
	case *kmsg.ProduceRequest:
		return acknowledge(q), true
	case *kmsg.MetadataRequest:
		return s.metadata(q), true
	case *kmsg.ApiVersionsRequest:
		v := q.ResponseKind().(*kmsg.ApiVersionsResponse)
		for key, most := range versions {
			k := kmsg.NewApiVersionsResponseApiKey()
			k.ApiKey, k.MaxVersion = int16(key), most
			v.ApiKeys = append(v.ApiKeys, k)
		}
		return v, true
	}
	v := req.ResponseKind().(*kmsg.InitProducerIDResponse)
	v.ProducerID = 1
	return v, true
}

// acknowledge returns a response that accepts every partition's records at offset 0, or nil at acks 0.
func acknowledge(q *kmsg.ProduceRequest) kmsg.Response {
	if q.Acks == 0 {
		return nil
	}
	v := q.ResponseKind().(*kmsg.ProduceResponse)
	for _, t := range q.Topics {
		rt := kmsg.NewProduceResponseTopic()
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			rp := kmsg.NewProduceResponseTopicPartition()
			rp.Partition = p.Partition
			rt.Partitions = append(rt.Partitions, rp)
		}
		v.Topics = append(v.Topics, rt)
	}
	return v
}

func (s *Server) metadata(q *kmsg.MetadataRequest) kmsg.Response {
	v := q.ResponseKind().(*kmsg.MetadataResponse)
	addr := s.lis.Addr().(*net.TCPAddr)
	b := kmsg.NewMetadataResponseBroker()
	b.NodeID = 0
	b.Host = addr.IP.String()
	b.Port = int32(addr.Port)
	v.Brokers, v.ControllerID = append(v.Brokers, b), 0
	for _, asked := range q.Topics {
		t := kmsg.NewMetadataResponseTopic()
		if t.Topic = asked.Topic; t.Topic == nil {
			continue
		}
		for i := range s.partitions[*t.Topic] {
			p := kmsg.NewMetadataResponseTopicPartition()
			p.Partition = int32(i)
			p.Replicas = []int32{0}
			p.ISR = []int32{0}
			t.Partitions = append(t.Partitions, p)
		}
		v.Topics = append(v.Topics, t)
	}
	return v
}
