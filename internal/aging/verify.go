package aging

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// acknowledged is a batch that the cluster must keep until its topic's retention ends.
type acknowledged struct {
	offset, createdMS int64
	bytes             int32
	checksum          uint32
}

// advanceStart forgets the batches below a log start, and checks that the cluster was allowed to delete them.
func (p *partition) advanceStart(start int64) error {
	for t := p.topic; len(p.batches) > 0 && p.batches[0].offset < start; p.batches = p.batches[1:] {
		b := p.batches[0]
		p.bytes -= int64(b.bytes)
		expired := t.Retention > 0 && time.Since(time.UnixMilli(b.createdMS)) >= t.Retention
		// The partition's size also includes the duplicates of retried batches, which the load does not know.
		displaced := t.RetentionBytes > 0 && p.bytes >= t.RetentionBytes/2
		if !expired && !displaced && b.offset >= p.deleteBelow {
			return fmt.Errorf("%w: %v starts at offset %d, but must retain offset %d", ErrLost, p, start, b.offset)
		}
	}
	return nil
}

// Stored describes the records that a node with a replica of every partition holds.
type Stored struct {
	Bytes          int64 // from the log starts on, without the compacted topics
	KeptBytes      int64 // the part of Bytes that never expires
	CompactedBytes int64 // of the last record of each key
}

// Stored returns what the cluster must hold now, without the few records of short-lived topics.
func (l *Load) Stored() (s Stored) {
	for _, t := range l.topics {
		for _, p := range t.partitions {
			switch {
			case t.Keys > 0:
				s.CompactedBytes += p.bytes
			case t.keepsAll():
				s.KeptBytes += p.bytes
				s.Bytes += p.bytes
			default:
				s.Bytes += p.bytes
			}
		}
	}
	return s
}

// Verify reads all partitions. It returns ErrLost unless they hold every acknowledged batch that has not expired, and
// the last value of every key.
func (l *Load) Verify(ctx context.Context) error {
	for _, t := range slices.Concat(l.topics, l.guests) {
		for _, p := range t.partitions {
			verify := func(ctx context.Context) error { return l.verifyBatches(ctx, p, 0, len(p.batches)) }
			if t.Keys > 0 {
				verify = func(ctx context.Context) error { return l.verifyKeys(ctx, p) }
			}
			if err := l.retry(ctx, verify); err != nil {
				return err
			}
		}
	}
	return nil
}

// readSome verifies the newest batch of a random partition, or less often a batch of any age.
func (l *Load) readSome(ctx context.Context) error {
	t := l.topics[l.rng.IntN(len(l.topics))]
	p := t.partitions[l.rng.IntN(len(t.partitions))]
	if len(p.batches) == 0 {
		return nil
	}
	index := len(p.batches) - 1
	if l.oneIn(4) {
		index = l.rng.IntN(len(p.batches))
	}
	return l.verifyBatches(ctx, p, index, index+1)
}

// verifyBatches reads the acknowledged batches with the indexes [from, to).
func (l *Load) verifyBatches(ctx context.Context, p *partition, from, to int) error {
	for want := p.batches[from:to]; len(want) > 0; {
		bytesMax := int32(min(int64(len(want))*int64(want[0].bytes), fetchBytesMax))
		f, err := l.fetch(ctx, p, want[0].offset, bytesMax)
		if err != nil {
			return err
		}
		unread := len(want)
		for len(want) > 0 && want[0].offset < f.start {
			want = want[1:]
		}
		for _, b := range f.batches {
			if len(want) > 0 && b.FirstOffset == want[0].offset && uint32(b.CRC) == want[0].checksum {
				want = want[1:]
			}
		}
		if len(want) == unread && want[0].offset >= f.end {
			return fmt.Errorf("%w: %v lacks offset %d: %w, at %d", ErrLost, p, want[0].offset, errBehind, f.end)
		} else if len(want) == unread {
			return fmt.Errorf("%w: %v lacks the batch at offset %d; it ends at %d", ErrLost, p, want[0].offset, f.end)
		}
	}
	return nil
}

// verifyKeys reads a compacted partition, and compares its keys with the keys that were written.
func (l *Load) verifyKeys(ctx context.Context, p *partition) error {
	values := map[string]uint32{} // the checksums by key
	for offset, end := int64(0), int64(1); offset < end; {
		f, err := l.fetch(ctx, p, offset, fetchBytesMax)
		if err != nil {
			return err
		}
		offset, end = max(offset, f.start), f.end
		if len(f.batches) == 0 && offset > f.start && offset < end {
			return fmt.Errorf("%w: %v has no batch at offset %d; it ends at %d", ErrLost, p, offset, end)
		}
		for _, b := range f.batches {
			if err := applyRecords(values, b, offset); err != nil {
				return fmt.Errorf("%w: decode the batch at offset %d of %v: %w", ErrLost, b.FirstOffset, p, err)
			}
			offset = b.FirstOffset + int64(b.LastOffsetDelta) + 1
		}
	}
	delete(values, visitorKey)
	for place, k := range p.keys {
		name := string(keyName(place, k.generation))
		if checksum, found := values[name]; found != (k.bytes > 0) || checksum != k.checksum {
			return fmt.Errorf("%w: %v lacks the last value of the key %x", ErrLost, p, name)
		}
		delete(values, name)
	}
	if len(values) > 0 {
		return fmt.Errorf("%w: %v lacks the tombstones of %d keys", ErrLost, p, len(values))
	}
	return nil
}

// applyRecords applies the records of a batch, from an offset on, to the checksums of the values by key.
func applyRecords(values map[string]uint32, b kmsg.RecordBatch, from int64) error {
	for rest := b.Records; len(rest) > 0 && b.Attributes&controlBit == 0; {
		var r kmsg.Record
		if err := r.ReadFrom(rest); err != nil {
			return err
		}
		_, lengthBytes := binary.Varint(rest)
		rest = rest[min(len(rest), lengthBytes+int(r.Length)):]
		switch {
		case b.FirstOffset+int64(r.OffsetDelta) < from:
		case r.Value == nil:
			delete(values, string(r.Key))
		default:
			values[string(r.Key)] = crc32.Checksum(r.Value, castagnoli)
		}
	}
	return nil
}

const fetchBytesMax = 1 << 20

// fetched is the result of a fetch. It has no batches if the offset lies outside of the log.
type fetched struct {
	start, end int64
	batches    []kmsg.RecordBatch
}

// fetch reads from a partition's leader, and checks the checksums and the log start.
func (l *Load) fetch(ctx context.Context, p *partition, offset int64, bytesMax int32) (f fetched, err error) {
	leader, err := l.leader(ctx, p)
	if err != nil {
		return f, err
	}
	req := newFetch(p, offset, bytesMax)
	resp, err := req.RequestWith(ctx, leader)
	if err != nil {
		return f, err
	}
	if len(resp.Topics) == 0 {
		return f, fmt.Errorf("fetch from %v: the response has no topic, and the code %d", p, resp.ErrorCode)
	}
	result := resp.Topics[0].Partitions[0]
	if result.ErrorCode == kerr.OffsetOutOfRange.Code {
		return l.bounds(ctx, p, leader)
	}
	if err := refusal(req, result.ErrorCode); err != nil {
		return f, err
	}
	f.start, f.end = result.LogStartOffset, result.HighWatermark
	for rest := result.RecordBatches; len(rest) >= checksumEnd; {
		size := lengthEnd + int(binary.BigEndian.Uint32(rest[lengthAt:]))
		if size > len(rest) {
			break // a response may end with a part of a batch
		}
		var b kmsg.RecordBatch
		if b.ReadFrom(rest[:size]) != nil || uint32(b.CRC) != crc32.Checksum(rest[checksumEnd:size], castagnoli) {
			return f, fmt.Errorf("%w: the batch at offset %d of %v is damaged", ErrLost, b.FirstOffset, p)
		}
		f.batches, rest = append(f.batches, b), rest[size:]
	}
	return f, p.advanceStart(f.start)
}

// newFetch returns a request without a session, which does not wait.
func newFetch(p *partition, offset int64, bytesMax int32) *kmsg.FetchRequest {
	asked := kmsg.NewFetchRequestTopicPartition()
	asked.Partition = p.number
	asked.FetchOffset = offset
	asked.PartitionMaxBytes = bytesMax
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{{Topic: p.topic.Name, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
	return req
}

// bounds asks for the start and the end of a partition, and checks the start.
func (l *Load) bounds(ctx context.Context, p *partition, leader broker) (f fetched, err error) {
	const earliest, latest = -2, -1
	var offsets [2]int64
	for i, timestamp := range []int64{earliest, latest} {
		asked := kmsg.NewListOffsetsRequestTopicPartition()
		asked.Partition, asked.Timestamp = p.number, timestamp
		req := kmsg.NewPtrListOffsetsRequest()
		req.Topics = []kmsg.ListOffsetsRequestTopic{
			{Topic: p.topic.Name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{asked}}}
		resp, err := req.RequestWith(ctx, leader)
		if err != nil {
			return f, err
		}
		result := resp.Topics[0].Partitions[0]
		if err := refusal(req, result.ErrorCode); err != nil {
			return f, err
		}
		offsets[i] = result.Offset
	}
	return fetched{start: offsets[0], end: offsets[1]}, p.advanceStart(offsets[0])
}
