package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/internal/access"
)

// OffsetForLeaderEpoch (23): versions 2-4.
//
// Behaviour follows ReplicaManager.lastOffsetForLeaderEpoch of Kafka 4.0. The response has the largest epoch at or
// below the requested epoch, and the first offset after that epoch. Both are -1 if they are unknown. The leader and
// current epoch are checked as in Fetch.
//
// Differs from Kafka: a leader does not know where its log ends until it has applied an entry of its own term. If it
// reported an end offset that is too low, clients would assume that the log was truncated. Such a leader therefore
// waits up to a second for the entry. If the wait times out, it returns OFFSET_NOT_AVAILABLE, which clients retry.
var shapeEpochEnd = []field{
	i32("ReplicaID").from(3),
	array("Topics", text("Topic"),
		array("Partitions", i32("Partition"), i32("CurrentLeaderEpoch"), i32("LeaderEpoch"))),
}

// settleTimeout is how long a request waits for a new leader to apply the first Raft entry of its term.
const settleTimeout = time.Second

func handleEpochEnd(c *conn, r kmsg.Request) kmsg.Response {
	ctx, cancel := context.WithTimeout(c.ctx, settleTimeout)
	defer cancel()
	req := r.(*kmsg.OffsetForLeaderEpochRequest)
	resp := req.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
	for i := range req.Topics {
		t := &req.Topics[i]
		rt := kmsg.NewOffsetForLeaderEpochResponseTopic()
		rt.Topic = t.Topic
		for j := range t.Partitions {
			p := &t.Partitions[j]
			rp := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
			rp.Partition = p.Partition
			rp.LeaderEpoch = -1
			rp.EndOffset = -1
			part, e := c.leaderPartition(t.Topic, p.Partition, p.CurrentLeaderEpoch)
			if !c.wr.grant.allows(access.Topic, t.Topic) {
				e = codeTopicDenied
			}
			if e == codeNone && !settled(part) {
				if err := catchUp(ctx, part); err != nil || !settled(part) {
					e = codeOffsetNotAvailable
				}
			}
			if e == codeNone && p.LeaderEpoch >= 0 {
				end := part.EpochEnd(ids.LeaderEpoch(p.LeaderEpoch))
				rp.LeaderEpoch, rp.EndOffset = int32(end.Epoch), int64(end.End)
			}
			rp.ErrorCode = c.fail(e)
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}
