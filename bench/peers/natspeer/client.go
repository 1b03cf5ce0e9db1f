package natspeer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync"

	"dyno/bench/internal/process"
	"dyno/loadgen"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Attach configures cfg to send its load to NATS servers. cfg.Brokers must hold the URLs that the function Up printed.
// Each partition maps to a stream with three replicas, and each producer maps to a client with one connection.
func Attach(cfg *loadgen.Config) error {
	sys := &system{servers: cfg.Brokers}
	cfg.Brokers = nil
	for _, s := range sys.servers {
		u, err := url.Parse(s)
		if err != nil {
			// Unwrap the error, because the text of the outer error contains the URL, including the password.
			return fmt.Errorf("%w: invalid server address: %v", loadgen.ErrUsage, errors.Unwrap(err))
		}
		cfg.Brokers = append(cfg.Brokers, u.Host)
	}
	if cfg.ClosedLoop > 0 {
		cfg.Producers, cfg.Pending = cfg.ClosedLoop, 1
	}
	cfg.Producers = cmp.Or(cfg.Producers, cfg.Partitions)
	cfg.Pending = cmp.Or(cfg.Pending, defaultPending(cfg.Workload.Size.Fixed, cfg.Partitions, cfg.Producers))
	cfg.System = sys
	cfg.Spread = 1
	cfg.ConnectTimeout = streamsTimeout
	return nil
}

// system adapts NATS JetStream to the load generator.
type system struct {
	servers []string // server URLs, sorted by node name
	connect string   // ConnectSpread, or any other value to connect to the stream's leader
	control *nats.Conn
	js      jetstream.JetStream
	leaders []int // for each stream, the index of the server that leads it
	streams []acknowledged
	held    []jetstream.StreamState // state of each stream at the last call of Ends
}

// Prepare creates the streams.
func (s *system) Prepare(ctx context.Context, streams int) (err error) {
	if s.control, err = dial(s.servers[0], "control", nil); err != nil {
		return err
	}
	if s.js, err = jetstream.New(s.control); err != nil {
		return fmt.Errorf("create JetStream control client: %w", err)
	}
	s.streams, s.held = make([]acknowledged, streams), make([]jetstream.StreamState, streams)
	for i := range s.streams {
		s.streams[i].subject = streamName(i)
	}
	s.leaders, err = makeStreams(ctx, s.js, streams)
	return err
}

// Connect opens the connection of a producer.
func (s *system) Connect(_ context.Context, producer, stream int) (loadgen.Sender, error) {
	server := s.leaders[stream]
	if s.connect == ConnectSpread {
		server = producer % serverCount
	}
	return newSender(s.servers[server], fmt.Sprintf("publisher %d", producer), s.streams)
}

// Ends returns the last sequence number of each stream. Sequence numbers start at 1 and have no gaps.
func (s *system) Ends(ctx context.Context) ([]int64, error) {
	ends := make([]int64, len(s.held))
	return ends, process.Parallel(len(ends), func(i int) error {
		return retry(ctx, attemptTimeout, "a stream reports its last sequence number", func(ctx context.Context) error {
			info, err := streamInfo(ctx, s.js, i)
			if err == nil {
				s.held[i], ends[i] = info.State, int64(info.State.LastSeq)
			}
			return err
		})
	})
}

func (s *system) Close() {
	if s.control != nil {
		s.control.Close()
	}
}

// dial connects a client. Reconnects are disabled, because a reconnect would change what the run measures.
func dial(server, name string, closed nats.ConnHandler) (*nats.Conn, error) {
	conn, err := nats.Connect(
		server, nats.Name(name), nats.Timeout(attemptTimeout), nats.NoReconnect(), nats.IgnoreDiscoveredServers(),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), nats.ClosedHandler(closed),
	)
	if err != nil {
		return nil, fmt.Errorf("connect %s: %w", name, err)
	}
	return conn, nil
}

// sender is the NATS client of one producer. The NATS library holds each message until it is acknowledged, and calls
// the ack handler on the goroutine that read the acknowledgement. Waiting on the library's futures instead would add a
// goroutine wake-up to every response time.
type sender struct {
	conn    interface{ Close() }
	js      jetstream.JetStream
	streams []acknowledged
	gone    chan struct{} // closed when the connection closes

	answering sync.Mutex // serializes calls of the promise callbacks

	mu     sync.Mutex
	made   map[*nats.Msg]*message // guarded by mu; all allocated messages
	free   []*message             // guarded by mu; unused messages, in LIFO order for cache locality
	idle   chan struct{}          // guarded by mu; if not nil, closed once no message is in flight
	closed bool                   // guarded by mu
}

// message holds one record while it is in flight. Messages are pooled, because allocating one per record is several
// times as expensive and would be unfair to NATS.
type message struct {
	nats.Msg
	rec     *kgo.Record // nil if the message is free
	promise func(*kgo.Record, error)
	err     error // publish error, reported when the client is closed
}

// pendingLimit is the NATS library's limit on pending messages, at which a publish would block or fail. The limit is
// set higher than the number of messages that any producer can have pending.
const pendingLimit = 2 * pendingMax

func newSender(server, name string, streams []acknowledged) (*sender, error) {
	s := &sender{streams: streams, gone: make(chan struct{}), made: map[*nats.Msg]*message{}}
	conn, err := dial(server, name, func(*nats.Conn) { close(s.gone) })
	if err != nil {
		return nil, err
	}
	s.conn = conn
	s.js, err = jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(pendingLimit),
		jetstream.WithPublishAsyncAckHandler(func(_ jetstream.JetStream, m *nats.Msg, ack *jetstream.PubAck) {
			s.complete(m, ack, nil)
		}),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, m *nats.Msg, err error) {
			s.complete(m, nil, err)
		}))
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return s, nil
}

// TryProduce publishes a record. If a broken connection rejects the record, the record stays pending until the client
// is closed. Failing the record at once would only make the producer send more records on the same connection.
func (s *sender) TryProduce(_ context.Context, r *kgo.Record, promise func(*kgo.Record, error)) {
	m := s.acquire(r, promise)
	if m == nil {
		promise(r, nats.ErrConnectionClosed)
		return
	}
	m.Subject, m.Data = s.streams[r.Partition].subject, r.Value
	if _, err := s.js.PublishMsgAsync(&m.Msg); err != nil {
		s.mu.Lock()
		m.err = err
		s.mu.Unlock()
	}
}

// acquire assigns a pooled message to a record. It returns nil if the client is closed.
func (s *sender) acquire(r *kgo.Record, promise func(*kgo.Record, error)) *message {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	if len(s.free) == 0 {
		m := &message{}
		s.made[&m.Msg] = m
		s.free = append(s.free, m)
	}
	m := s.free[len(s.free)-1]
	s.free = s.free[:len(s.free)-1]
	m.rec = r
	m.promise = promise
	m.err = nil
	return m
}

// release returns a message to the pool. It returns the message's record, or nil if the record was already completed.
func (s *sender) release(msg *nats.Msg) (r *kgo.Record, promise func(*kgo.Record, error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.made[msg]
	r, promise = m.rec, m.promise
	if r != nil {
		m.rec = nil
		s.free = append(s.free, m)
	}
	return r, promise
}

// complete reports a message's outcome through its promise callback, unless the outcome was already reported.
func (s *sender) complete(m *nats.Msg, ack *jetstream.PubAck, err error) {
	s.answering.Lock()
	defer s.answering.Unlock()
	r, promise := s.release(m)
	if r == nil {
		return
	}
	if err == nil {
		s.streams[r.Partition].note(ack.Sequence)
		r.Offset = int64(ack.Sequence) - 1
	} else if !unanswered(err) {
		err = refusal{err}
	}
	promise(r, err)
	s.signalIdle()
}

// signalIdle wakes up Flush if no message is pending.
func (s *sender) signalIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle != nil && len(s.free) == len(s.made) {
		close(s.idle)
		s.idle = nil
	}
}

// Flush waits until no message is pending. It fails at once if the connection is closed, because no more
// acknowledgements can arrive.
func (s *sender) Flush(ctx context.Context) error {
	idle := make(chan struct{})
	s.mu.Lock()
	s.idle = idle
	s.mu.Unlock()
	s.signalIdle()
	select {
	case <-idle:
		return nil
	case <-s.gone:
		return nats.ErrConnectionClosed
	case <-ctx.Done():
		return errNoAnswer
	}
}

// Close closes the connection and completes all pending records with an unknown outcome.
func (s *sender) Close() {
	s.conn.Close()
	s.mu.Lock()
	s.closed = true
	var open []*message
	for _, m := range s.made {
		if m.rec != nil {
			open = append(open, m)
		}
	}
	s.mu.Unlock()
	for _, m := range open {
		s.complete(&m.Msg, nil, errors.Join(errNoAnswer, m.err))
	}
}

// errNoAnswer is the error for a record that is still unacknowledged when the load generator's final wait times out.
var errNoAnswer = errors.New("timed out waiting for an acknowledgement after the load ended")

// refusal wraps an error response from the server. Such a response means that the message was not stored.
type refusal struct{ error }

func (refusal) Is(target error) bool { return target == loadgen.ErrRefused }

// unanswered reports whether err leaves it unknown whether the server stored the message.
func unanswered(err error) bool {
	disconnected := errors.Is(err, nats.ErrDisconnected) || errors.Is(err, nats.ErrConnectionClosed)
	timedOut := errors.Is(err, nats.ErrTimeout) || errors.Is(err, jetstream.ErrAsyncPublishTimeout)
	noValidAck := errors.Is(err, jetstream.ErrInvalidJSAck) || errors.Is(err, errNoAnswer)
	return disconnected || timedOut || noValidAck
}
