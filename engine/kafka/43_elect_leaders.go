package kafka

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// ElectLeaders (43): versions 0-2.
//
// Behaviour follows ReplicationControlManager.electLeaders of Kafka 4.0. The preferred replica of each listed partition
// becomes its leader. If that replica already leads, the error is ELECTION_NOT_NEEDED. A null topic list selects all
// partitions, and the response then omits the partitions that need no election. On timeout the error is
// REQUEST_TIMED_OUT, but the election continues.
//
// Differs from Kafka: an unclean election (type 1) for a leaderless partition fails with
// ELIGIBLE_LEADERS_NOT_AVAILABLE, because a replica that may lack acknowledged records must never lead. Elections run
// sequentially and share the request's timeout.
var shapeElectLeaders = []field{
	i8("ElectionType").from(1), nullArray("Topics", topicAndPartitions...), i32("TimeoutMillis"),
}

// Election types. Source: Kafka's ElectionType.
const (
	electPreferred = 0
	electUnclean   = 1
)

func handleElectLeaders(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.ElectLeadersRequest)
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	ctx, cancel := c.controllerDeadline(req.TimeoutMillis)
	defer cancel()
	named := func(t kmsg.ElectLeadersRequestTopic) bool { return len(t.Partitions) > 0 }
	if req.ElectionType != electPreferred && req.ElectionType != electUnclean &&
		slices.ContainsFunc(req.Topics, named) {
		resp.ErrorCode = c.fail(codeInvalidRequest)
	}
	refusal := cmp.Or(c.wr.grant.onCluster(), ctx.Err())
	if refusal != nil {
		resp.ErrorCode, _ = c.failure(refusal)
	}
	all := req.Topics == nil && refusal == nil
	topics := req.Topics
	if all {
		topics = allPartitions(c.srv.cfg.Backend)
	}
	for i := range topics {
		t := &topics[i]
		rt := kmsg.NewElectLeadersResponseTopic()
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			err := refusal
			if err == nil {
				err = c.elect(ctx, req.ElectionType, t.Topic, ids.Partition(p))
			}
			e := codeOf(err)
			if all && e == codeElectionNotNeeded {
				continue
			}
			rp := kmsg.NewElectLeadersResponseTopicPartition()
			rp.Partition = p
			rp.ErrorCode = c.fail(e)
			rp.ErrorMessage = message(err)
			rt.Partitions = append(rt.Partitions, rp)
		}
		if !all || len(rt.Partitions) > 0 {
			resp.Topics = append(resp.Topics, rt)
		}
	}
	return resp
}

// elect runs the election for one partition. An error in the request as a whole is also reported for each partition,
// because the response has no top-level error message.
func (c *conn) elect(ctx context.Context, how int8, topic string, p ids.Partition) error {
	switch how {
	case electPreferred:
	case electUnclean:
		return refuseUnclean(c.srv.cfg.Backend, topic, p)
	default:
		return fmt.Errorf("%w: unknown election type %d", ErrInvalidRequest, how)
	}
	if err := ctx.Err(); err != nil {
		return err // after the timeout, the remaining partitions fail without a backend call
	}
	return c.srv.cfg.Backend.ElectLeader(ctx, topic, p)
}

// refuseUnclean returns the error for a request for an unclean leader election, which dyno never performs.
func refuseUnclean(b Backend, topic string, p ids.Partition) error {
	t, ok := b.Topic(topic)
	switch {
	case !ok:
		return ErrUnknownTopic
	case p < 0 || int(p) >= len(t.Partitions):
		return ErrUnknownPartition
	case t.Partitions[p].Leader != 0:
		return ErrElectionNotNeeded
	}
	return fmt.Errorf("%w: unclean elections are not supported because they lose acknowledged records; start the "+
		"missing replicas", ErrEligibleNotAvailable)
}

// allPartitions lists every partition of every topic.
func allPartitions(b Backend) []kmsg.ElectLeadersRequestTopic {
	topics := b.Topics()
	out := make([]kmsg.ElectLeadersRequestTopic, len(topics))
	for i := range topics {
		out[i].Topic = topics[i].Name
		for p := range topics[i].Partitions {
			out[i].Partitions = append(out[i].Partitions, int32(p))
		}
	}
	return out
}
