package aging

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// dueBatches returns the batches of the current round. The topics and the partitions take turns.
func (l *Load) dueBatches() (batches []batch) {
	for turn, more := 0, true; more; turn++ {
		more = false
		for _, t := range l.topics {
			if turn >= t.Batches || l.counts.Rounds%t.Every != 0 {
				continue
			}
			more = true
			for _, p := range t.partitions {
				batches = append(batches, l.newBatch(p, anonymous))
			}
		}
	}
	return batches
}

// write sends batches until all are acknowledged.
func (l *Load) write(ctx context.Context, batches []batch) error {
	return l.retry(ctx, func(ctx context.Context) (err error) {
		batches, err = l.produce(ctx, batches, nil)
		return err
	})
}

// produceRequest is a request with at most one batch for each partition.
type produceRequest struct {
	kmsg.ProduceRequest
	batches []int // their indexes in the list that produce has got, in the order of the request
}

// pipeline divides batches into a list of requests for each leader.
func (l *Load) pipeline(ctx context.Context, batches []batch, txn *string) (map[string][]*produceRequest, error) {
	requests, turns := map[string][]*produceRequest{}, map[*partition]int{}
	for i, b := range batches {
		p := b.partition
		leader, err := l.leader(ctx, p)
		if err != nil {
			return nil, err
		}
		if turns[p] == len(requests[leader.addr]) {
			requests[leader.addr] = append(requests[leader.addr], &produceRequest{
				ProduceRequest: kmsg.ProduceRequest{Acks: -1, TimeoutMillis: requestTimeoutMS, TransactionID: txn}})
		}
		req := requests[leader.addr][turns[p]]
		turns[p]++
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != p.topic.Name {
			req.Topics = append(req.Topics, kmsg.ProduceRequestTopic{Topic: p.topic.Name})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.number, Records: b.data})
		req.batches = append(req.batches, i)
	}
	return requests, nil
}

// produce sends batches once. It returns the batches that must be sent again: those that were not acknowledged, and all
// later batches of their partitions.
func (l *Load) produce(ctx context.Context, batches []batch, txn *string) (left []batch, err error) {
	requests, err := l.pipeline(ctx, batches, txn)
	if err != nil {
		return batches, err
	}
	results := make([]*kmsg.ProduceResponseTopicPartition, len(batches))
	err = l.exchange(ctx, requests, results)
	failed := map[*partition]bool{}
	for i, b := range batches {
		result := results[i]
		if result != nil && err == nil {
			err = refusal(new(kmsg.ProduceRequest), result.ErrorCode)
		}
		if result == nil || result.ErrorCode != 0 || failed[b.partition] {
			left, failed[b.partition] = append(left, b), true
		} else if lost := l.acknowledge(b, result); lost != nil {
			return nil, lost
		}
	}
	return left, err
}

// exchange sends all requests, and then reads the responses into results, by the indexes of the batches.
func (l *Load) exchange(ctx context.Context, requests map[string][]*produceRequest,
	results []*kmsg.ProduceResponseTopicPartition) error {
	addrs := slices.Sorted(maps.Keys(requests))
	for _, addr := range addrs {
		c, err := l.connect(ctx, addr)
		for i := 0; i < len(requests[addr]) && err == nil; i++ {
			err = c.send(&requests[addr][i].ProduceRequest)
		}
		if err != nil {
			return err
		}
	}
	for _, addr := range addrs {
		for _, req := range requests[addr] {
			resp, err := l.conns[addr].receive(&req.ProduceRequest)
			if err != nil {
				return err
			}
			if !req.match(resp.(*kmsg.ProduceResponse), results) {
				return errors.New("read the response to Produce: its partitions differ from those of the request")
			}
		}
	}
	return nil
}

// match stores the results of a response, and reports whether it lists the partitions in the order of the request.
func (req *produceRequest) match(resp *kmsg.ProduceResponse, results []*kmsg.ProduceResponseTopicPartition) bool {
	indexes := req.batches
	if len(resp.Topics) != len(req.Topics) {
		return false
	}
	for i, asked := range req.Topics {
		answered := resp.Topics[i]
		if answered.Topic != asked.Topic || len(answered.Partitions) != len(asked.Partitions) {
			return false
		}
		for j, p := range asked.Partitions {
			if answered.Partitions[j].Partition != p.Partition {
				return false
			}
			results[indexes[0]], indexes = &answered.Partitions[j], indexes[1:]
		}
	}
	return true
}

// acknowledge records that the cluster has stored a batch.
func (l *Load) acknowledge(b batch, result *kmsg.ProduceResponseTopicPartition) error {
	l.counts.Records += int64(b.records)
	l.counts.Bytes += int64(len(b.data))
	p := b.partition
	if p.topic.Keys > 0 {
		return nil
	}
	p.batches = append(p.batches, acknowledged{offset: result.BaseOffset, createdMS: b.created.UnixMilli(),
		bytes: int32(len(b.data)), checksum: binary.BigEndian.Uint32(b.data[checksumAt:])})
	p.bytes += int64(len(b.data))
	return p.advanceStart(result.LogStartOffset)
}
