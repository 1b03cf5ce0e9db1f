package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/internal/access"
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

func handleDeleteRecords(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DeleteRecordsRequest)
	resp := req.ResponseKind().(*kmsg.DeleteRecordsResponse)
	ctx, cancel := c.deadline(req.TimeoutMillis)
	defer cancel()
	for i := range req.Topics {
		t := &req.Topics[i]
		rt := kmsg.NewDeleteRecordsResponseTopic()
		rt.Topic = t.Topic
		for j := range t.Partitions {
			p := &t.Partitions[j]
			rp := kmsg.NewDeleteRecordsResponseTopicPartition()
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
			if e == codeNone {
				start, err := part.DeleteRecords(ctx, ids.Offset(p.Offset))
				if e = codeOf(err); e == codeNone {
					rp.LowWatermark = int64(start)
				}
			}
			rp.ErrorCode = c.fail(e)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}
