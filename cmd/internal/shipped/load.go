package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	topic       = "shipped"
	partitions  = 4
	records     = 2000
	recordBytes = 16_000
)

// newClient connects to the node, whatever address it advertises.
func newClient(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(options, kgo.RequestTimeoutOverhead(time.Minute),
		kgo.Dialer(func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, "127.0.0.1:9092")
		}))...)
}

func value(number int64) []byte {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], uint64(number))
	v := make([]byte, recordBytes)
	_, _ = rand.NewChaCha8(seed).Read(v)
	return v
}

// produce sends one record at a time, so that the batches and the commits do not depend on the machine's speed.
func produce(ctx context.Context) error {
	client, err := newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).CreateTopic(ctx, partitions, 1, nil, topic); err != nil {
		return fmt.Errorf("create the topic: %w", err)
	}
	for number := range int64(records) {
		r := &kgo.Record{Topic: topic, Partition: int32(number % partitions), Value: value(number)}
		if err := client.ProduceSync(ctx, r).FirstErr(); err != nil {
			return fmt.Errorf("produce record %d: %w", number, err)
		}
	}
	return nil
}

// verify reads all records, and checks their order and their bytes.
func verify(ctx context.Context) error {
	client, err := newClient(kgo.ConsumeTopics(topic))
	if err != nil {
		return err
	}
	defer client.Close()
	var next [partitions]int64
	for seen := 0; seen < records; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("fetch after %d records: %w", seen, err)
		}
		for r := range fetches.RecordsAll() {
			if r.Offset != next[r.Partition] || !bytes.Equal(r.Value, value(r.Offset*partitions+int64(r.Partition))) {
				return fmt.Errorf("verify partition %d: wrong record at offset %d", r.Partition, next[r.Partition])
			}
			next[r.Partition]++
			seen++
		}
	}
	return nil
}
