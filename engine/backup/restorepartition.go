package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/internal/sleep"
)

const (
	// requestBytes and requestBatches limit the bytes and the batches in one produce request. A partition has at most
	// one request in flight.
	requestBytes   = 4 << 20
	requestBatches = 2000
	ackTimeoutMS   = 30_000
)

// write restores a partition, from its current log end to the end of the backup.
//
// The leader accepts a restored batch only at the batch's own offset (see partition.Restore). A retry therefore never
// duplicates a record. After a lost response or a leader change, it suffices to fetch the log end again.
func (r *restoreJob) write(ctx context.Context, p partRef) error {
	part := p.partition()
	at, err := r.offset(ctx, p.topic.Name, int32(p.index), endOffset)
	if err != nil {
		return err
	}
	if at > part.End {
		return fmt.Errorf("%s ends at offset %d, beyond the backup's end offset %d, so another client wrote to it: "+
			"delete the topic", p, at, part.End)
	}
	r.done.records.Add(max(0, at-part.Start))
	begin := part.Start
	if len(part.Objects) > 0 {
		begin = part.Objects[0].Base
	}
	if at, err = r.fill(ctx, p, at, begin); err != nil {
		return err
	}
	if err = r.writeObjects(ctx, p, at); err != nil || part.Start == 0 {
		return err
	}
	if err = r.moveLogStart(ctx, p, part.Start); err != nil {
		err = fmt.Errorf("failed to move the log start of %s to offset %d: %w", p, part.Start, err)
	}
	return err
}

// writeObjects produces a partition's batches from the given offset on. If the batches end before the partition does, a
// placeholder takes the last offset, because many clients advance only on records and markers. That placeholder repeats
// the newest timestamp, so no search by time finds it before a record. If the cluster refuses placeholders, the batches
// with records span their offsets instead.
func (r *restoreJob) writeObjects(ctx context.Context, p partRef, at int64) error {
	part := p.partition()
	if at >= part.End {
		return nil
	}
	refused, err := r.refusesPlaceholders(ctx, p)
	if err != nil {
		return err
	}
	var last []storedBatch // at most one batch, which may have to span the offsets up to the end
	for i := range part.Objects {
		if part.Objects[i].End <= at {
			continue
		}
		_, list, err := objectRef{p, part.Objects[i]}.read(ctx, r.from)
		if err != nil {
			return err
		}
		for _, s := range list {
			partition.Restore(s.raw)
		}
		list = slices.DeleteFunc(append(last, list...), func(s storedBatch) bool {
			return s.end <= at || refused && s.Attributes&attrControl != 0
		})
		last = nil
		if refused && len(list) > 0 {
			list, last = list[:len(list)-1], slices.Clone(list[len(list)-1:])
		}
		if at, err = r.writeBatches(ctx, p, list, at); err != nil {
			return err
		}
	}
	if !refused && at < part.End {
		raw := partition.Placeholder(ids.Offset(part.End-1), part.newest())
		last = []storedBatch{{raw: raw, base: part.End - 1, end: part.End}}
	} else if len(last) > 0 && part.End-last[0].base <= math.MaxInt32 {
		s := &last[0]
		if s.raw, err = partition.Widen(s.raw, ids.Offset(s.base), ids.Offset(part.End)); err != nil {
			return fmt.Errorf("%w: %s: %w", ErrDamaged, p, err)
		}
		s.end = part.End
	}
	if at, err = r.writeBatches(ctx, p, last, at); err == nil {
		_, err = r.fill(ctx, p, at, part.End)
	}
	return err
}

// refusesPlaceholders reports whether a partition needs placeholders, and its cluster is below the level that allows
// them. No Kafka request reveals that level, so refusesPlaceholders offers a placeholder at an offset that the log
// never reaches. The leader checks the level before the offset.
func (r *restoreJob) refusesPlaceholders(ctx context.Context, p partRef) (bool, error) {
	part := p.partition()
	if n := len(part.Objects); n > 0 && part.Objects[n-1].End == part.End &&
		!slices.ContainsFunc(part.Objects, func(o Object) bool { return o.Placeholders }) {
		return false, nil
	}
	switch err := r.produce(ctx, p, [][]byte{partition.Placeholder(ids.Offset(part.End+1), 0)}); {
	case errors.Is(err, kerr.InvalidRecord):
		r.noPlaceholders.Store(true)
		return true, nil
	case err != nil && !errors.Is(err, kerr.OffsetOutOfRange):
		return false, fmt.Errorf("failed to write to %s: %w", p, err)
	}
	return false, nil
}

// fill appends empty batches until the log ends at the given offset or later, and returns the new log end offset.
func (r *restoreJob) fill(ctx context.Context, p partRef, at, to int64) (_ int64, err error) {
	for at < to {
		b, end := partition.Gap(ids.Offset(at), ids.Offset(to))
		if at, err = r.send(ctx, p, at, int64(end), [][]byte{b}); err != nil {
			return at, fmt.Errorf("failed to advance %s to offset %d: %w", p, to, err)
		}
	}
	return at, nil
}

// moveLogStart advances the log start offset of a partition with a DeleteRecords request.
func (r *restoreJob) moveLogStart(ctx context.Context, p partRef, start int64) error {
	to := kadm.Offsets{}
	to.AddOffset(p.topic.Name, int32(p.index), start, -1)
	return r.retry(ctx, func() error {
		all, err := r.adm.DeleteRecords(ctx, to)
		return errors.Join(err, all.Error())
	})
}

// writeBatches produces batches that end after the log end offset at, and returns the new log end offset.
func (r *restoreJob) writeBatches(ctx context.Context, p partRef, list []storedBatch, at int64) (int64, error) {
	if len(list) == 0 {
		return at, nil
	}
	list, err := spanGaps(list, min(at, list[0].base))
	if err != nil {
		return at, fmt.Errorf("%w: %s: %w", ErrDamaged, p, err)
	}
	for at < list[len(list)-1].end {
		first, ok := slices.BinarySearchFunc(list, at, func(s storedBatch, at int64) int {
			return cmp.Compare(s.base, at)
		})
		if !ok {
			return at, fmt.Errorf("%s ends at offset %d, which is not a batch boundary in the backup: delete the topic",
				p, at)
		}
		var some [][]byte
		end, size := at, 0
		for _, s := range list[first:] {
			if len(some) == requestBatches || size > 0 && size+len(s.raw) > requestBytes {
				break
			}
			some = append(some, s.raw)
			end = s.end
			size += len(s.raw)
		}
		now, err := r.send(ctx, p, at, end, some)
		if err != nil {
			return at, fmt.Errorf("failed to write the offsets [%d, %d) to %s: %w", at, end, p, err)
		}
		r.done.records.Add(now - max(at, min(now, p.partition().Start)))
		r.done.bytes.Add(int64(size))
		at = now
	}
	return at, nil
}

// spanGaps returns consecutive batches from the offset at on, with the records of the given batches. Each batch also
// spans the gap before it. Only a gap that is too large for a batch is left to empty batches. The result depends only
// on the arguments, so an interrupted restore finds the same batch boundaries.
func spanGaps(list []storedBatch, at int64) (out []storedBatch, err error) {
	for _, s := range list {
		for s.end-at > math.MaxInt32 && at < s.base {
			b, next := partition.Gap(ids.Offset(at), ids.Offset(s.base))
			out = append(out, storedBatch{raw: b, base: at, end: int64(next)})
			at = int64(next)
		}
		if at < s.base || s.HasDeleteHorizon() {
			if s.raw, err = partition.Widen(s.raw, ids.Offset(at), ids.Offset(s.end)); err != nil {
				return nil, err
			}
		}
		out, at = append(out, storedBatch{raw: s.raw, base: at, end: s.end}), s.end
	}
	return out, nil
}

// send writes batches that span the offsets [at, end), and returns the new log end offset. If a response was lost, only
// some of the batches might have been appended. Unless send returns an error, at least one batch was appended.
func (r *restoreJob) send(ctx context.Context, p partRef, at, end int64, some [][]byte) (int64, error) {
	for begun := time.Now(); ; {
		err := r.produce(ctx, p, some)
		if err == nil {
			return end, nil
		}
		now, asked := r.offset(ctx, p.topic.Name, int32(p.index), endOffset)
		switch {
		case asked != nil:
			return at, errors.Join(err, asked)
		case now > at:
			return now, nil
		case !errors.Is(err, kerr.OffsetOutOfRange) || time.Since(begun) > r.retryTimeout:
			return at, err
		case !sleep.For(ctx, retryInterval): // wait, because an earlier request is still being replicated
			return at, ctx.Err()
		}
	}
}

// produce sends the batches in order in one request. Each batch gets its own partition entry, because an entry can hold
// only one batch.
func (r *restoreJob) produce(ctx context.Context, p partRef, some [][]byte) error {
	_, err := r.requestLeader(ctx, p.topic.Name, int32(p.index), func(id kadm.TopicID) kmsg.Request {
		req, rt := kmsg.NewPtrProduceRequest(), kmsg.NewProduceRequestTopic()
		for _, b := range some {
			rp := kmsg.NewProduceRequestTopicPartition()
			rp.Partition, rp.Records = int32(p.index), b
			rt.Partitions = append(rt.Partitions, rp)
		}
		rt.Topic, rt.TopicID = p.topic.Name, id
		req.Acks = -1
		req.TimeoutMillis = ackTimeoutMS
		req.Topics = append(req.Topics, rt)
		return req
	}, func(resp kmsg.Response) error {
		for _, t := range resp.(*kmsg.ProduceResponse).Topics {
			for _, part := range t.Partitions {
				if err := kerr.ErrorForCode(part.ErrorCode); err != nil {
					if part.ErrorMessage != nil {
						err = fmt.Errorf("%w: %s", err, *part.ErrorMessage)
					}
					return err
				}
			}
		}
		return nil
	})
	return err
}
