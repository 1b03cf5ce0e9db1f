package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// OffsetDelete (47): version 0. Deleting an offset of a topic that a member subscribes to fails with
// GROUP_SUBSCRIBED_TO_TOPIC.
var shapeOffsetDelete = []field{text("Group"), array("Topics", text("Topic"), array("Partitions", i32("Partition")))}

func handleOffsetDelete(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.OffsetDeleteRequest)
	resp := req.ResponseKind().(*kmsg.OffsetDeleteResponse)
	s, e := c.shard(req.Group)
	resp.ErrorCode = e
	var denied []kmsg.OffsetDeleteRequestTopic
	if e == 0 {
		ctx, cancel := c.deadline(-1)
		defer cancel()
		req.Topics, denied = splitTopics(&c.wr.grant, req.Topics,
			func(t *kmsg.OffsetDeleteRequestTopic) string { return t.Topic })
		resp = s.DeleteOffsets(ctx, req)
	}
	for i := 0; i < len(denied) && resp.ErrorCode == 0; i++ {
		rt := kmsg.OffsetDeleteResponseTopic{Topic: denied[i].Topic}
		for _, p := range denied[i].Partitions {
			rt.Partitions = append(rt.Partitions,
				kmsg.OffsetDeleteResponseTopicPartition{Partition: p.Partition, ErrorCode: c.fail(codeTopicDenied)})
		}
		resp.Topics = append(resp.Topics, rt)
	}
	c.countError(resp.ErrorCode)
	return resp
}
