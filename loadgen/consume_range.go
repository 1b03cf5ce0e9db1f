package loadgen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// readStallMin is the lower limit on how long a read waits for the next record before it fails.
const readStallMin = 10 * time.Second

// reading describes a read of some partitions between fixed offsets.
type reading struct {
	indexes  []int32 // the partitions to read
	from, to []int64 // the half-open range of offsets of every partition
	// take receives the records of one partition at a time, and must not retain them.
	take func(index int32, records []*kgo.Record)
	// broken receives the place of a batch that cannot be decoded. If it returns an error, the read fails with that
	// error. Otherwise the rest of the partition is skipped.
	broken func(index int32, offset int64, cause error) error
}

// read performs a read with a new client. It returns ErrIncomplete if no record arrives for too long, if a fetch fails,
// or if ctx is cancelled. It returns ErrUsage if the client options are invalid.
func (t *target) read(ctx context.Context, r reading, more ...kgo.Opt) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := max(t.cfg.DrainTimeout, readStallMin)
	stall := time.AfterFunc(timeout, func() { cancel(fmt.Errorf("no record arrived for %v", timeout)) })
	defer stall.Stop()
	take := r.take
	r.take = func(index int32, records []*kgo.Record) {
		take(index, records)
		stall.Reset(timeout)
	}
	if t.cfg.System == nil {
		return t.fetch(ctx, r, more)
	}
	one := make([]*kgo.Record, 1)
	err := t.cfg.System.Read(ctx, r.to, func(record *kgo.Record) {
		one[0] = record
		r.take(record.Partition, one)
	})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrIncomplete, cmp.Or(context.Cause(ctx), err))
	}
	return nil
}

// fetch implements the read method for the Kafka protocol.
func (t *target) fetch(ctx context.Context, r reading, more []kgo.Opt) error {
	next := map[int32]int64{} // the position in each unfinished partition
	for _, index := range r.indexes {
		if r.from[index] < r.to[index] {
			next[index] = r.from[index]
		}
	}
	if len(next) == 0 {
		return nil
	}
	cl, err := kgo.NewClient(append(t.readerOpts(slices.Collect(maps.Keys(next)), r.from), more...)...)
	if err != nil {
		return usage("reader: %w", err)
	}
	defer cl.Close()
	for len(next) > 0 {
		// A pause costs time in proportion to all paused partitions, so pause only those that would keep delivering.
		pause := map[string][]int32{}
		fetches := cl.PollFetches(ctx)
		damaged, err := t.undecodable(fetches)
		if err = cmp.Or(context.Cause(ctx), err); err != nil {
			index := slices.Min(slices.Collect(maps.Keys(next)))
			_, partition := t.layout.Locate(index)
			return fmt.Errorf("%w: %w; %d partitions were not fully read; partition %d stopped at offset %d (end "+
				"offset %d)", ErrIncomplete, err, len(next), partition, next[index], r.to[index])
		}
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			index, ours := t.layout.Index(p.Topic, p.Partition)
			if !ours || len(p.Records) == 0 {
				return
			}
			end, list := r.to[index], p.Records
			if list[len(list)-1].Offset >= end { // another client keeps appending
				pause[p.Topic] = append(pause[p.Topic], p.Partition)
			}
			if _, unfinished := next[index]; !unfinished {
				return
			}
			next[index] = list[len(list)-1].Offset + 1
			for len(list) > 0 && list[len(list)-1].Offset >= end {
				list = list[:len(list)-1]
			}
			r.take(index, list)
			if next[index] >= end {
				delete(next, index)
			}
		})
		for _, index := range slices.Sorted(maps.Keys(damaged)) {
			if offset, unfinished := next[index]; unfinished {
				if err := r.broken(index, offset, damaged[index]); err != nil {
					return err
				}
				delete(next, index)
			}
			topic, partition := t.layout.Locate(index)
			pause[topic] = append(pause[topic], partition)
		}
		if len(pause) > 0 {
			cl.PauseFetchPartitions(pause)
		}
	}
	return nil
}

// undecodable returns the partitions whose fetched data could not be decoded, and the first error of any other kind.
func (t *target) undecodable(fetches kgo.Fetches) (damaged map[int32]error, err error) {
	damaged = map[int32]error{}
	fetches.EachError(func(topic string, partition int32, e error) {
		if index, ours := t.layout.Index(topic, partition); ours && isUndecodable(e) {
			damaged[index] = e
		} else {
			err = cmp.Or(err, e)
		}
	})
	return damaged, err
}

// isUndecodable reports whether a partition's fetch error means that the client got a batch and could not decode it.
func isUndecodable(err error) bool {
	other := errors.As(err, new(*kerr.Error)) || errors.As(err, new(*kgo.ErrDataLoss)) ||
		errors.As(err, new(net.Error)) || errors.Is(err, context.Canceled) ||
		errors.Is(err, context.DeadlineExceeded) || errors.Is(err, kgo.ErrClientClosed) || errors.Is(err, io.EOF)
	return !other
}

// isWrongCRC reports whether a partition's fetch error means that a batch has a wrong CRC.
func isWrongCRC(err error) bool { return strings.HasPrefix(err.Error(), "encoded crc ") }
