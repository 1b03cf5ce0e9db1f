// Package faultproxy lets a test delay or change the responses of a fake Kafka cluster on their way to the client.
package faultproxy

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/sleep"
)

// Fault may change the response of a broker, and returns how long the response is delayed. The calls are serialised.
type Fault func(broker int32, response kmsg.Response) time.Duration

// Listen opens the listener of a broker, as net.Listen does.
type Listen func(network, address string) (net.Listener, error)

// Option returns an option of one cluster that passes every response through a fault. The test must close the cluster.
func Option(t testing.TB, listen Listen, fault Fault) kfake.Opt {
	return Timed(t, listen, fault, func(kmsg.Key, time.Duration) {})
}

// Timed is like Option, but also reports how long each request has really taken, from its arrival until its response
// leaves. A busy machine makes that longer than the fault's delay. The reports are serialised with the faults.
func Timed(t testing.TB, listen Listen, fault Fault, took func(kmsg.Key, time.Duration)) kfake.Opt {
	p, brokers := &proxy{fault: fault, took: took}, int32(0)
	t.Cleanup(p.relays.Wait)
	return kfake.ListenFn(func(network, address string) (net.Listener, error) {
		l, err := listen(network, address)
		brokers++
		return &faultyListener{l, p, brokers - 1, t.Context().Done()}, err
	})
}

// proxy owns the goroutines that relay the connections.
type proxy struct {
	mu     sync.Mutex
	fault  Fault                         // guarded by mu
	took   func(kmsg.Key, time.Duration) // guarded by mu
	relays sync.WaitGroup
}

type faultyListener struct {
	net.Listener
	*proxy
	broker int32
	done   <-chan struct{}
}

// inFlightMax limits the requests and the delayed responses of a connection.
const inFlightMax = 1024

type request struct {
	key     kmsg.Key
	version int16
	arrived time.Time
}

type delayed struct {
	request
	frame []byte
	due   time.Time
}

func (l *faultyListener) Accept() (net.Conn, error) {
	client, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	near, far := net.Pipe()
	asked, out := make(chan request, inFlightMax), make(chan delayed, inFlightMax)
	open, hangUp := context.WithCancel(context.Background())
	l.relays.Go(func() {
		select {
		case <-open.Done():
		case <-l.done:
		}
		_, _ = client.Close(), near.Close()
	})
	l.relays.Go(func() {
		defer hangUp()
		for frame := readFrame(client); frame != nil; frame = readFrame(client) {
			asked <- request{kmsg.Key(binary.BigEndian.Uint16(frame[4:])), int16(binary.BigEndian.Uint16(frame[6:])),
				time.Now()}
			if _, err := near.Write(frame); err != nil {
				return
			}
		}
	})
	l.relays.Go(func() {
		defer close(out)
		for frame := readFrame(near); frame != nil; frame = readFrame(near) {
			out <- l.change(<-asked, frame)
		}
	})
	l.relays.Go(func() {
		defer client.Close()
		for d := range out {
			if sleep.For(open, time.Until(d.due)) {
				l.mu.Lock()
				l.took(d.key, time.Since(d.arrived))
				l.mu.Unlock()
				_, _ = client.Write(d.frame) // the reader notices a closed connection
			}
		}
	})
	return addressed{far, client}, nil
}

// addressed is a pipe with the addresses of a real connection.
type addressed struct {
	net.Conn
	real net.Conn
}

func (a addressed) LocalAddr() net.Addr  { return a.real.LocalAddr() }
func (a addressed) RemoteAddr() net.Addr { return a.real.RemoteAddr() }

// readFrame returns a message with its length, or nil after an error.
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

// change applies the fault to a response.
func (l *faultyListener) change(r request, frame []byte) delayed {
	now, response := time.Now(), r.key.Response()
	response.SetVersion(r.version)
	header := 8
	if response.IsFlexible() {
		header++
	}
	if response.Key() == int16(kmsg.ApiVersions) || response.ReadFrom(frame[header:]) != nil {
		return delayed{r, frame, now}
	}
	l.mu.Lock()
	delay := l.fault(l.broker, response)
	l.mu.Unlock()
	frame = response.AppendTo(frame[:header:header])
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	return delayed{r, frame, now.Add(delay)}
}

// Batch is an uncompressed batch in a fetch response.
type Batch struct {
	Partition int32
	kmsg.RecordBatch
	List     []kmsg.Record
	WrongCRC bool
}

// ChangeBatches passes each batch of a fetch response to a callback, which may change the batch. It skips control
// batches, and ignores other responses.
func ChangeBatches(response kmsg.Response, change func(*Batch)) {
	fetch, _ := response.(*kmsg.FetchResponse)
	if fetch == nil {
		return
	}
	const control = 1 << 5
	for _, topic := range fetch.Topics {
		for i := range topic.Partitions {
			p, out := &topic.Partitions[i], []byte{}
			for rest := p.RecordBatches; len(rest) > 0; {
				b := Batch{Partition: p.Partition}
				if b.ReadFrom(rest) != nil {
					break
				}
				rest = rest[12+b.Length:]
				if b.Attributes&control == 0 {
					b.decode()
					change(&b)
					b.encode()
				}
				out = b.AppendTo(out)
			}
			p.RecordBatches = out
		}
	}
}

func (b *Batch) decode() {
	for rest := b.Records; len(rest) > 0; {
		var r kmsg.Record
		size, n := binary.Varint(rest)
		_ = r.ReadFrom(rest[:n+int(size)]) // the fake cluster stores what a client has encoded
		b.List, rest = append(b.List, r), rest[n+int(size):]
	}
}

func (b *Batch) encode() {
	b.Records, b.NumRecords = nil, int32(len(b.List))
	for _, r := range b.List {
		r.Length = 0
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		b.Records = r.AppendTo(b.Records)
	}
	raw := b.AppendTo(nil)
	b.Length = int32(len(raw) - 12)
	b.CRC = int32(crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
	if b.WrongCRC {
		b.CRC++
	}
}
