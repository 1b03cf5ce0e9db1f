package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	patience  = 4 * time.Minute // for a step, on a machine that is busy
	sendEvery = 10 * time.Millisecond
	askEvery  = 200 * time.Millisecond
	perCodec  = 200 // records
)

// session is an application with one library: a producer that sends all the time, and one group
// whose members come and go.
type session struct {
	client   *client
	protocol string // of the group: classic or consumer
	cluster  *cluster
	nodes    int

	ctx  context.Context
	fail context.CancelCauseFunc // of a program that ended with an error

	read     *reading
	producer *process
	members  map[string]*process
	sent     atomic.Int64  // lines given to the producer: the key of the next one
	waits    *waits        // of these lines for their acknowledgement; nil: nobody asks
	stop     chan struct{} // closed to end the lines
	stopped  chan struct{} // closed by the goroutine that sends them
	results  []error       // of the steps
	failed   bool
}

// step is something that users do with a client.
type step struct {
	name string
	do   func(*session) error
}

const afterRestart = "restart" // all nodes are restarted before this step

// steps in their order.
var steps = []step{
	{"codecs", (*session).codecs},
	{"join, leave", (*session).joinAndLeave},
	{afterRestart, (*session).restart},
	{"second run", (*session).secondRun},
	{"once, in order", (*session).once},
	{"admin", (*session).admin},
}

var (
	errNone       = errors.New("the client has none")
	errNotReached = errors.New("not reached")
)

const (
	classic  = "classic"  // the members assign the partitions
	consumer = "consumer" // the coordinator does (KIP-848)
)

func newSession(ctx context.Context, c *client, protocol string, on *cluster, nodes int) *session {
	s := &session{client: c, protocol: protocol, cluster: on, nodes: nodes,
		read: newReading(), members: map[string]*process{}, stop: make(chan struct{}), stopped: make(chan struct{})}
	s.ctx, s.fail = context.WithCancelCause(ctx)
	return s
}

// take goes through steps. After one that failed the others are not reached, and its programs are killed.
func (s *session) take(steps []step) {
	for _, step := range steps {
		err := errNotReached
		if !s.failed {
			late := time.AfterFunc(patience, func() { s.fail(fmt.Errorf("not done within %v", patience)) })
			err = step.do(s)
			late.Stop()
		}
		if err != nil && !errors.Is(err, errNone) {
			s.failed = true
			s.fail(err)
		}
		s.results = append(s.results, err)
	}
}

func (s *session) name() string { return s.client.name + "-" + s.protocol }

func (s *session) start(job string, args []string, said func(string)) (*process, error) {
	command := append(append([]string{}, s.client.command...), job, s.cluster.brokers)
	return start(s.ctx, append(command, args...), said, func(err error) {
		if err != nil {
			s.fail(err) // the first cause counts
		}
	})
}

// await returns when done says so, which is asked each time that a member has read something. An
// error says what was missing.
func (s *session) await(r *reading, what string, done func() bool) error {
	for {
		r.mu.Lock()
		ready, wrong, state := done(), r.wrong, r.String()
		r.mu.Unlock()
		if ready || wrong != nil {
			return wrong
		}
		select {
		case <-r.news:
		case <-s.ctx.Done():
			return fmt.Errorf("%w; missing: %s; %s", context.Cause(s.ctx), what, state)
		}
	}
}

// codecs sends records with each codec, reads them back, and looks at how they are stored.
func (s *session) codecs() error {
	if s.protocol != classic {
		return errNone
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
				break // it has ended, and end says how
			}
		}
		if err := p.end(); err != nil {
			return err
		}
	}
	r := newReading()
	m, err := s.start("consume", append([]string{s.client.name + "-codecs", s.protocol}, topics...), r.by("it"))
	if err != nil {
		return err
	}
	err = s.await(r, "all records of all codecs", func() bool { return len(r.keys) == len(topics)*perCodec })
	if err != nil {
		return err
	}
	return errors.Join(m.end(), s.stored(topics))
}

// stored says whether each topic has its codec in all batches: a text that comes back proves none.
func (s *session) stored(topics []string) error {
	var wrong error
	err := s.look(topics, func(r *kgo.Record) {
		if got := codecs[r.Attrs.CompressionType()]; r.Topic != s.client.name+"-"+got {
			wrong = fmt.Errorf("%s has records stored with codec %s", r.Topic, got)
		}
	})
	return errors.Join(err, wrong)
}

// look reads all that topics hold, without the client.
func (s *session) look(topics []string, at func(*kgo.Record)) error {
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
			return fmt.Errorf("%d records of %v not read: %w", left, topics, err)
		}
		fetches.EachRecord(at)
		left -= fetches.NumRecords()
	}
	return nil
}

// joinAndLeave starts the producer and two members, one after the other; the first one leaves.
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

// send gives lines to the producer until stop is closed.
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
			return // the producer has ended, and says how
		}
		s.sent.Add(1)
	}
}

func (s *session) join(member string) (err error) {
	s.members[member], err = s.start("consume", []string{s.name(), s.protocol, s.name()}, s.read.by(member))
	return err
}

// shared returns when these members have all partitions, and read what is sent from now on.
func (s *session) shared(members ...string) error {
	from := int(s.sent.Load())
	return s.await(s.read, fmt.Sprint(members, " share all partitions"), func() bool {
		return s.read.sharedBy(from, members...)
	})
}

// restart sees that the producer and the member that stayed go on with the nodes that are back, and
// that the member commits there.
func (s *session) restart() error {
	from := s.sent.Load()
	if err := s.shared("second"); err != nil {
		return err
	}
	return s.awaitCommit(from)
}

// awaitCommit returns when the group has committed more than that many records.
func (s *session) awaitCommit(from int64) error {
	tick := time.NewTicker(askEvery)
	defer tick.Stop()
	for {
		offsets, err := s.committed()
		if sum(offsets) > from {
			return nil
		}
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return fmt.Errorf("%w; missing: a commit of more than %d records; there are %d (%v)",
				context.Cause(s.ctx), from, sum(offsets), err)
		}
	}
}

// committed are the offsets of the group, asked for without the client.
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

// secondRun ends the group, and starts it again: it goes on at what it has committed. That need not
// be all that it has read: franz-go commits nothing when it is closed between two tries of a heartbeat.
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
		err = fmt.Errorf("%d records were read again, %d were not committed", n, uncommitted)
	}
	return err
}

// written ends the producer, and reads what is stored of it.
func (s *session) written() (*reading, error) {
	close(s.stop)
	<-s.stopped
	if err := s.producer.end(); err != nil {
		return nil, err
	}
	stored := newReading()
	return stored, s.look([]string{s.name()}, func(r *kgo.Record) {
		stored.by("the log")(fmt.Sprintln(r.Topic, r.Partition, r.Offset, string(r.Key), string(r.Value)))
	})
}

// once ends the producer: what it sent is stored once and in order, over the restart of all nodes, too,
// and the members have read all of it.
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

// admin sees the nodes and what the group has committed, which is all that there is.
func (s *session) admin() error {
	if s.client.noAdmin {
		return errNone
	}
	said := ""
	p, err := s.start("admin", []string{s.name(), s.name() + "-new"}, func(line string) { said = line })
	if err != nil {
		return err
	}
	if err := p.end(); err != nil {
		return err
	}
	if want := strconv.Itoa(s.nodes) + " " + strconv.Itoa(int(s.sent.Load())); said != want {
		return fmt.Errorf("nodes and records committed: %q, want %q", said, want)
	}
	return nil
}
