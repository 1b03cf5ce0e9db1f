package kafka

import (
	"context"
	"errors"
	"fmt"
	"math"

	"dyno/engine/partition"
)

// adapt validates the records of a compressed batch and applies the topic's configs to d's batch:
//   - If compression.type is not "producer" and the batch uses a different codec, the batch is recompressed into a new
//     slice. A result that is too large is rejected, as in Kafka's UnifiedLog.
//   - If cleanup.policy includes compact, every record must have a key.
//   - If message.timestamp.type is LogAppendTime, the batch gets the current time. This takes a second pass over its
//     bytes.
//   - Otherwise the producer's timestamps are checked against message.timestamp.after.max.ms and
//     message.timestamp.before.max.ms.
func (d *producePart) adapt(set *partition.Settings) (code, error) {
	from := partition.Codec(d.Batch.Attributes & attrCodecMask)
	to, ok := partition.CodecOf(set.CompressionType)
	if !ok {
		to = from
	}
	if from != partition.CodecNone || to != from {
		b, in, err := d.req.c.recompress(d.Data, to, set.CompressionLevel)
		if err != nil {
			return codeOf(err), err
		}
		if len(b) > set.MaxMessageBytes {
			return codeMessageTooLarge, partition.ErrBatchTooLarge
		}
		d.Data, d.Batch = b, in
	}
	if set.Compact && !refusesProducers(d.part) {
		if err := checkKeys(d); err != nil {
			return codeOf(err), err
		}
	}
	switch {
	case set.AppendTime:
		d.AppendTimeMS = d.req.c.srv.cfg.NowMS()
		d.Batch = partition.SetAppendTime(d.Data, d.AppendTimeMS)
	default:
		ahead := set.FutureMS > 0 && d.req.c.srv.inFuture(d.Batch.MaxTimestampMS-set.FutureMS)
		if ahead || set.PastMS > 0 && set.PastMS < math.MaxInt64 {
			err := checkTimestamps(d, set, d.req.c.srv.cfg.NowMS())
			return codeOf(err), err
		}
	}
	return codeNone, nil
}

// checkKeys checks that every record has a key.
func checkKeys(d *producePart) error {
	if d.Batch.Attributes&attrCodecMask != 0 {
		c := d.req.c
		if err := c.acquire(c.ctx, c.srv.produceDecoders); err != nil {
			return err
		}
		defer release(c.srv.produceDecoders)
	}
	bad, err := partition.MissingKeys(d.Data, recordErrorsMax)
	if len(bad) > 0 {
		err = &recordErrors{bad, fmt.Errorf("%w: record %d in the batch has no key, which a compacted topic requires",
			partition.ErrInvalidBatch, bad[0])}
	}
	return err
}

// checkTimestamps checks that every record's timestamp is within the topic's allowed distance from the current time.
func checkTimestamps(d *producePart, set *partition.Settings, now int64) error {
	from, to := int64(math.MinInt64), int64(math.MaxInt64)
	if set.PastMS > 0 {
		from = now - set.PastMS
	}
	if set.FutureMS > 0 {
		to = now + min(set.FutureMS, math.MaxInt64-now)
	}
	if err := d.req.c.acquire(d.req.c.ctx, d.req.c.srv.produceDecoders); err != nil {
		return err
	}
	defer release(d.req.c.srv.produceDecoders)
	bad, err := partition.TimestampsOutside(d.Data, from, to, recordErrorsMax)
	if len(bad) > 0 {
		err = &recordErrors{bad,
			fmt.Errorf("%w: the timestamp of record %d in the batch is outside the allowed range of %d to %d ms",
				partition.ErrTimestamp, bad[0], from, to)}
	}
	return err
}

// recordErrorsMax limits how many records of a rejected batch the response lists. It keeps the response small even if a
// compressed batch holds very many records.
const recordErrorsMax = 1000

// recordErrors is an error that lists the indexes of the invalid records in a batch.
type recordErrors struct {
	indexes []int32
	error
}

func (e *recordErrors) Unwrap() error { return e.error }

// recordErrors writes the list of the records that caused the given error. For most errors the list is empty, because
// the batch fails as a whole.
func (o *out) recordErrors(flexible bool, reason error) {
	named, ok := errors.AsType[*recordErrors](reason)
	if !ok {
		o.count(flexible, 0)
		return
	}
	o.count(flexible, len(named.indexes))
	for _, p := range named.indexes {
		o.i32(p)
		o.null(flexible) // no error message for the record, because the partition's response has one
		o.tags(flexible)
	}
}

// inFuture reports whether the timestamp ms is in the future. To avoid the cost of reading the clock, inFuture first
// compares ms with the previous clock reading, which suffices for nearly every batch. If the clock is set back,
// timestamps up to the previous reading still count as past until the server restarts.
func (s *Server) inFuture(ms int64) bool {
	if ms <= s.lastNowMS.Load() {
		return false
	}
	now := s.cfg.NowMS()
	s.lastNowMS.Store(now)
	return ms > now
}

// recompress validates the records of batch b and compresses them with the given codec. It first waits if too many
// decompressions are already running.
func (c *conn) recompress(b []byte, to partition.Codec, level int) ([]byte, partition.BatchInfo, error) {
	if err := c.acquire(c.ctx, c.srv.produceDecoders); err != nil {
		return nil, partition.BatchInfo{}, err
	}
	defer release(c.srv.produceDecoders)
	return partition.Recompress(b, to, level)
}

// semaphore limits concurrent decompressions to the number of processors. Each decompression can use 64 MiB for the
// records or 128 MiB for the codec's window, and no memory budget covers that memory. Produce requests and searches by
// timestamp use separate semaphores, because a search holds its semaphore while it waits for the disk.
type semaphore chan struct{}

// acquire waits until this connection is allowed to decompress a batch.
func (c *conn) acquire(ctx context.Context, t semaphore) error {
	select {
	case t <- struct{}{}:
		return nil
	default:
	}
	c.srv.count.waitedRecompress.Add(1)
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func release(t semaphore) { <-t }
