package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/coordinator"
	"dyno/internal/sleep"
)

// OffsetCommit (8): versions 2-9.
//
// Behaviour follows GroupCoordinatorService.commitOffsets of Kafka 4.0. A member commits with its current generation. A
// client outside the group commits with generation -1, which is allowed only while the group has no members. An unknown
// topic or partition is UNKNOWN_TOPIC_OR_PARTITION.
var shapeOffsetCommit = []field{
	text("Group"), i32("Generation"), text("MemberID"), nullText("InstanceID").from(7),
	i64("RetentionTimeMillis").until(5),
	array("Topics", text("Topic"),
		array("Partitions", i32("Partition"), i64("Offset"), i32("LeaderEpoch").from(6), nullText("Metadata"))),
}

func handleOffsetCommit(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.OffsetCommitRequest)
	return c.commitOffsets(req, func(ctx context.Context, s *coordinator.Shard) *kmsg.OffsetCommitResponse {
		return s.Commit(ctx, req)
	})
}

// commitOffsets removes the forbidden topics from a request, and calls the callback to commit the other topics.
func (c *conn) commitOffsets(req *kmsg.OffsetCommitRequest,
	commit func(context.Context, *coordinator.Shard) *kmsg.OffsetCommitResponse) *kmsg.OffsetCommitResponse {
	s, e := c.loadedShard(req.Group)
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	var denied []kmsg.OffsetCommitRequestTopic
	if e != int16(codeGroupDenied) {
		req.Topics, denied = splitTopics(&c.wr.grant, req.Topics,
			func(t *kmsg.OffsetCommitRequestTopic) string { return t.Topic })
	}
	if e != 0 {
		c.refuseCommit(resp, req.Topics, e)
	} else if len(req.Topics) > 0 || len(denied) == 0 {
		ctx, cancel := c.deadline(-1)
		defer cancel()
		resp = commit(ctx, s)
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				c.countError(p.ErrorCode)
			}
		}
	}
	if len(denied) > 0 {
		c.refuseCommit(resp, denied, int16(codeTopicDenied))
	}
	return resp
}

// A commit waits up to loadWait for a shard that is loading, and checks the shard every loadPoll.
const loadWait, loadPoll = time.Second, 5 * time.Millisecond

// loadedShard is like shard, but waits for a short load.
//
// Differs from Kafka, which answers at once: librdkafka retries a commit only twice, and then reports
// COORDINATOR_LOAD_IN_PROGRESS to the application.
func (c *conn) loadedShard(group string) (*coordinator.Shard, int16) {
	for waited := time.Duration(0); ; waited += loadPoll {
		s, e := c.shard(group)
		state := e
		if e == 0 {
			state = coordinator.CodeOf(s.State())
		}
		if state != coordinator.CodeOf(coordinator.ErrLoading) || waited >= loadWait || !sleep.For(c.ctx, loadPoll) {
			return s, e
		}
	}
}

// refuseCommit adds topics to a response, with the same error code for all of their partitions.
func (c *conn) refuseCommit(resp *kmsg.OffsetCommitResponse, topics []kmsg.OffsetCommitRequestTopic, e int16) {
	c.countError(e)
	resp.Topics = append(resp.Topics, refusedTopics(topics, e)...)
}

func refusedTopics(topics []kmsg.OffsetCommitRequestTopic, e int16) (list []kmsg.OffsetCommitResponseTopic) {
	for _, t := range topics {
		rt := kmsg.NewOffsetCommitResponseTopic()
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			rt.Partitions = append(rt.Partitions,
				kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: e})
		}
		list = append(list, rt)
	}
	return list
}
