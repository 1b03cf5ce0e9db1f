package client

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/dialer"
	"dyno/loadgen/internal/timeline"
)

// franz-go has no hook for the errors that it retries. The Witness therefore reads the error codes from the responses
// themselves, on their way from the connection to the client.

// Dialer returns a dialer on whose connections the Witness sees every response. The TLS configuration may be nil.
func (w *Witness) Dialer(dial dialer.Func, secure *tls.Config, timeout time.Duration) dialer.Func {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		conn, err := dial(ctx, network, address)
		if err == nil && secure != nil {
			conn, err = handshake(ctx, conn, address, secure.Clone())
		}
		if err != nil {
			return nil, err
		}
		t := &tap{Conn: conn, witness: w}
		t.broker.Store(timeline.NoBroker)
		return t, nil
	}
}

func handshake(ctx context.Context, conn net.Conn, address string, config *tls.Config) (net.Conn, error) {
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(address) // the address has been dialled
	}
	secured := tls.Client(conn, config)
	if err := secured.HandshakeContext(ctx); err != nil {
		_ = conn.Close() // the handshake's error is the cause
		return nil, err
	}
	return secured, nil
}

// tap is a connection that passes each response to the Witness. One goroutine may read and one may write at a time.
type tap struct {
	net.Conn
	witness *Witness
	broker  atomic.Int32

	mu    sync.Mutex
	asked []request // guarded by mu; the requests without a response, oldest first

	// The reader owns these fields.
	size    [4]byte
	sized   int    // the bytes of size that have been read
	partial []byte // the start of a response that the client reads in pieces
	produce kmsg.ProduceResponse
}

type request struct {
	key, version int16
	id           uint32
}

// askedMax exceeds the number of requests in flight. The limit drops the requests with acks=0, which get no response.
const askedMax = 2048

// Write notes the header of a request. The client writes each request with one call.
func (t *tap) Write(p []byte) (int, error) {
	if len(p) >= 12 {
		order := binary.BigEndian
		t.mu.Lock()
		if len(t.asked) == askedMax {
			t.asked = slices.Delete(t.asked, 0, askedMax/2)
		}
		t.asked = append(t.asked, request{int16(order.Uint16(p[4:])), int16(order.Uint16(p[6:])), order.Uint32(p[8:])})
		t.mu.Unlock()
	}
	return t.Conn.Write(p)
}

// Read returns a part of a response's size or of its body. A body that fits into p is inspected without a copy.
func (t *tap) Read(p []byte) (n int, err error) {
	if t.sized < len(t.size) {
		n, err = t.Conn.Read(p[:min(len(p), len(t.size)-t.sized)])
		t.sized += copy(t.size[t.sized:], p[:n])
		return n, err
	}
	left := int64(binary.BigEndian.Uint32(t.size[:])) - int64(len(t.partial))
	n, err = io.ReadFull(t.Conn, p[:min(int64(len(p)), left)])
	body := p[:n]
	if t.partial != nil || int64(n) < left {
		t.partial = append(t.partial, body...)
		body = t.partial
	}
	if int64(n) == left {
		t.sized, t.partial = 0, nil
		t.inspect(body)
	}
	return n, err
}

// answered removes and returns the request with the given correlation id.
func (t *tap) answered(id uint32) (r request, found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.IndexFunc(t.asked, func(r request) bool { return r.id == id })
	if i >= 0 {
		r = t.asked[i]
		t.asked = slices.Delete(t.asked, 0, i+1)
	}
	return r, i >= 0
}

// inspect counts the error codes of a response. The client reports a response that cannot be decoded.
func (t *tap) inspect(body []byte) {
	b := kbin.Reader{Src: body}
	r, found := t.answered(b.Uint32())
	if !found {
		return
	}
	key := kmsg.Key(r.key)
	var response kmsg.Response = &t.produce
	if key != kmsg.Produce {
		if !t.witness.loading.Load() || key == kmsg.ApiVersions {
			return
		}
		response = key.Response()
	}
	decoder, known := response.(kmsg.UnsafeReadFrom)
	if !known {
		return
	}
	response.SetVersion(r.version)
	if response.IsFlexible() {
		kmsg.SkipTags(&b)
	}
	if decoder.UnsafeReadFrom(b.Src) == nil {
		eachCode(response, func(code int16) {
			if code != 0 {
				t.witness.noteCode(t.broker.Load(), key, kerr.TypedErrorForCode(code))
			}
		})
	}
}

// eachCode passes every error code of a response to the callback. The two frequent responses avoid reflection.
func eachCode(response kmsg.Response, found func(int16)) {
	switch r := response.(type) {
	case *kmsg.ProduceResponse:
		for t := range r.Topics {
			for p := range r.Topics[t].Partitions {
				found(r.Topics[t].Partitions[p].ErrorCode)
			}
		}
	case *kmsg.FetchResponse:
		found(r.ErrorCode)
		for t := range r.Topics {
			for p := range r.Topics[t].Partitions {
				found(r.Topics[t].Partitions[p].ErrorCode)
			}
		}
	default:
		eachNestedCode(reflect.ValueOf(response).Elem(), found)
	}
}

func eachNestedCode(v reflect.Value, found func(int16)) {
	switch {
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		for i := range v.Len() {
			eachNestedCode(v.Index(i), found)
		}
	case v.Kind() == reflect.Struct:
		if code := v.FieldByName("ErrorCode"); code.IsValid() {
			found(int16(code.Int()))
		}
		for i := range v.NumField() {
			eachNestedCode(v.Field(i), found)
		}
	}
}

var (
	// protocolSteps are no failures: a healthy group or transaction passes through them.
	protocolSteps = []*kerr.Error{kerr.MemberIDRequired, kerr.RebalanceInProgress, kerr.ConcurrentTransactions}
	// producerResets fail no record, because the client starts a new sequence and sends the batch again.
	producerResets = []*kerr.Error{kerr.OutOfOrderSequenceNumber, kerr.UnknownProducerID, kerr.InvalidProducerEpoch,
		kerr.InvalidProducerIDMapping, kerr.DuplicateSequenceNumber}
)

// noteCode counts an error code. It omits a code that fails records, because the producers count those records.
func (w *Witness) noteCode(broker int32, key kmsg.Key, code *kerr.Error) {
	if key == kmsg.Produce {
		w.noteFailure(broker)
	}
	switch {
	case slices.Contains(protocolSteps, code):
	case key != kmsg.Produce:
		w.Codes.addCode(code.Message + " in a response to " + key.Name())
		w.Events.Note(timeline.Error, broker, 0, code.Message+" in a response to "+key.Name())
	case code.Retriable || slices.Contains(producerResets, code):
		w.Refused.addCode(code.Error())
		w.Events.Note(timeline.Error, broker, 0, code.Error())
	}
}
