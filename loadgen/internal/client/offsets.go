package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/sleep"
)

// These special timestamps make ListOffsets return the start or end offset of a partition (KIP-79).
const (
	endOffset      = -1 // the offset after the last record
	earliestOffset = -2
)

// Ends lists the end offset (exclusive) of every partition, by index.
func (t *Topics) Ends(ctx context.Context) ([]int64, error) { return t.offsets(ctx, endOffset) }

// Begins lists the log start offset of every partition, by index.
func (t *Topics) Begins(ctx context.Context) ([]int64, error) { return t.offsets(ctx, earliestOffset) }

// offsets lists the start or end offset of every partition. With thousands of partitions, some leader may be changing
// at any time, so it retries only the partitions that failed, until ctx ends.
func (t *Topics) offsets(ctx context.Context, which int64) ([]int64, error) {
	list, ask := make([]int64, t.Layout.Len()), make([]int32, t.Layout.Len())
	for i := range list {
		list[i], ask[i] = -1, int32(i)
	}
	var last error
	for {
		err := t.listOffsets(ctx, which, list, ask)
		ask = slices.DeleteFunc(ask, func(p int32) bool { return list[p] >= 0 })
		switch {
		case len(ask) == 0:
			return list, nil
		case ctx.Err() != nil && last != nil: // the earlier error is more informative than the timeout
			return nil, last
		}
		topic, partition := t.Layout.Locate(ask[0])
		last = fmt.Errorf("failed to list offsets of %s: %d of %d partitions failed, starting with partition %d: %w",
			topic, len(ask), len(list), partition, err)
		var answered *kerr.Error
		if errors.As(err, &answered) && !answered.Retriable || !sleep.For(ctx, pollInterval) {
			return nil, last
		}
	}
}

// listOffsets sends one ListOffsets request for the given partitions, and stores the received offsets in the slice
// named list. The returned error is never nil. It explains why offsets are missing, and must be ignored if none are.
func (t *Topics) listOffsets(ctx context.Context, which int64, list []int64, ask []int32) error {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	for _, index := range ask {
		name, partition := t.Layout.Locate(index)
		if len(req.Topics) == 0 || req.Topics[len(req.Topics)-1].Topic != name {
			req.Topics = append(req.Topics, kmsg.NewListOffsetsRequestTopic())
		}
		topic := &req.Topics[len(req.Topics)-1]
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = partition, which
		topic.Topic, topic.Partitions = name, append(topic.Partitions, p)
	}
	err := errNoAnswer
	for _, shard := range t.cl.RequestSharded(ctx, req) {
		if shard.Err != nil {
			err = shard.Err
			continue
		}
		for _, topic := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range topic.Partitions {
				if failed := kerr.ErrorForCode(p.ErrorCode); failed != nil {
					err = failed
				} else if index, ours := t.Layout.Index(topic.Topic, p.Partition); ours {
					list[index] = p.Offset
				}
			}
		}
	}
	return err
}
