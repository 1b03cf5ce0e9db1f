package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"dyno/internal/proc"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	stepTimeout = 4 * time.Minute // generous, because the machine may be busy
	sendEvery   = 10 * time.Millisecond
	askEvery    = 200 * time.Millisecond
	perCodec    = 200 // number of records sent with each compression codec
)

// session simulates an application that uses one client library. It has a producer that sends continuously, and a
// consumer group whose members join and leave.
type session struct {
	client   *client
	protocol string // the group's protocol: classic or consumer
	cluster  *cluster
	nodes    int

	ctx  context.Context
	fail context.CancelCauseFunc // called when a program exits with an error

	read     *reading
	producer *process
	members  map[string]*process
	sent     atomic.Int64  // number of records given to the producer, which is also the next key
	waits    *waits        // acknowledgement latencies; nil if they are not measured
	stop     chan struct{} // closed to stop the goroutine that feeds the producer
	stopped  chan struct{} // closed when the goroutine that feeds the producer has returned
	results  []error       // the outcome of each test step
	failed   bool
}

// step is a part of a test session that exercises one typical use of a client.
type step struct {
	name string
	do   func(*session) error
}

const afterRestart = "restart" // all nodes are restarted before this step

// steps lists the test steps in the order in which they run.
var steps = []step{
	{"codecs", (*session).codecs},
	{"join, leave", (*session).joinAndLeave},
	{afterRestart, (*session).restart},
	{"second run", (*session).secondRun},
	{"once, in order", (*session).once},
	{"admin", (*session).admin},
}

var (
	errUnsupported = errors.New("not supported by the client")
	errNotReached  = errors.New("not reached")
)

const (
	classic  = "classic"  // the members assign the partitions
	consumer = "consumer" // the coordinator assigns the partitions (KIP-848)
)

func newSession(ctx context.Context, c *client, protocol string, on *cluster, nodes int) *session {
	s := &session{client: c, protocol: protocol, cluster: on, nodes: nodes,
		read: newReading(), members: map[string]*process{}, stop: make(chan struct{}), stopped: make(chan struct{})}
	s.ctx, s.fail = context.WithCancelCause(ctx)
	return s
}

// take runs test steps in order. After a failure it kills the session's programs and marks the remaining steps as not
// reached.
func (s *session) take(steps []step) {
	for _, step := range steps {
		err := errNotReached
		if !s.failed {
			late := time.AfterFunc(stepTimeout, func() { s.fail(fmt.Errorf("step timed out after %v", stepTimeout)) })
			err = step.do(s)
			late.Stop()
		}
		if err != nil && !errors.Is(err, errUnsupported) {
			s.failed = true
			s.fail(err)
		}
		s.results = append(s.results, err)
	}
}

func (s *session) name() string { return s.client.name + "-" + s.protocol }

func (s *session) start(job string, args []string, onLine func(string)) (*process, error) {
	command := append(append([]string{}, s.client.command...), job, s.cluster.brokers)
	p, err := start(s.ctx, append(command, args...), &proc.Lines{OnLine: onLine})
	if err != nil {
		return nil, err
	}
	go func() {
		if err := p.wait(); err != nil {
			s.fail(err) // only the first cause is kept
		}
	}()
	return p, nil
}

// await waits until the done callback returns true. It calls the callback whenever a member has read a record. The
// string argument describes the awaited condition for the error message.
func (s *session) await(r *reading, what string, done func() bool) error {
	for {
		r.mu.Lock()
		ready := done()
		wrong := r.wrong
		state := r.String()
		r.mu.Unlock()
		if ready || wrong != nil {
			return wrong
		}
		select {
		case <-r.progress:
		case <-s.ctx.Done():
			return fmt.Errorf("%w; still waiting for: %s; %s", context.Cause(s.ctx), what, state)
		}
	}
}

// codecs sends records with each compression codec, reads them back, and checks how they are stored.
func (s *session) codecs() error {
	if s.protocol != classic {
		return errUnsupported
	}
	var topics []string
	for _, codec := range codecs {
		topics = append(topics, s.client.name+"-"+codec)
		p, err := s.start("produce", []string{topics[len(topics)-1], codec}, func(string) {})
		if err != nil {
			return err
		}
		for key := range perCodec {
			if _, err := fmt.Fprintln(p.in, key, value(key)); err != nil {
				break // the producer has exited, and p.end returns its error
			}
		}
		if err := p.end(); err != nil {
			return err
		}
	}
	r := newReading()
	m, err := s.start("consume", append([]string{s.client.name + "-codecs", s.protocol}, topics...),
		r.by("the consumer"))
	if err != nil {
		return err
	}
	err = s.await(r, "all records of all codecs", func() bool { return len(r.keys) == len(topics)*perCodec })
	if err != nil {
		return err
	}
	return errors.Join(m.end(), s.stored(topics))
}

// stored checks that all batches of each topic are stored with the codec that the topic is named after. Reading the
// values back would not show this, because it succeeds with any codec.
func (s *session) stored(topics []string) error {
	var wrong error
	err := s.readAll(topics, func(r *kgo.Record) {
		if got := codecs[r.Attrs.CompressionType()]; r.Topic != s.client.name+"-"+got {
			wrong = fmt.Errorf("%s has records stored with codec %s", r.Topic, got)
		}
	})
	return errors.Join(err, wrong)
}

// readAll reads all records of the topics, independently of the client under test.
func (s *session) readAll(topics []string, at func(*kgo.Record)) error {
	cl, err := kgo.NewClient(seeds(s.cluster.brokers), kgo.ConsumeTopics(topics...))
	if err != nil {
		return err
	}
	defer cl.Close()
	ends, err := kadm.NewClient(cl).ListEndOffsets(s.ctx, topics...)
	if err != nil {
		return err
	}
	left := 0
	ends.Each(func(o kadm.ListedOffset) { left += int(o.Offset) })
	for left > 0 {
		fetches := cl.PollFetches(s.ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("failed to read topics %v, with %d records still unread: %w", topics, left, err)
		}
		fetches.EachRecord(at)
		left -= fetches.NumRecords()
	}
	return nil
}

// joinAndLeave starts the producer, lets two consumers join the group one after the other, and then stops the first
// member.
func (s *session) joinAndLeave() error {
	err := s.makeTopic()
	if err != nil {
		return err
	}
	if s.producer, err = s.start("produce", []string{s.name(), "lz4"}, func(string) {}); err != nil {
		return err
	}
	go s.send()
	if err := s.join("first"); err != nil {
		return err
	}
	if err := s.shared("first"); err != nil {
		return err
	}
	if err := s.join("second"); err != nil {
		return err
	}
	if err := s.shared("first", "second"); err != nil {
		return err
	}
	if err := s.members["first"].end(); err != nil {
		return err
	}
	return s.shared("second")
}

func (s *session) makeTopic() error {
	cl, err := kgo.NewClient(seeds(s.cluster.brokers))
	if err != nil {
		return err
	}
	defer cl.Close()
	_, err = kadm.NewClient(cl).CreateTopic(s.ctx, partitions, -1, nil, s.name())
	return err
}

// send feeds records to the producer's standard input until s.stop is closed.
func (s *session) send() {
	defer close(s.stopped)
	tick := time.NewTicker(sendEvery)
	defer tick.Stop()
	for {
		select {
		case <-s.stop:
			return
		case <-tick.C:
		}
		key := int(s.sent.Load())
		if s.waits != nil {
			s.waits.begin(key)
		}
		if _, err := fmt.Fprintln(s.producer.in, key, value(key)); err != nil {
			return // the producer has exited, and reports its own error
		}
		s.sent.Add(1)
	}
}

func (s *session) join(member string) (err error) {
	s.members[member], err = s.start("consume", []string{s.name(), s.protocol, s.name()}, s.read.by(member))
	return err
}

// shared waits until the given group members share all partitions, and have read newly sent records from every
// partition.
func (s *session) shared(members ...string) error {
	from := int(s.sent.Load())
	return s.await(s.read, fmt.Sprint(members, " share all partitions"), func() bool {
		return s.read.sharedBy(from, members...)
	})
}

// restart checks that the producer and the remaining group member resume after the cluster restart, and that the member
// commits again.
func (s *session) restart() error {
	from := s.sent.Load()
	if err := s.shared("second"); err != nil {
		return err
	}
	return s.awaitCommit(from)
}

// awaitCommit waits until the group has committed the offsets of more than the given number of records.
func (s *session) awaitCommit(from int64) error {
	for {
		offsets, err := s.committed()
		if sum(offsets) > from {
			return nil
		}
		if proc.Sleep(s.ctx, askEvery) != nil {
			return fmt.Errorf("%w; the group must commit more than %d records, but has committed %d (last error: %v)",
				context.Cause(s.ctx), from, sum(offsets), err)
		}
	}
}

// committed fetches the group's offsets, independently of the client under test.
func (s *session) committed() (kadm.OffsetResponses, error) {
	cl, err := kgo.NewClient(seeds(s.cluster.brokers))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	return kadm.NewClient(cl).FetchOffsets(s.ctx, s.name())
}

func sum(offsets kadm.OffsetResponses) (records int64) {
	offsets.Each(func(o kadm.OffsetResponse) { records += o.At })
	return records
}

// secondRun stops the group, starts it again, and checks that it resumes at its committed offsets. The committed
// offsets can lag behind the group's position, because franz-go does not commit if it is closed between two heartbeat
// retries.
func (s *session) secondRun() error {
	if err := s.members["second"].end(); err != nil {
		return err
	}
	offsets, err := s.committed()
	if err != nil {
		return err
	}
	s.read.mu.Lock()
	before, uncommitted := s.read.again, 0
	for at := range s.read.keys {
		if o, _ := offsets.Lookup(at.topic, int32(at.partition)); at.offset >= o.At {
			uncommitted++
		}
	}
	s.read.mu.Unlock()
	if err = s.join("third"); err == nil {
		err = s.shared("third")
	}
	s.read.mu.Lock()
	defer s.read.mu.Unlock()
	if n := s.read.again - before; err == nil && n != uncommitted {
		err = fmt.Errorf("the restarted group reread %d records, but should reread exactly the %d uncommitted records",
			n, uncommitted)
	}
	return err
}

// written stops the producer and reads back all stored records.
func (s *session) written() (*reading, error) {
	close(s.stop)
	<-s.stopped
	if err := s.producer.end(); err != nil {
		return nil, err
	}
	stored := newReading()
	return stored, s.readAll([]string{s.name()}, func(r *kgo.Record) {
		stored.by("the log")(fmt.Sprintln(r.Topic, r.Partition, r.Offset, string(r.Key), string(r.Value)))
	})
}

// The once method stops the producer. It checks that every record is stored once and in order, despite the restart of
// all nodes, and that the members have read all records.
func (s *session) once() error {
	stored, err := s.written()
	if err != nil {
		return err
	}
	sent := int(s.sent.Load())
	if err := stored.once(sent); err != nil {
		return err
	}
	all := func() bool { return len(s.read.keys) >= sent-len(s.members)*s.client.drops }
	if err := s.await(s.read, fmt.Sprintf("all %d records", sent), all); err != nil {
		return err
	}
	return s.members["third"].end()
}

// admin checks that the admin client sees all nodes, and that the group has committed every record.
func (s *session) admin() error {
	if s.client.noAdmin {
		return errUnsupported
	}
	got := ""
	p, err := s.start("admin", []string{s.name(), s.name() + "-new"}, func(line string) { got = line })
	if err != nil {
		return err
	}
	if err := p.end(); err != nil {
		return err
	}
	if want := strconv.Itoa(s.nodes) + " " + strconv.Itoa(int(s.sent.Load())); got != want {
		return fmt.Errorf("the admin job printed %q as the number of nodes and of committed records, want %q", got,
			want)
	}
	return nil
}
