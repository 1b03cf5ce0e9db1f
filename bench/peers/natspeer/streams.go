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
	streamsWait = 60 * time.Second // to make all streams and see their replicas follow
	electWait   = 200 * time.Millisecond
	attemptWait = 5 * time.Second // for one answer: a cluster that has just formed may drop a request without one

	pullMessages = 4096
	pullBytes    = 8 << 20
	// The first request to a new consumer is lost now and then (seen; it seems
	// for want of a route to it yet). The reader asks anew after two missing
	// heartbeats; as shipped that takes half a minute.
	pullHeartbeat = time.Second
	pullExpiry    = 10 * time.Second
)

func streamName(i int) string { return fmt.Sprintf("dyno-%d", i) }

// makeStreams makes the streams, three replicas in files each and all else as
// shipped, waits until every replica follows, and returns the server that leads
// each. A cluster that has just formed may refuse for a while; that is waited
// out. Error: process.ErrStart.
func makeStreams(ctx context.Context, js jetstream.JetStream, streams int) (leaders []int, err error) {
	// Nobody answers before there is a leader of the metadata.
	err = until(ctx, electWait, "the servers have found each other", func(ctx context.Context) error {
		_, err := js.AccountInfo(ctx)
		return err
	})
	leaders = make([]int, streams)
	for i := 0; i < streams && err == nil; i++ {
		err = until(ctx, attemptWait, "stream "+streamName(i)+" is ready", func(ctx context.Context) error {
			_, err := js.CreateStream(ctx, jetstream.StreamConfig{ // the same again does no harm
				Name: streamName(i), Replicas: serverCount, Storage: jetstream.FileStorage,
			})
			if err == nil || errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
				leaders[i], err = leads(ctx, js, i)
			}
			return err
		})
	}
	if err != nil {
		return nil, fmt.Errorf("%w NATS JetStream: %w", process.ErrStart, err)
	}
	return leaders, nil
}

// until tries until it works or the connection is gone, each time for that long at most.
func until(ctx context.Context, each time.Duration, what string, try func(context.Context) error) error {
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

// leads is the server that leads stream i; an error while a replica does not follow.
func leads(ctx context.Context, js jetstream.JetStream, i int) (int, error) {
	info, err := streamInfo(ctx, js, i)
	if err != nil {
		return 0, err
	}
	c := info.Cluster
	if c == nil || c.Leader == "" || len(c.Replicas) != serverCount-1 {
		return 0, fmt.Errorf("it has no leader with %d followers yet", serverCount-1)
	}
	for _, r := range c.Replicas {
		if !r.Current || r.Offline {
			return 0, fmt.Errorf("replica %s does not follow yet", r.Name)
		}
	}
	var leader int
	if _, err := fmt.Sscanf(c.Leader, nodeNames, &leader); err != nil {
		return 0, fmt.Errorf("it is led by %q, which is none of ours", c.Leader)
	}
	return leader - 1, nil
}

func streamInfo(ctx context.Context, js jetstream.JetStream, i int) (*jetstream.StreamInfo, error) {
	s, err := js.Stream(ctx, streamName(i))
	if err != nil {
		return nil, fmt.Errorf("read stream %s: %w", streamName(i), err)
	}
	return s.CachedInfo(), nil // Stream has just asked
}

// acknowledged is what the answers of one stream said. Publishers share it.
type acknowledged struct {
	subject string

	mu       sync.Mutex
	count    int64    // guarded by mu
	last     uint64   // guarded by mu: sequence
	repeated int64    // guarded by mu: answers that named a place which another had named; each hides a lost message
	seen     []uint64 // guarded by mu: a bit for each sequence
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

// Read reads the streams in parallel. The first that fails ends the others.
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

// verification compares what the streams held after the last answer with what was
// acknowledged and sent: acknowledged <= held <= sent, and the last sequence is not
// before the last acknowledged one. Reading them back has told the rest, if it was
// asked for.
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

// Violation says what was violated, "" if nothing was.
func (s *system) Violation(r *loadgen.Result) string {
	v := s.verification(r)
	return v.violation(r.Acked)
}

// violation: a message whose fate the client never learned may be there or not.
// Without message ids the peer does not promise that a message is stored once and in
// order, so those are counted only.
func (v *Verification) violation(acked int64) string {
	var words []string
	for _, c := range []struct {
		n    int64
		what string
	}{{v.Missing, "missing"}, {v.Repeated, "acknowledged at another's place"}, {v.Foreign, "stored and never sent"}, {v.Lost, "lost"},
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
