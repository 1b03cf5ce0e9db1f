package kafka

import "github.com/twmb/franz-go/pkg/kmsg"

// ListPartitionReassignments (46): version 0.
//
// Behaviour follows ReplicationControlManager.listPartitionReassignments of Kafka 4.0. The response lists the requested
// partitions that are being reassigned. A null topic list requests all partitions. Other partitions, including unknown
// ones, are omitted without an error.
//
// Differs from Kafka: a duplicate topic is answered once.
var shapeListReassignments = []field{i32("TimeoutMillis"), nullArray("Topics", topicAndPartitions...)}

func handleListReassignments(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.ListPartitionReassignmentsRequest)
	resp := req.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
	if err := c.wr.grant.onCluster(); err != nil {
		resp.ErrorCode, resp.ErrorMessage = c.failure(err)
		return resp
	}
	b := c.srv.cfg.Backend
	if req.Topics == nil {
		for _, t := range b.Topics() {
			rt := kmsg.NewListPartitionReassignmentsResponseTopic()
			rt.Topic = t.Name
			for p := range t.Partitions {
				rt.Partitions = appendReassignment(rt.Partitions, t.Partitions, int32(p))
			}
			if len(rt.Partitions) > 0 {
				resp.Topics = append(resp.Topics, rt)
			}
		}
		return resp
	}
	named := newSeen()
	for i := range req.Topics {
		if !named.first(req.Topics[i].Topic, 0) {
			continue
		}
		t, _ := b.Topic(req.Topics[i].Topic)
		rt := kmsg.NewListPartitionReassignmentsResponseTopic()
		rt.Topic = req.Topics[i].Topic
		for _, p := range req.Topics[i].Partitions {
			rt.Partitions = appendReassignment(rt.Partitions, t.Partitions, p)
		}
		if len(rt.Partitions) > 0 {
			resp.Topics = append(resp.Topics, rt)
		}
	}
	return resp
}

// appendReassignment appends partition p to the response list if views[p] exists and is being reassigned.
func appendReassignment(to []kmsg.ListPartitionReassignmentsResponseTopicPartition, views []PartitionView, p int32,
) []kmsg.ListPartitionReassignmentsResponseTopicPartition {
	if p < 0 || int(p) >= len(views) {
		return to
	}
	v := &views[p]
	if len(v.Adding) == 0 && len(v.Removing) == 0 {
		return to
	}
	rp := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
	rp.Partition = p
	rp.Replicas = nodes(v.Replicas)
	rp.AddingReplicas = nodes(v.Adding)
	rp.RemovingReplicas = nodes(v.Removing)
	return append(to, rp)
}
