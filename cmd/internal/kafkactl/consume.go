package kafkactl

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/textfile"
)

// Consume holds the options of Client.Consume.
type Consume struct {
	From       Position // a shift counts from the end of the partition
	Partitions []int32  // the default is all
	Count      int64    // stop after this many records; 0 means no limit
	UntilEnd   bool     // stop at the offsets at which the partitions end when Consume starts
	Committed  bool     // skip aborted records; a partition then ends at its oldest open transaction
	Format     string   // the layout of the output, as for kgo.NewRecordFormatter
}

// Consume prints the records of a topic until a limit in o is reached, ctx is done, or the output is closed. It joins
// no group and commits nothing.
func (c *Client) Consume(ctx context.Context, topic string, o Consume) error {
	format, err := kgo.NewRecordFormatter(o.Format)
	if err != nil {
		return usage("invalid --format %q: %w", o.Format, err)
	}
	from, ends, err := c.planConsume(ctx, topic, o)
	if err != nil {
		return err
	}
	isolation := kgo.ReadUncommitted()
	if o.Committed {
		isolation = kgo.ReadCommitted()
	}
	// Control records are kept, because a transaction's marker can be the last record before the end offset.
	consumer, err := kgo.NewClient(append(slices.Clone(c.Kafka.Opts()), kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}), kgo.FetchIsolationLevel(isolation),
		kgo.FetchMaxWait(min(time.Second, c.Timeout/4)))...)
	if err != nil {
		return err
	}
	defer consumer.Close()
	out, printed := bufio.NewWriter(c.Out), int64(0)
	wanted := func() bool {
		belowCount := o.Count == 0 || printed < o.Count
		atEnd := o.UntilEnd && len(ends) == 0
		return err == nil && belowCount && !atEnd
	}
	for wanted() {
		poll, cancel := context.WithTimeout(ctx, c.Timeout)
		fetches := consumer.PollFetches(poll)
		cancel()
		for r := range fetches.RecordsAll() {
			end := ends[r.Partition]
			pastEnd := o.UntilEnd && r.Offset >= end
			if wanted() && !r.Attrs.IsControl() && !pastEnd {
				err = c.printRecord(out, format, r)
				printed++
			}
			if r.Offset+1 >= end {
				delete(ends, r.Partition)
			}
		}
		err = cmp.Or(err, out.Flush())
		switch failed := fetches.Err(); {
		case errors.Is(err, syscall.EPIPE) || ctx.Err() != nil && !o.UntilEnd:
			return nil
		case !wanted():
		case !errors.Is(failed, context.DeadlineExceeded):
			err = failed
		case o.UntilEnd:
			err = fmt.Errorf("no record arrived for %v, but partitions %v have more", c.Timeout,
				slices.Sorted(maps.Keys(ends)))
		}
	}
	return failure("topic", topic, err)
}

// planConsume returns the first offset to read in each selected partition. It also returns the end offsets of the
// partitions that already have records to read.
func (c *Client) planConsume(ctx context.Context, topic string, o Consume) (
	from map[int32]kgo.Offset, ends map[int32]int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	selected, err := c.selectPartitions(ctx, []string{topic}, o.Partitions)
	if err != nil {
		return nil, nil, err
	}
	b := c.listBounds(ctx, o.From, topic)
	if o.Committed {
		b.end, err = c.admin().ListCommittedOffsets(ctx, topic)
		b.err = cmp.Or(b.err, err)
	}
	from, ends = map[int32]kgo.Offset{}, map[int32]int64{}
	for p := range selected[topic] {
		end, err := b.lookup(b.end, topic, p)
		if err != nil && o.UntilEnd {
			return nil, nil, err
		}
		offset, _, err := b.resolve(o.From, topic, p, end)
		if err != nil {
			return nil, nil, err
		}
		from[p] = kgo.NewOffset().At(offset)
		if end != nil && offset < *end {
			ends[p] = *end
		}
	}
	return from, ends, nil
}

func (c *Client) printRecord(w io.Writer, format *kgo.RecordFormatter, r *kgo.Record) error {
	if c.JSON {
		headers := []map[string]any{}
		for _, h := range r.Headers {
			headers = append(headers, withBytes(withBytes(map[string]any{}, "key", []byte(h.Key)), "value", h.Value))
		}
		return writeJSON(w, withBytes(withBytes(map[string]any{
			"topic": r.Topic, "partition": r.Partition, "offset": r.Offset, "timestamp": r.Timestamp.UnixMilli(),
			"headers": headers,
		}, "key", r.Key), "value", r.Value))
	}
	text := format.AppendRecord(nil, r)
	if c.Terminal {
		text = []byte(textfile.Printable(string(text)))
	}
	_, err := w.Write(text)
	return err
}

// withBytes adds a field to a JSON object. A JSON string cannot hold invalid UTF-8, so such bytes are encoded in
// base64, and the field's name gets a suffix.
func withBytes(object map[string]any, name string, b []byte) map[string]any {
	switch {
	case b == nil:
		object[name] = nil
	case utf8.Valid(b):
		object[name] = string(b)
	default:
		object[name+"_base64"] = b
	}
	return object
}
