package kafkactl

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	batchBytesDefault = 1_000_012 // the limit of a batch if the topic's max.message.bytes cannot be read
	batchBytesMin     = 512       // franz-go accepts no lower limit
	batchBytesMax     = 100 << 20 // franz-go's limit for a request
	bufferedBytesMax  = 32 << 20  // the producer reads no more input while this much is unacknowledged
)

// Produce holds the options of Client.Produce.
type Produce struct {
	Format    string   // the layout of the input, as for kgo.NewRecordReader; the default is one value per line
	Key       string   // the key of each record for which the input has no key; empty for none
	Headers   []string // KEY=VALUE pairs that are added to each record
	Partition int32    // -1 lets the key or the client choose the partition
}

// Produce writes the records from the input to an existing topic with acks=all, and prints how many were acknowledged.
// It stops reading at the first failure, or when ctx is done, and then waits for the records that it has sent.
//
// A read from a terminal or a pipe cannot be interrupted. If Produce stops early, it therefore leaves one goroutine
// blocked on the input, until more input arrives or the process exits.
func (c *Client) Produce(ctx context.Context, topic string, in io.Reader, p Produce) error {
	var headers []kgo.RecordHeader
	for _, pair := range p.Headers {
		key, value, ok := strings.Cut(pair, "=")
		if !ok {
			return usage("invalid header %q: want KEY=VALUE", pair)
		}
		headers = append(headers, kgo.RecordHeader{Key: key, Value: []byte(value)})
	}
	producer, limit, err := c.newProducer(ctx, topic, p.Partition)
	if err != nil {
		return err
	}
	defer producer.Close()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	next, err := newInput(ctx, in, p.Format, limit)
	if err != nil {
		return err
	}
	var acknowledged int64 // the client runs its callbacks one at a time, and Flush waits for them
	var failed error
	for n := 1; err == nil && ctx.Err() == nil; n++ {
		var r *kgo.Record
		if r, err = next(); err != nil {
			err = fmt.Errorf("failed to read record %d: %w", n, err)
			break
		}
		r.Topic = topic
		r.Partition = p.Partition
		r.Headers = append(r.Headers, headers...)
		if r.Key == nil && p.Key != "" {
			r.Key = []byte(p.Key)
		}
		producer.Produce(context.WithoutCancel(ctx), r, func(_ *kgo.Record, err error) {
			if err == nil {
				acknowledged++
			} else if failed == nil {
				failed = fmt.Errorf("failed to produce record %d: %w", n, err)
				stop(failed)
			}
		})
	}
	flushErr := producer.Flush(context.WithoutCancel(ctx))
	if errors.Is(err, io.EOF) {
		err = nil
	} else if ctx.Err() != nil {
		err = fmt.Errorf("stopped before the end of the input: %w", context.Cause(ctx))
	}
	return errors.Join(failure("topic", topic, cmp.Or(failed, err, flushErr)),
		c.print(map[string]any{"topic": topic, "records": acknowledged}, func(t *table) {
			t.row("TOPIC", "RECORDS")
			t.row(topic, acknowledged)
		}))
}

// newProducer returns a client whose batches fit the topic, and the size limit of these batches.
func (c *Client) newProducer(ctx context.Context, topic string, partition int32) (_ *kgo.Client, limit int, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	opts, partitions := slices.Clone(c.Kafka.Opts()), []int32(nil)
	if partition >= 0 {
		opts = append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))
		partitions = []int32{partition}
	}
	if _, err := c.selectPartitions(ctx, []string{topic}, partitions); err != nil {
		return nil, 0, err
	}
	limit = batchBytesDefault
	configs, _ := c.configs(ctx, topic) // a user may be allowed to produce, but not to read the configs
	for _, k := range configs {
		if n, err := strconv.Atoi(k.text()); err == nil && k.Key == "max.message.bytes" {
			limit = min(max(n, batchBytesMin), batchBytesMax)
		}
	}
	producer, err := kgo.NewClient(append(opts, kgo.ProducerBatchMaxBytes(int32(limit)),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedBytes(max(limit, bufferedBytesMax)),
		kgo.RecordDeliveryTimeout(c.Timeout), kgo.AllowIdempotentProduceCancellation())...)
	return producer, limit, err
}

// newInput returns a function that reads the next record, and fails with io.EOF at the end of the input. The function
// rejects a record of more than limit bytes, without reading all of it.
func newInput(ctx context.Context, in io.Reader, format string, limit int) (func() (*kgo.Record, error), error) {
	pipe, feed := io.Pipe()
	context.AfterFunc(ctx, func() { pipe.CloseWithError(context.Cause(ctx)) })
	limited := &io.LimitedReader{R: pipe}
	read := lineReader(bufio.NewReader(limited))
	if format != "" {
		r, err := kgo.NewRecordReader(limited, format)
		if err != nil {
			return nil, usage("invalid --format %q: %w", format, err)
		}
		read = r.ReadRecord
	}
	go func() {
		_, err := io.Copy(feed, in)
		feed.CloseWithError(err)
	}()
	return func() (*kgo.Record, error) {
		limited.N = 4*int64(limit) + 64<<10 // leave room for encodings such as hex, and for reading ahead
		r, err := read()
		if limited.N == 0 || err == nil && len(r.Key)+len(r.Value) > limit {
			return nil, fmt.Errorf("the record exceeds the limit of %d bytes; see the topic's max.message.bytes", limit)
		} else if errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, fmt.Errorf("the input ends before the record is complete: want the format %s", format)
		}
		return r, err
	}, nil
}

// lineReader returns a function that reads one line as the value of a record. The value excludes the line ending, which
// is LF or CRLF, and the byte order mark of a UTF-8 file. The last line needs no line ending.
func lineReader(in *bufio.Reader) func() (*kgo.Record, error) {
	first := true
	return func() (*kgo.Record, error) {
		line, err := in.ReadBytes('\n')
		if first {
			if bytes.HasPrefix(line, []byte("\xff\xfe")) || bytes.HasPrefix(line, []byte("\xfe\xff")) {
				return nil, usage("the input is UTF-16: convert it to UTF-8, or give --format to send binary data")
			}
			line, first = bytes.TrimPrefix(line, []byte("\ufeff")), false
		}
		if err != nil && (len(line) == 0 || !errors.Is(err, io.EOF)) {
			return nil, err
		}
		if value, ok := bytes.CutSuffix(line, []byte("\n")); ok {
			line = bytes.TrimSuffix(value, []byte("\r"))
		}
		return &kgo.Record{Value: line}, nil
	}
}
