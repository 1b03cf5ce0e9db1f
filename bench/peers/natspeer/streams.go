package natspeer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"dyno/bench/internal/process"
	"dyno/loadgen"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	streamsTimeout         = 60 * time.Second // time allowed to create all streams and let replicas catch up
	electionAttemptTimeout = 200 * time.Millisecond
	attemptTimeout         = 5 * time.Second // per request; a newly formed cluster may drop a request

	pullMessages = 4096
	pullBytes    = 8 << 20
	// The first request to a new consumer is occasionally lost, apparently because there is no route to the consumer
	// yet. The reader retries after two missed heartbeats, which takes 30 seconds with the default settings.
	pullHeartbeat = time.Second
	pullExpiry    = 10 * time.Second
)

func streamName(i int) string { return fmt.Sprintf("dyno-%d", i) }

// makeStreams creates the streams with three file-backed replicas and otherwise default settings. It waits until every
// replica has caught up, and returns the index of the leading server of each stream. It retries, because a newly formed
// cluster may reject requests for a while. Error: process.ErrStart.
func makeStreams(ctx context.Context, js jetstream.JetStream, streams int) (leaders []int, err error) {
	// Requests get no response until JetStream's metadata Raft group has a leader.
	err = retry(ctx, electionAttemptTimeout, "the servers have formed a cluster", func(ctx context.Context) error {
		_, err := js.AccountInfo(ctx)
		return err
	})
	leaders = make([]int, streams)
	for i := 0; i < streams && err == nil; i++ {
		err = retry(ctx, attemptTimeout, "stream "+streamName(i)+" is ready", func(ctx context.Context) error {
			_, err := js.CreateStream(ctx, jetstream.StreamConfig{ // safe to retry
				Name: streamName(i), Replicas: serverCount, Storage: jetstream.FileStorage,
			})
			if err == nil || errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
				leaders[i], err = streamLeader(ctx, js, i)
			}
			return err
		})
	}
	if err != nil {
		return nil, fmt.Errorf("%w NATS JetStream: %w", process.ErrStart, err)
	}
	return leaders, nil
}

// retry calls the try callback until it succeeds or the connection is closed. Each attempt has the given timeout.
func retry(ctx context.Context, each time.Duration, what string, try func(context.Context) error) error {
	var last error
	err := process.PollUntil(ctx, what, func() (bool, error) {
		attempt, cancel := context.WithTimeout(ctx, each)
		defer cancel()
		if last = try(attempt); errors.Is(last, nats.ErrConnectionClosed) {
			return false, last
		}
		return last == nil, nil
	})
	if err != nil && !errors.Is(err, last) {
		return fmt.Errorf("%w: %w", err, last)
	}
	return err
}

// streamLeader returns the index of the server that leads stream i. It returns an error until all replicas have caught
// up.
func streamLeader(ctx context.Context, js jetstream.JetStream, i int) (int, error) {
	info, err := streamInfo(ctx, js, i)
	if err != nil {
		return 0, err
	}
	c := info.Cluster
	if c == nil || c.Leader == "" || len(c.Replicas) != serverCount-1 {
		return 0, fmt.Errorf("the stream does not yet have a leader and %d followers", serverCount-1)
	}
	for _, r := range c.Replicas {
		if !r.Current || r.Offline {
			return 0, fmt.Errorf("replica %s has not caught up yet", r.Name)
		}
	}
	var leader int
	if _, err := fmt.Sscanf(c.Leader, nodeNames, &leader); err != nil {
		return 0, fmt.Errorf("the stream is led by unknown server %q", c.Leader)
	}
	return leader - 1, nil
}

func streamInfo(ctx context.Context, js jetstream.JetStream, i int) (*jetstream.StreamInfo, error) {
	s, err := js.Stream(ctx, streamName(i))
	if err != nil {
		return nil, fmt.Errorf("read stream %s: %w", streamName(i), err)
	}
	return s.CachedInfo(), nil // js.Stream has just fetched this information
}

// acknowledged tracks the acknowledgements of one stream. All publishers share it.
type acknowledged struct {
	subject string

	mu       sync.Mutex
	count    int64    // guarded by mu
	last     uint64   // guarded by mu; highest acknowledged sequence number
	repeated int64    // guarded by mu; acks that reuse a sequence number; each implies a lost message
	seen     []uint64 // guarded by mu; one bit per sequence number
}

func (a *acknowledged) note(sequence uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.count++
	a.last = max(a.last, sequence)
	for sequence/64 >= uint64(len(a.seen)) {
		a.seen = append(a.seen, 0)
	}
	word, bit := &a.seen[sequence/64], uint64(1)<<(sequence%64)
	if *word&bit != 0 {
		a.repeated++
	}
	*word |= bit
}

// Read reads all streams in parallel. The first error cancels the other reads.
func (s *system) Read(ctx context.Context, ends []int64, take func(*kgo.Record)) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var taking sync.Mutex
	_ = process.Parallel(len(ends), func(i int) error {
		err := s.readStream(ctx, i, ends[i], func(r *kgo.Record) {
			taking.Lock()
			defer taking.Unlock()
			take(r)
		})
		if err != nil {
			fail(fmt.Errorf("stream %s: %w", streamName(i), err))
		}
		return err
	})
	return context.Cause(ctx)
}

func (s *system) readStream(ctx context.Context, i int, end int64, take func(*kgo.Record)) error {
	if end == 0 {
		return nil
	}
	cons, err := s.js.OrderedConsumer(ctx, streamName(i), jetstream.OrderedConsumerConfig{})
	if err != nil {
		return err
	}
	it, err := cons.Messages(jetstream.PullMaxMessagesWithBytesLimit(pullMessages, pullBytes),
		jetstream.PullHeartbeat(pullHeartbeat), jetstream.PullExpiry(pullExpiry))
	if err != nil {
		return err
	}
	defer it.Stop()
	for {
		m, err := it.Next(jetstream.NextContext(ctx))
		if err != nil {
			return err
		}
		meta, err := m.Metadata()
		if err != nil {
			return err
		}
		next := int64(meta.Sequence.Stream)
		take(&kgo.Record{Partition: int32(i), Offset: next - 1, Value: m.Data()})
		if next >= end {
			return nil
		}
	}
}

// verification checks the final state of the streams. The message counts must satisfy acknowledged <= stored <= sent. A
// stream's last sequence number must be at least its highest acknowledged sequence number. With VerifyRead, the result
// also includes the outcome of reading the messages back.
func (s *system) verification(r *loadgen.Result) Verification {
	v := Verification{Mode: VerifyCounts}
	for i := range s.streams {
		a, held := &s.streams[i], &s.held[i]
		a.mu.Lock()
		v.Stored += int64(held.Msgs)
		v.Missing += max(0, a.count-int64(held.Msgs), int64(a.last)-int64(held.LastSeq))
		v.Repeated += a.repeated
		a.mu.Unlock()
	}
	v.Foreign = max(0, v.Stored-r.Sent)
	if read := r.Detail.Verification; read != nil {
		v.Mode, v.Verification = VerifyRead, *read
	}
	return v
}

// Violation describes the verification failures, or returns "" if there are none.
func (s *system) Violation(r *loadgen.Result) string {
	v := s.verification(r)
	return v.violation(r.Acked)
}

// violation describes the failures in v. A message with an unknown outcome may or may not be stored. Without message
// IDs, NATS does not guarantee that messages are stored once and in order. Duplicates and reordering are therefore
// counted, but are not violations.
func (v *Verification) violation(acked int64) string {
	var words []string
	for _, c := range []struct {
		n    int64
		what string
	}{{v.Missing, "missing"}, {v.Repeated, "acknowledged with a duplicate sequence number"},
		{v.Foreign, "stored and never sent"}, {v.Lost, "lost"},
		{v.Corrupted, "corrupted"}, {v.Misplaced, "misplaced"}} {
		if c.n > 0 {
			words = append(words, fmt.Sprintf("%d %s", c.n, c.what))
		}
	}
	if len(words) == 0 {
		return ""
	}
	return strings.Join(words, ", ") + fmt.Sprintf(" of %d acknowledged", acked)
}
