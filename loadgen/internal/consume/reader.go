package consume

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
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/verify"
)

// readStallMin is the lower limit on how long a read waits for the next record before it fails.
const readStallMin = 10 * time.Second

// Reader reads partitions between fixed offsets.
type Reader struct {
	Source
	// Stall is how long a read waits for the next record before it fails. It counts as at least readStallMin.
	Stall time.Duration
	// System, if set, replaces the Kafka client. It must pass each record before the given end offsets to the callback.
	System func(ctx context.Context, to []int64, each func(*kgo.Record)) error
}

// Range describes a read of some partitions between fixed offsets.
type Range struct {
	Indexes  []int32 // the partitions to read
	From, To []int64 // the half-open range of offsets of every partition
	// Take receives the records of one partition at a time, and must not retain them.
	Take func(index int32, records []*kgo.Record)
	// Broken receives the place of a batch that cannot be decoded. If it returns an error, the read fails with that
	// error. Otherwise the rest of the partition is skipped.
	Broken func(index int32, offset int64, cause error) error
}

// Read performs a read with a new client. It returns client.ErrIncomplete if no record arrives for too long, if a fetch
// fails, or if ctx is cancelled. It returns client.ErrUsage if the client options are invalid.
func (rd Reader) Read(ctx context.Context, r Range, more ...kgo.Opt) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := max(rd.Stall, readStallMin)
	stall := time.AfterFunc(timeout, func() { cancel(fmt.Errorf("no record arrived for %v", timeout)) })
	defer stall.Stop()
	take := r.Take
	r.Take = func(index int32, records []*kgo.Record) {
		take(index, records)
		stall.Reset(timeout)
	}
	if rd.System == nil {
		return rd.fetch(ctx, r, more)
	}
	one := make([]*kgo.Record, 1)
	err := rd.System(ctx, r.To, func(record *kgo.Record) {
		one[0] = record
		r.Take(record.Partition, one)
	})
	if err != nil {
		return fmt.Errorf("%w: %w", client.ErrIncomplete, cmp.Or(context.Cause(ctx), err))
	}
	return nil
}

// Audit reads the given partitions between two lists of offsets, and checks each record. It adds the number of records
// to the counter as it reads them. It fails like Read.
//
// After a batch with a wrong CRC, a second client reads the rest of the partition without checking CRCs. The checksum
// in each record then shows which records are damaged. No client can read past a batch that cannot be decoded. Such a
// batch counts as corrupted, and the acknowledged records from there to the end of the partition count as lost.
func (rd Reader) Audit(ctx context.Context, run *verify.Run, indexes []int32, from, to []int64, read *atomic.Int64,
	more ...kgo.Opt) (*verify.Result, error) {
	a := verify.NewAuditor(run, indexes, from)
	r := Range{Indexes: indexes, From: slices.Clone(from), To: to}
	r.Take = func(index int32, records []*kgo.Record) {
		a.Records(index, records)
		read.Add(int64(len(records)))
	}
	var again []int32
	r.Broken = func(index int32, offset int64, cause error) error {
		if !isWrongCRC(cause) {
			a.Undecodable(index, offset)
			return nil
		}
		a.WrongCRC(index, offset)
		again, r.From[index] = append(again, index), offset
		return nil
	}
	err := rd.Read(ctx, r, more...)
	if err == nil && len(again) > 0 {
		r.Indexes = again
		err = rd.Read(ctx, r, append(slices.Clip(more), kgo.DisableFetchCRCValidation())...)
	}
	if err != nil {
		return nil, err
	}
	return a.Finish(false), nil
}

// fetch implements the Read method for the Kafka protocol.
func (rd Reader) fetch(ctx context.Context, r Range, more []kgo.Opt) error {
	next := map[int32]int64{} // the position in each unfinished partition
	for _, index := range r.Indexes {
		if r.From[index] < r.To[index] {
			next[index] = r.From[index]
		}
	}
	if len(next) == 0 {
		return nil
	}
	cl, err := kgo.NewClient(append(rd.partitionOpts(slices.Collect(maps.Keys(next)), r.From), more...)...)
	if err != nil {
		return fmt.Errorf("%w: reader: %w", client.ErrUsage, err)
	}
	defer cl.Close()
	for len(next) > 0 {
		// A pause costs time in proportion to all paused partitions, so pause only those that would keep delivering.
		pause := map[string][]int32{}
		fetches := cl.PollFetches(ctx)
		damaged, err := rd.undecodable(fetches)
		if err = cmp.Or(context.Cause(ctx), err); err != nil {
			index := slices.Min(slices.Collect(maps.Keys(next)))
			_, partition := rd.Layout.Locate(index)
			return fmt.Errorf("%w: %w; %d partitions were not fully read; partition %d stopped at offset %d (end "+
				"offset %d)", client.ErrIncomplete, err, len(next), partition, next[index], r.To[index])
		}
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			index, ours := rd.Layout.Index(p.Topic, p.Partition)
			if !ours || len(p.Records) == 0 {
				return
			}
			end, list := r.To[index], p.Records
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
			r.Take(index, list)
			if next[index] >= end {
				delete(next, index)
			}
		})
		for _, index := range slices.Sorted(maps.Keys(damaged)) {
			if offset, unfinished := next[index]; unfinished {
				if err := r.Broken(index, offset, damaged[index]); err != nil {
					return err
				}
				delete(next, index)
			}
			topic, partition := rd.Layout.Locate(index)
			pause[topic] = append(pause[topic], partition)
		}
		if len(pause) > 0 {
			cl.PauseFetchPartitions(pause)
		}
	}
	return nil
}

// undecodable returns the partitions whose fetched data could not be decoded, and the first error of any other kind.
func (rd Reader) undecodable(fetches kgo.Fetches) (damaged map[int32]error, err error) {
	damaged = map[int32]error{}
	fetches.EachError(func(topic string, partition int32, e error) {
		if index, ours := rd.Layout.Index(topic, partition); ours && isUndecodable(e) {
			damaged[index] = e
		} else {
			err = cmp.Or(err, e)
		}
	})
	return damaged, err
}

// isUndecodable reports whether a partition's fetch error means that the client got a batch and could not decode it.
func isUndecodable(err error) bool {
	switch {
	case errors.As(err, new(*kerr.Error)), errors.As(err, new(*kgo.ErrDataLoss)):
		return false // the broker's response reports a problem
	case errors.As(err, new(net.Error)), errors.Is(err, io.EOF):
		return false // the connection failed
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded),
		errors.Is(err, kgo.ErrClientClosed):
		return false // the client stopped waiting
	}
	return true
}

// isWrongCRC reports whether a partition's fetch error means that a batch has a wrong CRC. The client has no
// error value for that.
func isWrongCRC(err error) bool {
	return strings.Contains(err.Error(), "does not match calculated crc")
}
