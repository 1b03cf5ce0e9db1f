package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
)

// DescribeTopicPartitions (75): version 0.
//
// Behaviour follows DescribeTopicPartitionsRequestHandler of Kafka 4.0. Topics are returned sorted by name, and an
// empty list requests all topics. A response has at most 2,000 partitions, or fewer if the client asks, and ends with a
// cursor for the next page. The lists of eligible leader replicas are always empty. Forbidden topics come
// last, and are reported even if the page is full.
var shapeDescribeTopicPartitions = []field{
	array("Topics", text("Topic")), i32("ResponsePartitionLimit"),
	nullStruct("Cursor", text("Topic"), i32("Partition")),
}

const describePartitionsMax = 2000

func handleDescribeTopicPartitions(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DescribeTopicPartitionsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeTopicPartitionsResponse)
	var names []string
	for _, t := range req.Topics {
		names = append(names, t.Topic)
	}
	if req.Cursor != nil && !validCursor(req.Cursor, names) {
		c.refuseTopics(resp, names, codeInvalidRequest)
		return resp
	}
	if len(names) == 0 {
		for _, t := range c.srv.cfg.Backend.Topics() {
			if c.wr.grant.shows(access.Topic, t.Name) {
				names = append(names, t.Name)
			}
		}
	}
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		return req.Cursor != nil && name < req.Cursor.Topic
	})
	names, denied := splitTopics(&c.wr.grant, names, func(name *string) string { return *name })
	left := min(max(int(req.ResponsePartitionLimit), 1), describePartitionsMax)
	from := int32(0)
	for _, name := range names {
		from = 0
		if req.Cursor != nil && name == req.Cursor.Topic {
			from = req.Cursor.Partition
		}
		if left == 0 {
			resp.NextCursor = cursorAt(name, from)
			break
		}
		t, whole := c.describeTopic(name, from, left)
		resp.Topics = append(resp.Topics, t)
		left -= len(t.Partitions)
		if !whole {
			resp.NextCursor = cursorAt(name, from+int32(len(t.Partitions)))
			break
		}
	}
	c.refuseTopics(resp, denied, codeTopicDenied)
	return resp
}

// validCursor reports whether a cursor can point into the requested topics. An empty list requests all topics.
func validCursor(at *kmsg.DescribeTopicPartitionsRequestCursor, names []string) bool {
	return at.Partition >= 0 && (len(names) == 0 || slices.Contains(names, at.Topic))
}

// refuseTopics adds topics to a response, all with the same error code.
func (c *conn) refuseTopics(resp *kmsg.DescribeTopicPartitionsResponse, names []string, e code) {
	for _, name := range names {
		t := kmsg.NewDescribeTopicPartitionsResponseTopic()
		t.Topic, t.ErrorCode = &name, c.fail(e)
		resp.Topics = append(resp.Topics, t)
	}
}

func cursorAt(topic string, partition int32) *kmsg.DescribeTopicPartitionsResponseNextCursor {
	next := kmsg.NewDescribeTopicPartitionsResponseNextCursor()
	next.Topic, next.Partition = topic, partition
	return &next
}

// describeTopic describes at most limit partitions of a topic, starting at the given partition index. The boolean
// result reports whether the description reaches the topic's last partition.
func (c *conn) describeTopic(name string, from int32, limit int) (out kmsg.DescribeTopicPartitionsResponseTopic,
	whole bool) {
	out = kmsg.NewDescribeTopicPartitionsResponseTopic()
	out.Topic = &name
	out.AuthorizedOperations = c.wr.grant.operations(access.Topic, name)
	t, ok := c.srv.cfg.Backend.Topic(name)
	if !validTopicName(name) {
		out.ErrorCode = c.fail(codeInvalidTopic)
		return out, true
	}
	if !ok {
		out.ErrorCode = c.fail(codeUnknownPartition)
		return out, true
	}
	seen := topicMetadata(t)
	out.TopicID, out.IsInternal = seen.TopicID, seen.IsInternal
	rest := seen.Partitions[min(int(from), len(seen.Partitions)):]
	for _, p := range rest[:min(limit, len(rest))] {
		rp := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
		rp.ErrorCode = p.ErrorCode
		rp.Partition = p.Partition
		rp.LeaderID = p.Leader
		rp.LeaderEpoch = p.LeaderEpoch
		rp.Replicas = p.Replicas
		rp.ISR = p.ISR
		rp.OfflineReplicas = p.OfflineReplicas
		rp.EligibleLeaderReplicas, rp.LastKnownELR = []int32{}, []int32{} // the Java client fails on null
		out.Partitions = append(out.Partitions, rp)
	}
	return out, len(rest) <= limit
}
