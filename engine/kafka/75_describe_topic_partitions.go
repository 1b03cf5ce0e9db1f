package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeTopicPartitions (75): version 0.
//
// Behaviour, after DescribeTopicPartitionsRequestHandler of Kafka 4.0: topics in the order of their names,
// all where none is named, at most as many partitions as the client wants and 2,000. The rest comes with
// the cursor that the answer ends with. There are no eligible leaders beside the in-sync replicas.
var shapeDescribeTopicPartitions = []field{array(is(kindString)), is(kindI32), {kind: kindNullStruct, of: []field{is(kindString), is(kindI32)}}}

const describedAtOnce = 2000

func handleDescribeTopicPartitions(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DescribeTopicPartitionsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeTopicPartitionsResponse)
	var names []string
	for _, t := range req.Topics {
		names = append(names, t.Topic)
	}
	if at := req.Cursor; at != nil && (at.Partition < 0 || len(names) > 0 && !slices.Contains(names, at.Topic)) {
		for _, name := range names {
			t := kmsg.NewDescribeTopicPartitionsResponseTopic()
			t.Topic, t.ErrorCode = &name, c.fail(codeInvalidRequest)
			resp.Topics = append(resp.Topics, t)
		}
		return resp
	}
	if len(names) == 0 {
		for _, t := range c.srv.cfg.Backend.Topics() {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	left, from := min(max(int(req.ResponsePartitionLimit), 1), describedAtOnce), int32(0)
	for _, name := range slices.Compact(names) {
		if req.Cursor != nil && name < req.Cursor.Topic {
			continue
		}
		if from = 0; req.Cursor != nil && name == req.Cursor.Topic {
			from = req.Cursor.Partition
		}
		if left == 0 {
			resp.NextCursor = cursorAt(name, from)
			break
		}
		t, whole := c.describeTopic(name, from, left)
		resp.Topics = append(resp.Topics, t)
		if left -= len(t.Partitions); !whole {
			resp.NextCursor = cursorAt(name, from+int32(len(t.Partitions)))
			break
		}
	}
	return resp
}

func cursorAt(topic string, partition int32) *kmsg.DescribeTopicPartitionsResponseNextCursor {
	next := kmsg.NewDescribeTopicPartitionsResponseNextCursor()
	next.Topic, next.Partition = topic, partition
	return &next
}

// describeTopic tells of at most so many partitions, and whether those were the last.
func (c *conn) describeTopic(name string, from int32, most int) (out kmsg.DescribeTopicPartitionsResponseTopic, whole bool) {
	out = kmsg.NewDescribeTopicPartitionsResponseTopic()
	out.Topic, out.AuthorizedOperations = &name, topicOperations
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
	for _, p := range rest[:min(most, len(rest))] {
		rp := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
		rp.ErrorCode, rp.Partition, rp.LeaderID, rp.LeaderEpoch = p.ErrorCode, p.Partition, p.Leader, p.LeaderEpoch
		rp.Replicas, rp.ISR, rp.OfflineReplicas = p.Replicas, p.ISR, p.OfflineReplicas
		rp.EligibleLeaderReplicas, rp.LastKnownELR = []int32{}, []int32{} // Java does not bear null
		out.Partitions = append(out.Partitions, rp)
	}
	return out, len(rest) <= most
}
