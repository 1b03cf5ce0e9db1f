package loadgen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/sleep"
	"dyno/internal/textfile"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/proof"
	"dyno/loadgen/internal/verify"
)

// A pipeline, such as a mirror or a stream job, copies the run's records to another topic. It may put a record into any
// partition, so one consumer reads that whole topic. The consumer identifies each record by its header, and audits it
// as a record of the partition to which it was written.

// Pipeline names the topic from which a run reads its records. The zero value means that there is no pipeline.
type Pipeline struct {
	Topic string
	// Brokers, TLS and SASL describe the topic's cluster. Without Brokers, that is the cluster to which the run writes.
	Brokers []string
	TLS     TLSConfig
	SASL    SASLConfig
	// Transforms allows the pipeline to change a record, as long as it keeps the value or the record headers.
	Transforms bool
	// Timeout is how long the run waits for missing records after the last arrival; default Config.DrainTimeout.
	Timeout time.Duration
}

// PipelineResult describes the pipeline of a run. The Verification holds the counts.
type PipelineResult struct {
	Topic   string        `json:"topic"`
	Timeout time.Duration `json:"timeout_ns"`
}

func (c *Config) piped() bool { return c.Pipeline.Topic != "" }

func (c *Config) setPipelineDefaults() {
	if p := &c.Pipeline; c.piped() {
		c.Verify, c.VerifyLive, c.Consumers = true, true, cmp.Or(c.Consumers, 1)
		c.Isolation, p.Timeout = cmp.Or(c.Isolation, ReadCommitted), cmp.Or(p.Timeout, c.DrainTimeout)
	}
}

func (c *Config) validatePipeline() error {
	switch p := &c.Pipeline; {
	case !c.piped() && (len(p.Brokers) > 0 || p.Transforms || p.Timeout != 0):
		return usage("the settings of a pipeline need the topic that it writes to: add --read-topic")
	case !c.piped():
		return nil
	case c.topicCount() > 1 || strings.Contains(p.Topic, ",") || c.System != nil:
		return usage("a pipeline needs the Kafka protocol, one topic to write to and one topic to read from")
	case c.Consumers > 1 || c.Groups > 0 || c.Backlog > 0:
		return usage("one consumer reads the output of a pipeline: omit --consumers, --groups and --backlog")
	case p.Topic == c.Topic && len(p.Brokers) == 0:
		return usage("--read-topic names the topic to which the load writes: name another topic, or add --read-brokers")
	case p.Timeout < 0:
		return usage("the timeout of a pipeline must not be negative")
	default:
		return checkLogin(&p.TLS, &p.SASL)
	}
}

// addCopy adds the header of the record in s as a record header, unless it already is one.
func (s *slot) addCopy(header []byte) {
	n := len(s.rec.Headers)
	if n == int(s.covered) {
		s.headers = append(s.headers[:n], kgo.RecordHeader{Key: ProofHeader, Value: header[:proof.HeaderBytes]})
		s.rec.Headers = s.headers
	}
}

// pipe is the consumer of a pipeline's output. It owns two goroutines, for which the close method waits.
type pipe struct {
	load    *load
	topics  *client.Topics
	listing sleep.Mutex // guards topics
	cl      *kgo.Client
	rec     *recorder
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	audit *verify.Pipeline // the consuming goroutine owns it until it ends

	received atomic.Int64 // different records of the run
	gaps     atomic.Int64 // records that a later record of the same producer and partition has overtaken
	polled   atomic.Int64 // all records
	mu       sync.Mutex
	next     map[int32]int64 // guarded by mu; the position in each partition of the output
}

// topicIdentity tells topics apart, whatever the addresses of their clusters are.
type topicIdentity struct {
	Cluster, Name string
	ID            [16]byte
}

func identityOf(t *client.Topics) topicIdentity {
	return topicIdentity{t.Cluster, t.List[0].Name, t.List[0].ID}
}

// startPipe starts reading at the end of the output. If that topic does not exist yet, the consumer waits for it. The
// second result is a note for the user, or "".
func startPipe(ctx context.Context, l *load, source topicIdentity) (_ *pipe, note string, err error) {
	cfg, out := *l.cfg, &l.cfg.Pipeline
	if len(out.Brokers) > 0 {
		cfg.Brokers, cfg.TLS, cfg.SASL = out.Brokers, out.TLS, out.SASL
	}
	// The output has its own witness, because its brokers' ids say nothing about the loaded cluster.
	t := target{cfg: &cfg, witness: client.NewWitness()}
	if err := t.prepareClients(context.WithoutCancel(ctx)); err != nil {
		return nil, "", err
	}
	p := &pipe{load: l, rec: l.addRecorders(1, seriesE2E)[0],
		next: map[int32]int64{}, listing: sleep.NewMutex(),
		audit: verify.NewPipeline(l.verifiedRun(), out.Transforms)}
	if p.topics, err = client.NewTopics([]string{out.Topic}, t.shared, t.witness); err != nil {
		return nil, "", usage("%w", err)
	}
	var ends []int64
	if err = client.DialAny(ctx, cfg.Brokers, cfg.ConnectTimeout); err == nil {
		ends, err = p.ends(ctx)
	}
	opts := append(t.fetchOpts(), kgo.ConsumeTopics(out.Topic), kgo.MetadataMaxAge(time.Second))
	if errors.Is(err, client.ErrNoTopic) {
		note, err = fmt.Sprintf("topic %s did not exist at the start", out.Topic), nil
	} else if err == nil && identityOf(p.topics) == source {
		err = usage("the brokers to read from belong to the same cluster, and %s is the topic to which the load "+
			"writes: name the other side of the pipeline", out.Topic)
	} else if err == nil {
		t.layout = p.topics.Layout
		opts = append(t.readerOpts(every(0, 1, len(ends)), ends), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		for partition, end := range ends {
			p.next[int32(partition)] = end
		}
	}
	if err == nil {
		p.cl, err = kgo.NewClient(append(opts, cfg.Client.fetchOpts()...)...)
	}
	if err != nil {
		p.topics.Close()
		return nil, "", fmt.Errorf("the output of the pipeline: %w", err)
	}
	running, cancel := context.WithCancel(context.Background())
	p.cancel = cancel
	p.wg.Go(func() { p.consume(running) })
	if ends != nil { // A consumer of a whole topic finds new partitions by itself.
		p.wg.Go(func() { p.followPartitions(running, out.Topic, len(ends)) })
	}
	return p, note, nil
}

// followPartitions makes the consumer also read the partitions that the output gains, until ctx ends.
func (p *pipe) followPartitions(ctx context.Context, topic string, known int) {
	for sleep.For(ctx, collectEvery) {
		ends, _ := p.ends(ctx) // the consumer reports an outage
		for ; known < len(ends); known++ {
			p.cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{topic: {int32(known): kgo.NewOffset().AtStart()}})
		}
	}
}

// ends lists the end offsets of the output.
func (p *pipe) ends(ctx context.Context) ([]int64, error) {
	if err := p.listing.LockUnless(ctx); err != nil {
		return nil, err
	}
	defer p.listing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, p.load.cfg.ConnectTimeout)
	defer cancel()
	if err := p.topics.Await(ctx, false); err != nil {
		return nil, err
	} else if p.topics.List[0].Unreadable {
		return nil, client.Refusal(fmt.Errorf("this user may not read topic %s", p.topics.List[0].Name))
	}
	return p.topics.Ends(ctx)
}

func (p *pipe) consume(ctx context.Context) {
	for {
		fetches := p.cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return
		}
		now := p.load.clk.now()
		p.polled.Add(int64(fetches.NumRecords()))
		fetches.EachPartition(func(part kgo.FetchTopicPartition) {
			if n := len(part.Records); n > 0 {
				p.process(part.Records, now)
				p.setPosition(part.Partition, part.Records[n-1].Offset+1)
			}
			if part.Err == nil {
				return
			}
			p.load.fetchErr.Note(fmt.Errorf("failed to read the output of the pipeline: %w", part.Err))
			if part.Partition >= 0 && isUndecodable(part.Err) {
				p.audit.Undecodable(part.Topic, part.Partition)
				p.setPosition(part.Partition, abandoned)
				p.cl.PauseFetchPartitions(map[string][]int32{part.Topic: {part.Partition}})
			}
		})
		p.gaps.Store(p.audit.Gaps())
		p.audit.Publish()
		if fetches.NumRecords() == 0 {
			sleep.For(ctx, fetchRetryPause)
		}
	}
}

func (p *pipe) setPosition(partition int32, offset int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.next[partition] = offset
}

// process audits and measures the records of one partition of the output.
func (p *pipe) process(records []*kgo.Record, now int64) {
	arrived, timedFrom := p.audit.Records(records), p.load.timedFrom.Load()
	p.rec.mu.Lock()
	defer p.rec.mu.Unlock()
	p.received.Add(int64(len(arrived)))
	p.rec.active.Consumed += int64(len(arrived))
	for _, intended := range arrived {
		if intended >= timedFrom {
			p.load.recordE2E(p.rec.active, now, now-intended)
		}
	}
}

// close stops the consumer. It is idempotent, and p may be nil.
func (p *pipe) close() {
	if p != nil {
		p.cancel()
		p.wg.Wait()
		p.cl.Close()
		p.topics.Close()
	}
}

// busyTimeouts limits the wait for a pipeline that writes only other records, as a multiple of Pipeline.Timeout.
const busyTimeouts = 10

// pipeStep waits until the given number of records has arrived, or until none has arrived for Pipeline.Timeout. While
// the last records are missing and the pipeline writes other records, it waits longer, because the pipeline may only be
// behind. It then reads on to the current end of the output, to find the last duplicates. The reply is a pipeEnd.
type pipeStep struct{ Records, Sent int64 }

type pipeEnd struct {
	Busy bool // the pipeline was still writing other records when the wait ended
}

func (s pipeStep) apply(ctx context.Context, l *load) (any, error) {
	if l.pipe == nil {
		return nil, nil
	}
	p, busy := l.pipe, true
	for waits := 0; busy && waits < busyTimeouts; waits++ {
		var polled, received int64 = 0, -1
		left := p.await(ctx, func() int64 {
			if now := p.received.Load(); now != received {
				polled, received = p.polled.Load(), now
			}
			return s.Records - received
		})
		busy = left > 0 && p.polled.Load() > polled && received+p.gaps.Load() < s.Sent && ctx.Err() == nil
	}
	if busy {
		return pipeEnd{Busy: true}, nil
	}
	ends, err := p.ends(ctx)
	if errors.Is(err, client.ErrNoTopic) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("the output of the pipeline: %w", err)
	}
	unread := p.await(ctx, func() (left int64) {
		p.mu.Lock()
		defer p.mu.Unlock()
		for partition, end := range ends {
			left += max(0, end-p.next[int32(partition)])
		}
		return left
	})
	if unread > 0 && p.received.Load() < s.Records { // the missing records may be among the unread ones
		return nil, fmt.Errorf("failed to read the last %d offsets of the pipeline's output: %w", unread,
			context.DeadlineExceeded)
	}
	return nil, nil
}

// await waits until nothing is left, or until that amount has not changed for Pipeline.Timeout. It returns
// what is left.
func (p *pipe) await(ctx context.Context, left func() int64) int64 {
	for since, before := time.Now(), int64(0); sleep.For(ctx, 5*time.Millisecond); {
		now := left()
		if now != before {
			since, before = time.Now(), now
		}
		if now <= 0 || time.Since(since) > p.load.cfg.Pipeline.Timeout {
			break
		}
	}
	return left()
}

// awaitPipeline waits for the records that may be in the pipeline. A record that does not arrive counts as lost.
func (s *session) awaitPipeline() {
	s.behind = ask(context.Background(), s.crew, pipeStep{s.outcome.Possible, s.outcome.Sent},
		func(_ *member, end pipeEnd) { s.pipeBusy = end.Busy })
}

// violation implements Result.Violation. A pipeline may deliver a record more than once or out of order.
func (p *PipelineResult) violation(r *Result) string {
	v := r.Detail.Verification
	switch topic := textfile.PrintableLine(p.Topic); {
	case v.Read == 0 && v.Lost > 0:
		return fmt.Sprintf("none of the %d acknowledged records arrived in topic %s within %v; %d other records did",
			r.Acked, topic, p.Timeout, v.Foreign)
	case v.Corrupted > 0 || r.acks == AcksAll && v.Lost+v.Aborted+v.Torn+v.Refused > 0:
		return fmt.Sprintf("%d lost and %d changed of %d acknowledged, on the way to topic %s%s", v.Lost, v.Corrupted,
			r.Acked, topic, v.rareOffences())
	}
	return ""
}

func (p *PipelineResult) write(w io.Writer) {
	if p != nil {
		fmt.Fprintf(w, "pipeline\tread from topic %s; duplicates and reordering are counted, but allowed\n",
			textfile.PrintableLine(p.Topic))
	}
}
