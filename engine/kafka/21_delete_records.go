package kafka

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/internal/access"
	"dyno/internal/waits"
)

// DeleteRecords (21): versions 0-2.
//
// Behaviour follows ReplicaManager.deleteRecords of Kafka 4.0. The leader advances a partition's log start to the given
// offset, or to the high watermark if the offset is -1. It returns the new log start once the change is committed. An
// offset above the high watermark or below -1 is OFFSET_OUT_OF_RANGE.
//
// Differs from Kafka: a short timeout does not end the wait for the followers. Kafka deletes the records even if it
// reports REQUEST_TIMED_OUT, and dyno needs the followers to delete them.
var shapeDeleteRecords = []field{
	array("Topics", text("Topic"), array("Partitions", i32("Partition"), i64("Offset"))), i32("TimeoutMillis"),
}

// deleteRecordsConcurrency limits the partitions of one request that wait for their commits at a time. On full disks, a
// deletion may commit only when the deletions in other partitions have freed space too.
const deleteRecordsConcurrency = 1024

func handleDeleteRecords(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DeleteRecordsRequest)
	resp := req.ResponseKind().(*kmsg.DeleteRecordsResponse)
	ctx, cancel := c.deadline(req.TimeoutMillis)
	defer cancel()
	slots := make(chan struct{}, deleteRecordsConcurrency)
	var wg sync.WaitGroup
	for i := range req.Topics {
		t := &req.Topics[i]
		rt := kmsg.NewDeleteRecordsResponseTopic()
		rt.Topic = t.Topic
		rt.Partitions = make([]kmsg.DeleteRecordsResponseTopicPartition, len(t.Partitions))
		for j := range t.Partitions {
			p, rp := &t.Partitions[j], &rt.Partitions[j]
			rp.Partition, rp.LowWatermark = p.Partition, -1
			part, e := c.leaderPartition(t.Topic, p.Partition, -1)
			if isInternal(t.Topic) && e != codeUnknownPartition {
				e = codeInvalidTopic
			}
			if !c.wr.grant.allows(access.Topic, t.Topic) {
				e = codeTopicDenied
			}
			if e == codeNone && p.Offset < -1 {
				e = codeOffsetOutOfRange
			}
			if e != codeNone {
				rp.ErrorCode = c.fail(e)
				continue
			}
			slots <- struct{}{}
			wg.Go(func() {
				waits.Take(waits.Role(kmsg.DeleteRecords))
				start, err := part.DeleteRecords(ctx, ids.Offset(p.Offset))
				rp.ErrorCode = c.fail(codeOf(err))
				if err == nil {
					rp.LowWatermark = int64(start)
				}
				<-slots
			})
		}
		resp.Topics = append(resp.Topics, rt)
	}
	wg.Wait()
	return resp
}
