package consume

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/client"
)

// Source says how a client reaches the topics that it reads.
type Source struct {
	Layout *client.Layout
	// ClientOpts returns a new list of the options that every consumer needs. The options must keep control records, so
	// that a position reaches the end offset even if the log ends with a control record.
	ClientOpts func() []kgo.Opt
}

// partitionOpts returns the options of a client that reads the partitions with the given indexes, without a group. The
// last argument holds the offset of every partition at which reading starts.
func (s Source) partitionOpts(indexes []int32, from []int64) []kgo.Opt {
	at := map[string]map[int32]kgo.Offset{}
	for _, index := range indexes {
		topic, partition := s.Layout.Locate(index)
		if at[topic] == nil {
			at[topic] = map[int32]kgo.Offset{}
		}
		at[topic][partition] = kgo.NewOffset().At(from[index])
	}
	return append(s.ClientOpts(), kgo.ConsumePartitions(at), kgo.ConsumeResetOffset(kgo.NoResetOffset()))
}

// Options holds what the direct consumers and the group members of a process have in common.
type Options struct {
	Source
	From   []int64        // the offset of every partition at which reading starts
	Now    func() int64   // the run's clock
	Errors *client.Errors // receives the errors of fetches and commits
	Rack   bool           // the clients have a rack, so they may fetch from followers

	// The remaining fields apply only to the consumers that have a Meter.
	FetchOpts      []kgo.Opt     // the user's fetch and group settings
	ProcessingTime time.Duration // of each record
	Gate           *Gate
}

// Meter measures what a consumer reads. It must be safe for concurrent use.
type Meter interface {
	// Records receives the records fetched from one partition, and must not retain them. The records at the offsets in
	// seen have been consumed before. The consumer takes up the first record at the time now.
	Records(records []*kgo.Record, seen OffsetSet, now int64)
	// Expired counts offsets that retention deleted before the consumer reached them.
	Expired(offsets int64)
	// Paused notes a period in which a group member had no partitions, because of a rebalance.
	Paused(from, to int64)
}

// Gate pauses consumers. The zero value is open. Only one goroutine may call the Set method at a time.
type Gate struct {
	closed atomic.Pointer[chan struct{}] // the channel is closed when the gate opens
}

// Set closes or opens the gate.
func (g *Gate) Set(closed bool) {
	if closed {
		g.closed.CompareAndSwap(nil, new(make(chan struct{})))
	} else if opened := g.closed.Swap(nil); opened != nil {
		close(*opened)
	}
}

// pass blocks while the gate is closed, or until ctx ends.
func (g *Gate) pass(ctx context.Context) {
	if opened := g.closed.Load(); opened != nil {
		select {
		case <-*opened:
		case <-ctx.Done():
		}
	}
}
