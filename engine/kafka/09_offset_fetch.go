package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
)

// OffsetFetch (9): versions 1-9.
//
// Behaviour follows GroupCoordinatorService.fetchOffsets of Kafka 4.0. The offset is -1 if none was committed or the
// topic does not exist. A null topic list (from version 2) requests all offsets of the group. From version 8 a request
// may list several groups. With RequireStable, a partition whose offset is part of an open transaction gets
// UNSTABLE_OFFSET_COMMIT (KIP-447).
//
// Differs from Kafka: the coordinator confirms its leadership before it responds, so an OffsetFetch never returns an
// older committed offset than an earlier OffsetFetch did.
var shapeOffsetFetch = []field{
	text("Group").until(8),
	array("Topics", topicAndPartitions...).until(2), nullArray("Topics", topicAndPartitions...).from(2).until(8),
	array("Groups", text("Group"), nullText("MemberID").from(9), i32("MemberEpoch").from(9),
		nullArray("Topics", topicAndPartitions...)).from(8),
	boolean("RequireStable").from(7),
}

func handleOffsetFetch(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.OffsetFetchRequest)
	resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
	if req.Version >= 8 {
		for i := range req.Groups {
			resp.Groups = append(resp.Groups, c.offsets(&req.Groups[i], req.RequireStable))
		}
		return resp
	}
	one := kmsg.NewOffsetFetchRequestGroup()
	one.Group = req.Group
	if req.Topics != nil {
		one.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
	}
	for _, t := range req.Topics {
		one.Topics = append(one.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	g := c.offsets(&one, req.RequireStable)
	resp.ErrorCode = g.ErrorCode
	if g.ErrorCode != 0 {
		g.Topics = failedPartitions(one.Topics, g.ErrorCode)
	}
	for _, t := range g.Topics {
		rt := kmsg.NewOffsetFetchResponseTopic()
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			rt.Partitions = append(rt.Partitions, kmsg.OffsetFetchResponseTopicPartition{
				Partition: p.Partition, Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: p.Metadata,
				ErrorCode: p.ErrorCode})
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

// failedPartitions repeats a group's error code for each requested partition. Version 1 has no top-level error code,
// and some clients ignore the top-level code in later versions too. Without per-partition codes, such clients would
// conclude from a failed request that the group has no committed offsets.
func failedPartitions(asked []kmsg.OffsetFetchRequestGroupTopic,
	code int16) (out []kmsg.OffsetFetchResponseGroupTopic) {
	for _, t := range asked {
		rt := kmsg.NewOffsetFetchResponseGroupTopic()
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			rt.Partitions = append(rt.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition{Partition: p, Offset: -1,
				LeaderEpoch: -1, Metadata: new(string), ErrorCode: code})
		}
		out = append(out, rt)
	}
	return out
}

func (c *conn) offsets(req *kmsg.OffsetFetchRequestGroup, stable bool) kmsg.OffsetFetchResponseGroup {
	resp := kmsg.NewOffsetFetchResponseGroup()
	s, e := c.shard(req.Group)
	resp.Group, resp.ErrorCode = req.Group, e
	if e == 0 {
		ctx, cancel := c.deadline(-1)
		defer cancel()
		allowed := *req
		var denied []kmsg.OffsetFetchRequestGroupTopic
		allowed.Topics, denied = splitTopics(&c.wr.grant, slices.Clone(req.Topics),
			func(t *kmsg.OffsetFetchRequestGroupTopic) string { return t.Topic })
		if stable {
			resp = s.StableOffsets(ctx, &allowed)
		} else {
			resp = s.Offsets(ctx, &allowed)
		}
		resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.OffsetFetchResponseGroupTopic) bool {
			return !c.wr.grant.shows(access.Topic, t.Topic)
		})
		if resp.ErrorCode == 0 {
			resp.Topics = append(resp.Topics, failedPartitions(denied, int16(codeTopicDenied))...)
		}
	}
	c.countError(resp.ErrorCode)
	return resp
}
