package consume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/verify"
)

// PipeOptions describes the consumer of a pipeline's output.
type PipeOptions struct {
	Topic string
	// Topics must describe only Topic. Pipe.Close closes Topics, and so does a failed StartPipe.
	Topics *client.Topics
	// Input is the topic to which the load writes, which must not also be the output.
	Input TopicIdentity

	Brokers    []string
	ClientOpts func() []kgo.Opt // see Source
	FetchOpts  []kgo.Opt        // the user's fetch settings
	Timeout    time.Duration    // limits the first connection, and a request for offsets

	Now    func() int64   // the run's clock
	Errors *client.Errors // receives the errors of fetches
	Audit  *verify.Pipeline
	// Arrived receives the intended times of the newly arrived records, and must not retain them.
	Arrived func(intended []int64, now int64)
}

// Pipe is the consumer of a pipeline's output. It owns up to two goroutines, for which the Close method waits.
type Pipe struct {
	opts    PipeOptions // the consuming goroutine owns opts.Audit until it ends
	listing sleep.Mutex // guards opts.Topics
	cl      *kgo.Client
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	received atomic.Int64 // different records of the run
	gaps     atomic.Int64 // records that a later record of the same producer and partition has overtaken
	polled   atomic.Int64 // all records
	mu       sync.Mutex
	next     map[int32]int64 // guarded by mu; the position in each partition of the output
}

// TopicIdentity tells topics apart, whatever the addresses of their clusters are.
type TopicIdentity struct {
	Cluster, Name string
	ID            [16]byte
}

// IdentityOf returns the identity of the first topic of t.
func IdentityOf(t *client.Topics) TopicIdentity {
	return TopicIdentity{t.Cluster, t.List[0].Name, t.List[0].ID}
}

// StartPipe starts reading at the end of the output. If that topic does not exist yet, the consumer waits for it. The
// second result is a note for the user, or "".
func StartPipe(ctx context.Context, opts PipeOptions) (_ *Pipe, note string, err error) {
	p := &Pipe{opts: opts, next: map[int32]int64{}, listing: sleep.NewMutex()}
	var ends []int64
	if err = client.DialAny(ctx, opts.Brokers, opts.Timeout); err == nil {
		ends, err = p.ends(ctx)
	}
	var clientOpts []kgo.Opt
	switch {
	case errors.Is(err, client.ErrNoTopic):
		note, err = fmt.Sprintf("topic %s did not exist at the start", opts.Topic), nil
		clientOpts = append(opts.ClientOpts(), kgo.ConsumeTopics(opts.Topic), kgo.MetadataMaxAge(time.Second))
	case err != nil:
	case IdentityOf(opts.Topics) == opts.Input:
		err = fmt.Errorf("%w: the brokers to read from belong to the same cluster, and %s is the topic to which the "+
			"load writes: name the other side of the pipeline", client.ErrUsage, opts.Topic)
	default:
		for partition, end := range ends {
			p.next[int32(partition)] = end
		}
		output := Source{Layout: opts.Topics.Layout, ClientOpts: opts.ClientOpts}
		clientOpts = append(output.partitionOpts(slices.Collect(maps.Keys(p.next)), ends),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	}
	if err == nil {
		p.cl, err = kgo.NewClient(append(clientOpts, opts.FetchOpts...)...)
	}
	if err != nil {
		opts.Topics.Close()
		return nil, "", fmt.Errorf("the output of the pipeline: %w", err)
	}
	running, cancel := context.WithCancel(context.Background())
	p.cancel = cancel
	p.wg.Go(func() { p.consume(running) })
	if ends != nil { // A consumer of a whole topic finds new partitions by itself.
		p.wg.Go(func() { p.followPartitions(running, opts.Topic, len(ends)) })
	}
	return p, note, nil
}

// Findings finishes the auditor; see verify.Auditor.Finish. It may be called once, after Close.
func (p *Pipe) Findings(unfinished bool) *verify.Result { return p.opts.Audit.Finish(unfinished) }

// followEvery is how often a Pipe looks for new partitions.
const followEvery = time.Second

// followPartitions makes the consumer also read the partitions that the output gains, until ctx ends.
func (p *Pipe) followPartitions(ctx context.Context, topic string, known int) {
	for sleep.For(ctx, followEvery) {
		ends, _ := p.ends(ctx) // the consumer reports an outage
		for ; known < len(ends); known++ {
			p.cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{topic: {int32(known): kgo.NewOffset().AtStart()}})
		}
	}
}

// ends lists the end offsets of the output.
func (p *Pipe) ends(ctx context.Context) ([]int64, error) {
	if err := p.listing.LockUnless(ctx); err != nil {
		return nil, err
	}
	defer p.listing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, p.opts.Timeout)
	defer cancel()
	if err := p.opts.Topics.Await(ctx, false); err != nil {
		return nil, err
	} else if p.opts.Topics.List[0].Unreadable {
		return nil, client.Refusal(fmt.Errorf("this user may not read topic %s", p.opts.Topics.List[0].Name))
	}
	return p.opts.Topics.Ends(ctx)
}

func (p *Pipe) consume(ctx context.Context) {
	for {
		fetches := p.cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return
		}
		now := p.opts.Now()
		p.polled.Add(int64(fetches.NumRecords()))
		fetches.EachPartition(func(part kgo.FetchTopicPartition) {
			if n := len(part.Records); n > 0 {
				arrived := p.opts.Audit.Records(part.Records)
				p.opts.Arrived(arrived, now)
				p.received.Add(int64(len(arrived))) // after Arrived, so that the records are counted when Await returns
				p.setPosition(part.Partition, part.Records[n-1].Offset+1)
			}
			if part.Err == nil {
				return
			}
			p.opts.Errors.Note(fmt.Errorf("failed to read the output of the pipeline: %w", part.Err))
			if part.Partition >= 0 && isUndecodable(part.Err) {
				p.opts.Audit.Undecodable(part.Topic, part.Partition)
				p.setPosition(part.Partition, abandoned)
				p.cl.PauseFetchPartitions(map[string][]int32{part.Topic: {part.Partition}})
			}
		})
		p.gaps.Store(p.opts.Audit.Gaps())
		p.opts.Audit.Publish()
		if fetches.NumRecords() == 0 {
			sleep.For(ctx, fetchRetryPause)
		}
	}
}

func (p *Pipe) setPosition(partition int32, offset int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.next[partition] = offset
}

// Close stops the consumer. It is idempotent, and p may be nil.
func (p *Pipe) Close() {
	if p != nil {
		p.cancel()
		p.wg.Wait()
		p.cl.Close()
		p.opts.Topics.Close()
	}
}

// busyTimeouts limits the wait for a pipeline that writes only other records, as a multiple of its timeout.
const busyTimeouts = 10

// Await waits until the wanted number of the sent records has arrived, or until none has arrived for the timeout. While
// the last records are missing and the pipeline writes other records, it waits longer, because the pipeline may only be
// behind. It returns true if that is still the case when the wait ends. Otherwise it reads on to the current end of the
// output, to find the last duplicates.
func (p *Pipe) Await(ctx context.Context, wanted, sent int64, timeout time.Duration) (busy bool, _ error) {
	busy = true
	for waits := 0; busy && waits < busyTimeouts; waits++ {
		var polled, received int64 = 0, -1
		left := p.await(ctx, timeout, func() int64 {
			if now := p.received.Load(); now != received {
				polled, received = p.polled.Load(), now
			}
			return wanted - received
		})
		writesOthers := left > 0 && p.polled.Load() > polled
		busy = writesOthers && received+p.gaps.Load() < sent && ctx.Err() == nil
	}
	if busy {
		return true, nil
	}
	ends, err := p.ends(ctx)
	if errors.Is(err, client.ErrNoTopic) {
		return false, nil
	} else if err != nil {
		return false, fmt.Errorf("the output of the pipeline: %w", err)
	}
	unread := p.await(ctx, timeout, func() (left int64) {
		p.mu.Lock()
		defer p.mu.Unlock()
		for partition, end := range ends {
			left += max(0, end-p.next[int32(partition)])
		}
		return left
	})
	if unread > 0 && p.received.Load() < wanted { // the missing records may be among the unread ones
		return false, fmt.Errorf("failed to read the last %d offsets of the pipeline's output: %w", unread,
			context.DeadlineExceeded)
	}
	return false, nil
}

// await waits until nothing is left, or until that amount has not changed for the given time. It returns what
// is left.
func (p *Pipe) await(ctx context.Context, timeout time.Duration, left func() int64) int64 {
	for since, before := time.Now(), int64(0); sleep.For(ctx, 5*time.Millisecond); {
		now := left()
		if now != before {
			since, before = time.Now(), now
		}
		if now <= 0 || time.Since(since) > timeout {
			break
		}
	}
	return left()
}
