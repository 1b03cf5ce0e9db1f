package client

import (
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dyno/loadgen/internal/timeline"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Witness captures what the clients handle silently: failed connections, the error codes in responses, and quota
// throttling. A client needs it both as a hook and as its dialer.
type Witness struct {
	Refused Errors // errors of retried batches and failed connections
	Codes   Errors // error codes in the responses to other requests than Produce, since the call of Begin
	// Events, if set before the first client is created, receives each error and throttle with its time and broker.
	Events *timeline.Log

	loading   atomic.Bool
	creations atomic.Int32 // number of CreateTopics requests written

	mu        sync.Mutex
	throttled time.Duration       // guarded by mu; total throttle time, counting overlaps once
	free      time.Time           // guarded by mu; when the latest throttle ends
	failures  map[int32]time.Time // guarded by mu; see LastFailure
}

// NewWitness returns a Witness that has seen nothing.
func NewWitness() *Witness { return &Witness{failures: map[int32]time.Time{}} }

// Begin marks the start of the load. Earlier errors are a normal part of creating topics and finding coordinators.
func (w *Witness) Begin() { w.loading.Store(true) }

// OnBrokerConnect records the error if a connection failed during the dial, the TLS handshake or authentication.
func (w *Witness) OnBrokerConnect(b kgo.BrokerMetadata, _ time.Duration, conn net.Conn, err error) {
	if guarded, ok := conn.(*guardedConn); ok {
		conn = guarded.Conn
	}
	if t, ok := conn.(*tap); ok {
		t.broker.Store(max(b.NodeID, timeline.NoBroker))
	}
	if err != nil {
		w.noteFailure(b.NodeID)
	}
	if isFailure(err) {
		w.Refused.Note(err)
		w.Events.Note(timeline.Error, b.NodeID, 0, withoutAddress(err))
	} else if op, ok := errors.AsType[*net.OpError](err); ok && op.Timeout() {
		w.Events.Note(timeline.Error, b.NodeID, 0, "connecting timed out")
	}
}

// OnBrokerE2E records an event if a connection broke while a request was in flight.
func (w *Witness) OnBrokerE2E(b kgo.BrokerMetadata, key int16, e2e kgo.BrokerE2E) {
	if key == int16(kmsg.Produce) && e2e.Err() != nil {
		w.noteFailure(b.NodeID)
	}
	if err := e2e.Err(); w.Events != nil && IsBrokerFailure(err) {
		w.Events.Note(timeline.Error, b.NodeID, 0, withoutAddress(err))
	}
}

func (w *Witness) noteFailure(broker int32) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failures[broker] = time.Now()
}

// LastFailure returns when a broker last failed a Produce request or a new connection, or false if it never did.
func (w *Witness) LastFailure(broker int32) (time.Time, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	at, failed := w.failures[broker]
	return at, failed
}

// IsBrokerFailure reports whether the error of a connection is the broker's. It ignores the error that the client gives
// to the other requests on a connection that it has closed itself, for example to cancel a fetch.
func IsBrokerFailure(err error) bool {
	return isFailure(err) && !strings.Contains(err.Error(), "connection has died")
}

// isFailure reports whether err is an error that the client did not cause by closing or cancelling something.
func isFailure(err error) bool {
	if err == nil || isContextError(err) {
		return false
	}
	return !errors.Is(err, kgo.ErrClientClosed) && !errors.Is(err, net.ErrClosed)
}

// withoutAddress describes a connection's error without its port numbers, so that equal errors have equal texts.
func withoutAddress(err error) string {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return "the broker closed the connection"
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err.Error()
	}
	return err.Error()
}

// OnBrokerThrottle accumulates the time for which quotas throttle the clients.
func (w *Witness) OnBrokerThrottle(b kgo.BrokerMetadata, d time.Duration, _ bool) {
	w.Events.Note(timeline.Throttle, b.NodeID, d, "")
	w.mu.Lock()
	defer w.mu.Unlock()
	from := time.Now()
	until := from.Add(d)
	if w.free.After(from) {
		from = w.free
	}
	if until.After(from) {
		w.throttled += until.Sub(from)
		w.free = until
	}
}

// OnBrokerWrite counts CreateTopics requests. If the connection breaks before the response, the client resends the
// request and may get TOPIC_ALREADY_EXISTS for the topic that it created itself.
func (w *Witness) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == int16(kmsg.CreateTopics) {
		w.creations.Add(1)
	}
}

// Throttled returns how long brokers have throttled the clients so far.
func (w *Witness) Throttled() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.throttled - max(0, time.Until(w.free))
}

// Explain returns the most informative error. If err is only a timeout, a cancellation or a closed client, Explain
// returns the first error that the Witness recorded. Otherwise it returns err.
func (w *Witness) Explain(err error) error {
	_, first := w.Refused.Snapshot()
	if first == "" || !isTimeout(err) && !errors.Is(err, kgo.ErrClientClosed) {
		return err
	}
	return errors.New(first)
}
