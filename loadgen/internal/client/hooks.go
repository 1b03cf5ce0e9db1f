package client

import (
	"context"
	"errors"
	"io"
	"math"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dyno/loadgen/internal/timeline"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Witness is a franz-go hook and logger that captures events that the clients handle silently: failed connections,
// retried batches and quota throttling.
//
// The error of a retried batch appears only in the client's debug log, and debug logging costs CPU for every response.
// The Witness therefore enables debug logging only until the first batch is accepted, and for a short time (listenFor)
// after a retry. With Events, debug logging also stays on while there are few responses. Otherwise the first error
// after a healthy period is not seen.
type Witness struct {
	Refused Errors // errors of retried batches and failed connections
	// Events, if set before the first client is created, receives each error and throttle with its time and broker.
	Events *timeline.Log

	until     atomic.Int64 // Unix time in ns until which debug logging is on; 0 if it is off
	creations atomic.Int32 // number of CreateTopics requests written

	responses, countedFrom atomic.Int64 // the produce responses since a Unix time in ns
	busy                   atomic.Bool  // the previous count exceeded busyRate

	mu        sync.Mutex
	throttled time.Duration // guarded by mu; total throttle time, counting overlaps once
	free      time.Time     // guarded by mu; when the latest throttle ends
}

const (
	listenFor     = 10 * time.Second
	busyRate      = 2000 // produce responses per second
	untilAccepted = math.MaxInt64
	retriedMark   = "retrying@" // precedes each retry in the client's log: retrying@OFFSET,RECORDS(ERROR)}
)

// NewWitness returns a Witness with debug logging on until the first batch is accepted.
func NewWitness() *Witness {
	w := &Witness{}
	w.until.Store(untilAccepted)
	return w
}

// Listen enables debug logging for a short time (listenFor), to capture the errors of retried batches.
func (w *Witness) Listen() { w.until.Store(time.Now().Add(listenFor).UnixNano()) }

// Quiet disables debug logging, for clients that produce nothing.
func (w *Witness) Quiet() { w.until.Store(0) }

// OnBrokerConnect records the error if a connection failed during the dial, the TLS handshake or authentication.
func (w *Witness) OnBrokerConnect(b kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if isFailure(err) {
		w.Refused.Note(err)
		w.Events.Note(timeline.Error, b.NodeID, 0, withoutAddress(err))
	} else if op, ok := errors.AsType[*net.OpError](err); ok && op.Timeout() {
		w.Events.Note(timeline.Error, b.NodeID, 0, "connecting timed out")
	}
}

// OnBrokerE2E records an event if a connection broke while a request was in flight. It ignores the error that the
// client gives to the other requests on a connection that it has closed itself, for example to cancel a fetch.
func (w *Witness) OnBrokerE2E(b kgo.BrokerMetadata, key int16, e2e kgo.BrokerE2E) {
	if w.Events != nil && key == int16(kmsg.Produce) {
		w.countResponse()
	}
	if err := e2e.Err(); w.Events != nil && isFailure(err) && !strings.Contains(err.Error(), "connection has died") {
		w.Events.Note(timeline.Error, b.NodeID, 0, withoutAddress(err))
	}
}

func (w *Witness) countResponse() {
	n, from, now := w.responses.Add(1), w.countedFrom.Load(), time.Now().UnixNano()
	if took := time.Duration(now - from); took >= time.Second && w.countedFrom.CompareAndSwap(from, now) {
		w.responses.Add(-n)
		w.busy.Store(float64(n) > busyRate*took.Seconds())
	}
}

// isFailure reports whether err is an error that the client did not cause by closing or cancelling something.
func isFailure(err error) bool {
	return err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) &&
		!errors.Is(err, kgo.ErrClientClosed) && !errors.Is(err, net.ErrClosed)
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

// Level implements kgo.Logger.
func (w *Witness) Level() kgo.LogLevel {
	if w.until.Load() == 0 && (w.Events == nil || w.busy.Load()) {
		return kgo.LogLevelInfo
	}
	return kgo.LogLevelDebug
}

// Log implements kgo.Logger. It extracts errors from the logged produce responses, and enables debug logging when a
// retry triggers a metadata update.
func (w *Witness) Log(_ kgo.LogLevel, msg string, keyvals ...any) {
	if len(keyvals) < 2 {
		return
	}
	text, ok := keyvals[len(keyvals)-1].(string)
	switch {
	case !ok:
	case msg == "produced":
		id, _ := keyvals[1].(string)
		broker, err := strconv.ParseInt(id, 10, 32)
		if err != nil {
			broker = timeline.NoBroker
		}
		w.answered(int32(broker), text)
	case msg == "metadata update triggered" && strings.Contains(text, "retry batches") && w.until.Load() == 0:
		w.Listen()
	}
}

func (w *Witness) answered(broker int32, text string) {
	taken := true
	for _, part := range strings.Split(text, retriedMark)[1:] {
		taken = false
		_, reason, _ := strings.Cut(part, "(")
		reason, _, _ = strings.Cut(reason, ")}")
		w.Refused.Add(reason, 1)
		w.Events.Note(timeline.Error, broker, 0, reason)
	}
	if until := w.until.Load(); until == untilAccepted && taken || until < time.Now().UnixNano() {
		w.until.CompareAndSwap(until, 0)
	}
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
