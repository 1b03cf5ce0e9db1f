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

// Attach makes cfg a load of the servers that its brokers name, as Up tells them:
// a partition is a stream with three replicas, a producer a client with one
// connection.
func Attach(cfg *loadgen.Config) error {
	sys := &system{servers: cfg.Brokers}
	cfg.Brokers = nil
	for _, s := range sys.servers {
		u, err := url.Parse(s)
		if err != nil {
			return fmt.Errorf("%w: the address of a server: %v", loadgen.ErrUsage, errors.Unwrap(err)) // without the password
		}
		cfg.Brokers = append(cfg.Brokers, u.Host)
	}
	if cfg.ClosedLoop > 0 {
		cfg.Producers, cfg.Pending = cfg.ClosedLoop, 1
	}
	cfg.Producers = cmp.Or(cfg.Producers, cfg.Partitions)
	cfg.Pending = cmp.Or(cfg.Pending, defaultPending(cfg.Workload.Size.Fixed, cfg.Partitions, cfg.Producers))
	cfg.System, cfg.Spread, cfg.ConnectTimeout = sys, 1, streamsWait
	return nil
}

// system is NATS JetStream as a load generator sees it.
type system struct {
	servers []string // URLs, in the order of the nodes' names
	connect string   // to the leader, unless it is ConnectSpread
	control *nats.Conn
	js      jetstream.JetStream
	leaders []int // server by stream
	streams []acknowledged
	held    []jetstream.StreamState // by stream, when last asked for
}

// Prepare makes the streams.
func (s *system) Prepare(ctx context.Context, streams int) (err error) {
	if s.control, err = dial(s.servers[0], "control", nil); err != nil {
		return err
	}
	if s.js, err = jetstream.New(s.control); err != nil {
		return fmt.Errorf("control: %w", err)
	}
	s.streams, s.held = make([]acknowledged, streams), make([]jetstream.StreamState, streams)
	for i := range s.streams {
		s.streams[i].subject = streamName(i)
	}
	s.leaders, err = makeStreams(ctx, s.js, streams)
	return err
}

// Connect gives a producer its connection.
func (s *system) Connect(_ context.Context, producer, stream int) (loadgen.Sender, error) {
	server := s.leaders[stream]
	if s.connect == ConnectSpread {
		server = producer % serverCount
	}
	return newSender(s.servers[server], fmt.Sprintf("publisher %d", producer), s.streams)
}

// Ends asks each stream for its last sequence: they begin at 1 and have no gaps.
func (s *system) Ends(ctx context.Context) ([]int64, error) {
	ends := make([]int64, len(s.held))
	return ends, process.Parallel(len(ends), func(i int) error {
		return until(ctx, attemptWait, "a stream tells its end", func(ctx context.Context) error {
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

// dial connects a client. A lost connection is not mended: the run would measure
// something else from then on.
func dial(server, name string, closed nats.ConnHandler) (*nats.Conn, error) {
	conn, err := nats.Connect(server, nats.Name(name), nats.Timeout(attemptWait), nats.NoReconnect(), nats.IgnoreDiscoveredServers(),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), nats.ClosedHandler(closed))
	if err != nil {
		return nil, fmt.Errorf("connect %s: %w", name, err)
	}
	return conn, nil
}

// sender is one producer's client. The library keeps a message until its answer,
// which comes through its ack handler, on the goroutine that read it: waiting on
// its futures would put a wake-up into every response.
type sender struct {
	conn    interface{ Close() }
	js      jetstream.JetStream
	streams []acknowledged
	gone    chan struct{} // closed with the connection

	answering sync.Mutex // held while a promise runs: one at a time

	mu     sync.Mutex
	made   map[*nats.Msg]*message // guarded by mu: all there are
	free   []*message             // guarded by mu; last in, first out keeps the warm ones warm
	idle   chan struct{}          // guarded by mu; if not nil, closed when all are free
	closed bool                   // guarded by mu
}

// message is one record under way. Between take and give it belongs to it; a new one for
// each record would cost several times as much, at the peer's expense.
type message struct {
	nats.Msg
	rec     *kgo.Record // nil: free
	promise func(*kgo.Record, error)
	err     error // why it was not sent; told when the client is closed
}

// pendingLimit is the library's own, which would make a message wait or fail: above
// all that a producer may have unanswered.
const pendingLimit = 2 * pendingMax

func newSender(server, name string, streams []acknowledged) (*sender, error) {
	s := &sender{streams: streams, gone: make(chan struct{}), made: map[*nats.Msg]*message{}}
	conn, err := dial(server, name, func(*nats.Conn) { close(s.gone) })
	if err != nil {
		return nil, err
	}
	s.conn = conn
	s.js, err = jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(pendingLimit),
		jetstream.WithPublishAsyncAckHandler(func(_ jetstream.JetStream, m *nats.Msg, ack *jetstream.PubAck) { s.answer(m, ack, nil) }),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, m *nats.Msg, err error) { s.answer(m, nil, err) }))
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return s, nil
}

// TryProduce publishes a record. What a broken connection refuses stays open until
// the client is closed: its producer would only send the next one into the void.
func (s *sender) TryProduce(_ context.Context, r *kgo.Record, promise func(*kgo.Record, error)) {
	m := s.take(r, promise)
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

// take gives a record its message; nil once the client is closed.
func (s *sender) take(r *kgo.Record, promise func(*kgo.Record, error)) *message {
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
	m.rec, m.promise, m.err = r, promise, nil
	return m
}

// give takes a message back and returns its record; nil if that has its answer.
func (s *sender) give(msg *nats.Msg) (r *kgo.Record, promise func(*kgo.Record, error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.made[msg]
	if r, promise = m.rec, m.promise; r != nil {
		m.rec = nil
		s.free = append(s.free, m)
	}
	return r, promise
}

// answer settles a message, once.
func (s *sender) answer(m *nats.Msg, ack *jetstream.PubAck, err error) {
	s.answering.Lock()
	defer s.answering.Unlock()
	r, promise := s.give(m)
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
	s.rest()
}

// rest tells who waits in Flush that all is answered.
func (s *sender) rest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle != nil && len(s.free) == len(s.made) {
		close(s.idle)
		s.idle = nil
	}
}

// Flush returns at once when the connection is gone: nothing more will come.
func (s *sender) Flush(ctx context.Context) error {
	idle := make(chan struct{})
	s.mu.Lock()
	s.idle = idle
	s.mu.Unlock()
	s.rest()
	select {
	case <-idle:
		return nil
	case <-s.gone:
		return nats.ErrConnectionClosed
	case <-ctx.Done():
		return errNoAnswer
	}
}

// Close leaves the fate of what is still open unknown.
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
		s.answer(&m.Msg, nil, errors.Join(errNoAnswer, m.err))
	}
}

// errNoAnswer is the fate of what is still open when the run has been drained.
var errNoAnswer = errors.New("no answer before the end of the drain")

// refusal is an answer of a server that has not kept a message.
type refusal struct{ error }

func (refusal) Is(target error) bool { return target == loadgen.ErrRefused }

// unanswered says whether an error leaves a message's fate open: it may have
// been stored all the same.
func unanswered(err error) bool {
	return errors.Is(err, nats.ErrDisconnected) || errors.Is(err, nats.ErrConnectionClosed) || errors.Is(err, nats.ErrTimeout) ||
		errors.Is(err, jetstream.ErrAsyncPublishTimeout) || errors.Is(err, jetstream.ErrInvalidJSAck) || errors.Is(err, errNoAnswer)
}
