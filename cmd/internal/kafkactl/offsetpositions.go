package kafkactl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"dyno/internal/paging"
)

// Position selects an offset in each partition. The zero value selects the earliest offset.
type Position struct {
	kind positionKind
	n    int64 // the offset, the shift, or the time in milliseconds since the Unix epoch
}

type positionKind int

const (
	earliest positionKind = iota
	latest
	absolute
	shift
	timestamp
)

// shiftMax keeps the sum of an offset and a shift from overflowing.
const shiftMax = 1 << 62

// ParsePosition parses earliest, latest, an offset, a shift such as -10 or +10, an RFC 3339 time, or a duration, which
// is subtracted from now.
func ParsePosition(text string, now time.Time) (Position, error) {
	n, notNumber := strconv.ParseInt(text, 10, 64)
	at, notTime := time.Parse(time.RFC3339, text)
	if ago, err := time.ParseDuration(text); err == nil && text[0] != '+' {
		at, notTime = now.Add(-ago.Abs()), nil
	}
	switch {
	case text == "earliest":
		return Position{kind: earliest}, nil
	case text == "latest":
		return Position{kind: latest}, nil
	case notNumber == nil && (text[0] == '+' || text[0] == '-'):
		return Position{shift, min(n, shiftMax)}, nil
	case notNumber == nil:
		return Position{absolute, n}, nil
	case notTime == nil:
		return Position{timestamp, max(0, at.UnixMilli())}, nil // Kafka gives negative times special meanings
	}
	return Position{}, usage("invalid position %q: want earliest, latest, an offset, a shift such as -10, "+
		"a time such as 2026-01-31T08:00:00Z, or an age such as 90m", text)
}

// bounds holds the offsets that the leaders of partitions have reported.
type bounds struct {
	start, end kadm.ListedOffsets
	atTime     kadm.ListedOffsets // only for a Position that is a time
	err        error              // the first failure of a request; other brokers may have responded
}

// listBounds lists the offsets that are needed to resolve a position in the partitions of the topics.
func (c *Client) listBounds(ctx context.Context, at Position, topics ...string) *bounds {
	b := &bounds{}
	list := func(request func(context.Context, ...string) (kadm.ListedOffsets, error)) kadm.ListedOffsets {
		all := kadm.ListedOffsets{}
		for page := range paging.Names(topics) {
			some, err := request(ctx, page...)
			maps.Copy(all, some)
			b.err = cmp.Or(b.err, err)
		}
		return all
	}
	b.start, b.end = list(c.admin().ListStartOffsets), list(c.admin().ListEndOffsets)
	if at.kind == timestamp {
		b.atTime = list(func(ctx context.Context, page ...string) (kadm.ListedOffsets, error) {
			return c.admin().ListOffsetsAfterMilli(ctx, at.n, page...)
		})
	}
	return b
}

// lookup returns a partition's offset from one of the lists in b, or nil and the reason why the offset is unknown.
func (b *bounds) lookup(list kadm.ListedOffsets, topic string, partition int32) (*int64, error) {
	o, ok := list.Lookup(topic, partition)
	if ok && o.Err == nil && o.Offset >= 0 { // kadm leaves -1 if its second request for a time has failed
		return &o.Offset, nil
	}
	// kadm reports the error of a whole topic under partition -1.
	err := cmp.Or(o.Err, list[topic][-1].Err, b.err, errors.New("the partition does not exist"))
	return nil, fmt.Errorf("failed to list the offsets of %s-%d: %w", topic, partition, err)
}

// of returns the log start offset and the high watermark of a partition.
func (b *bounds) of(topic string, partition int32) (start, end *int64, err error) {
	start, startErr := b.lookup(b.start, topic, partition)
	end, endErr := b.lookup(b.end, topic, partition)
	return start, end, cmp.Or(startErr, endErr)
}

// resolve returns the offset that a position selects in a partition. A shift counts from base. An offset outside the
// log is replaced by the nearest end of the log, and clamped is then true.
func (b *bounds) resolve(at Position, topic string, partition int32, base *int64) (_ int64, clamped bool, _ error) {
	start, end, err := b.of(topic, partition)
	if at.kind == earliest && start != nil { // a new leader can know its log start before it knows its end
		return *start, false, nil
	}
	if err != nil {
		return 0, false, err
	}
	want := &at.n
	switch at.kind {
	case latest:
		want = end
	case shift:
		if base == nil {
			return 0, false, fmt.Errorf("%s-%d has no committed offset to shift", topic, partition)
		}
		want = new(*base + at.n)
	case timestamp:
		if want, err = b.lookup(b.atTime, topic, partition); err != nil {
			return 0, false, err
		}
	}
	offset := min(max(*want, *start), *end)
	return offset, offset != *want, nil
}
