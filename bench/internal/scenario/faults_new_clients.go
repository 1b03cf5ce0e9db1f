package scenario

import (
	"context"
	"fmt"
	"sync"
	"time"

	"dyno/bench/internal/process"
	"dyno/internal/proc"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// ProbeEvery is the time between the starts of two new clients.
	ProbeEvery = 500 * time.Millisecond
	// ProbeTimeout is the time in which a new client must have written a record to every partition.
	ProbeTimeout = 2 * time.Second
)

// prober writes to a topic of its own with new clients. A running client keeps its connections and its leaders, so it
// does not notice a node that tells clients of no leader, or of a wrong one.
type prober struct {
	connect func(seeds []string, more ...kgo.Opt) (*kgo.Client, error)
	topic   string

	mu     sync.Mutex
	probes int
	acked  []*kgo.Record
}

// probe starts a client that knows only one node, and writes a record to every partition.
func (p *prober) probe(ctx context.Context, seed string) error {
	client, err := p.connect([]string{seed}, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	if err != nil {
		return err
	}
	defer client.Close() // Only Close gives up a record that is in flight.
	p.mu.Lock()
	p.probes++
	number := p.probes
	p.mu.Unlock()
	answers := make(chan kgo.ProduceResult, FaultPartitions)
	for i := range int32(FaultPartitions) {
		client.Produce(ctx, &kgo.Record{Topic: p.topic, Partition: i, Value: fmt.Append(nil, "probe ", number)},
			func(r *kgo.Record, err error) { answers <- kgo.ProduceResult{Record: r, Err: err} })
	}
	for range FaultPartitions {
		select {
		case answer := <-answers:
			if answer.Err != nil {
				return fmt.Errorf("write with a new client: %w", answer.Err)
			}
			p.mu.Lock()
			p.acked = append(p.acked, answer.Record)
			p.mu.Unlock()
		case <-ctx.Done():
			return fmt.Errorf("write with a new client: %w", ctx.Err())
		}
	}
	return nil
}

// refusal calls the probe callback every ProbeEvery, as long as a probe can end within the given length. The probes
// rotate through the given number of seeds. refusal returns the time from which all probes succeeded, or the length if
// the last probe of any seed failed. A probe retries, so the refusal lasts until the end of a slow probe if that probe
// is its seed's first after the last failure.
func refusal(ctx context.Context, length time.Duration, seeds int,
	probe func(ctx context.Context, seed int) error) time.Duration {
	failed := make([]bool, (length-ProbeTimeout)/ProbeEvery+1)
	ended, begun := make([]time.Duration, len(failed)), time.Now()
	var probes sync.WaitGroup
	for i := range failed {
		probes.Go(func() {
			if proc.Sleep(ctx, time.Duration(i)*ProbeEvery) == nil {
				ctx, cancel := context.WithTimeout(ctx, ProbeTimeout)
				defer cancel()
				failed[i] = probe(ctx, i%seeds) != nil
				ended[i] = time.Since(begun)
			}
		})
	}
	probes.Wait()
	first := len(failed) // the first probe after the last failure
	for first > 0 && !failed[first-1] {
		first--
	}
	if first > 0 && first+seeds > len(failed) {
		return length
	}
	until := time.Duration(first) * ProbeEvery
	for i := first; i < min(first+seeds, len(failed)); i++ {
		if ended[i] > time.Duration(i+1)*ProbeEvery {
			until = max(until, ended[i])
		}
	}
	return until
}

// verify reads the topic, and returns ErrViolation unless each acknowledged record is at its offset. All probes must
// have ended.
func (p *prober) verify(ctx context.Context, seeds []string) error {
	type position struct {
		partition int32
		offset    int64
	}
	unread := map[position]string{}
	for _, r := range p.acked {
		at := position{r.Partition, r.Offset}
		if other, taken := unread[at]; taken {
			return fmt.Errorf("%w: %q and %q were both acknowledged at offset %d of partition %d",
				process.ErrViolation, other, r.Value, r.Offset, r.Partition)
		}
		unread[at] = string(r.Value)
	}
	client, err := p.connect(seeds, kgo.ConsumeTopics(p.topic))
	if err != nil {
		return err
	}
	defer client.Close()
	reading, cancel := context.WithTimeout(ctx, resumeTimeout)
	defer cancel()
	for len(unread) > 0 && reading.Err() == nil {
		for r := range client.PollFetches(reading).RecordsAll() {
			at := position{r.Partition, r.Offset}
			if want, acked := unread[at]; acked && want != string(r.Value) {
				return fmt.Errorf("%w: offset %d of partition %d holds %q instead of the acknowledged %q",
					process.ErrViolation, r.Offset, r.Partition, r.Value, want)
			}
			delete(unread, at)
		}
	}
	if len(unread) > 0 && ctx.Err() == nil {
		return fmt.Errorf("%w: %d acknowledged records of new clients could not be read within %v",
			process.ErrViolation, len(unread), resumeTimeout)
	}
	return ctx.Err()
}
