package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/internal/access"
)

// CreateTopics (19): versions 2-7.
//
// Behaviour follows ReplicationControlManager.createTopics of Kafka 4.0:
//   - An invalid name is INVALID_TOPIC_EXCEPTION, and an existing topic is TOPIC_ALREADY_EXISTS.
//   - A partition count of 0 or below -1 is INVALID_PARTITIONS.
//   - A replication factor of 0, below -1 or above the number of brokers is INVALID_REPLICATION_FACTOR.
//   - A replica assignment combined with a partition count or replication factor is INVALID_REQUEST. An assignment that
//     skips a partition is INVALID_REPLICA_ASSIGNMENT.
//   - A bad config is INVALID_CONFIG, and a duplicate name is INVALID_REQUEST.
//
// From version 5 the response includes the partition count, replication factor and configs. With validate_only nothing
// is created. Any broker accepts the request and forwards it to the controller.
var shapeCreateTopics = []field{
	array("Topics", text("Topic"), i32("NumPartitions"), i16("ReplicationFactor"),
		array("ReplicaAssignment", i32("Partition"), list("Replicas", kindI32)),
		array("Configs", text("Name"), nullText("Value"))),
	i32("TimeoutMillis"), boolean("ValidateOnly"),
}

func handleCreateTopics(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.CreateTopicsRequest)
	resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
	ctx, cancel := c.controllerDeadline(req.TimeoutMillis)
	defer cancel()
	topics, repeated := distinct(req.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic })
	var ask []NewTopic
	var slot []int
	results := make([]TopicResult, len(topics))
	for i := range topics {
		t, err := newTopic(&topics[i])
		if repeated[t.Name] {
			err = fmt.Errorf("%w: topic %q is listed more than once", ErrInvalidRequest, t.Name)
		} else if !c.wr.grant.mayCreate(t.Name) {
			err = errTopicDenied
		} else if err != nil && !errors.Is(err, ErrInvalidTopic) {
			err = cmp.Or(c.checkNameAndConfigs(ctx, t), err)
		}
		err = cmp.Or(err, ctx.Err())
		results[i] = TopicResult{Name: t.Name, Err: err}
		if err == nil {
			ask, slot = append(ask, t), append(slot, i)
		}
	}
	if len(ask) > 0 {
		for i, res := range c.srv.cfg.Backend.CreateTopics(ctx, ask, req.ValidateOnly) {
			results[slot[i]] = res
		}
	}
	resp.Topics = make([]kmsg.CreateTopicsResponseTopic, len(topics))
	for i := range results {
		c.createdTopic(&resp.Topics[i], &results[i])
	}
	return resp
}

// distinct removes duplicates from the list in place, keeping the first element for each key. It also returns the keys
// that occurred more than once.
func distinct[T any, K comparable](list []T, key func(T) K) (first []T, repeated map[K]bool) {
	repeated = map[K]bool{}
	return slices.DeleteFunc(list, func(element T) bool {
		_, again := repeated[key(element)]
		repeated[key(element)] = again
		return again
	}), repeated
}

// checkNameAndConfigs validates only a topic's name and configs. Kafka reports an invalid name or config before any
// error in the topic's partitions or replicas.
func (c *conn) checkNameAndConfigs(ctx context.Context, t NewTopic) error {
	plain := NewTopic{Name: t.Name, Configs: t.Configs, Partitions: 1, RF: 1}
	err := c.srv.cfg.Backend.CreateTopics(ctx, []NewTopic{plain}, true)[0].Err
	if e := codeOf(err); e == codeTopicExists || e == codeInvalidTopic || e == codeInvalidConfig {
		return err
	}
	return nil
}

// newTopic validates one topic of a CreateTopics request and converts it to a NewTopic.
func newTopic(t *kmsg.CreateTopicsRequestTopic) (NewTopic, error) {
	n := NewTopic{Name: t.Topic, Partitions: t.NumPartitions, RF: t.ReplicationFactor}
	n.Configs = make(map[string]*string, len(t.Configs))
	for i := range t.Configs {
		n.Configs[t.Configs[i].Name] = t.Configs[i].Value
	}
	if !validTopicName(n.Name) {
		return n, fmt.Errorf("%w: %q", ErrInvalidTopic, n.Name)
	}
	if len(t.ReplicaAssignment) == 0 {
		return n, checkCounts(n.Partitions, n.RF)
	}
	if n.Partitions != -1 || n.RF != -1 {
		return n, fmt.Errorf("%w: a replica assignment cannot be combined with a partition count or replication factor",
			ErrInvalidRequest)
	}
	n.Assignment = make([][]ids.NodeID, len(t.ReplicaAssignment))
	for i := range t.ReplicaAssignment {
		a := &t.ReplicaAssignment[i]
		if a.Partition < 0 || int(a.Partition) >= len(n.Assignment) || n.Assignment[a.Partition] != nil {
			return n, fmt.Errorf("%w: partitions 0 to %d must each be listed exactly once", ErrInvalidReplicas,
				len(n.Assignment)-1)
		}
		if len(a.Replicas) == 0 {
			return n, fmt.Errorf("%w: partition %d has no replica", ErrInvalidReplicas, a.Partition)
		}
		n.Assignment[a.Partition] = nodeIDs(a.Replicas)
	}
	return n, nil
}

func nodeIDs(in []int32) []ids.NodeID {
	out := make([]ids.NodeID, len(in))
	for i, id := range in {
		out[i] = ids.NodeID(id)
	}
	return out
}

func checkCounts(partitions int32, rf int16) error {
	if rf == 0 || rf < -1 {
		return fmt.Errorf("%w: %d", ErrInvalidRF, rf)
	}
	if partitions == 0 || partitions < -1 {
		return fmt.Errorf("%w: %d", ErrInvalidCount, partitions)
	}
	return nil
}

func (c *conn) createdTopic(rt *kmsg.CreateTopicsResponseTopic, r *TopicResult) {
	rt.Default()
	rt.Topic, rt.TopicID = r.Name, r.ID
	rt.ErrorCode, rt.ErrorMessage = c.fail(codeOf(r.Err)), message(r.Err)
	if r.Err != nil {
		rt.NumPartitions, rt.ReplicationFactor = -1, -1
		return
	}
	if !c.wr.grant.Operations(access.Topic, r.Name).Has(access.DescribeConfigs) {
		rt.ConfigErrorCode = int16(codeTopicDenied)
		return
	}
	rt.NumPartitions, rt.ReplicationFactor = r.Partitions, r.RF
	rt.Configs = make([]kmsg.CreateTopicsResponseTopicConfig, len(r.Configs))
	for i := range r.Configs {
		e, rc := &r.Configs[i], &rt.Configs[i]
		rc.Default()
		rc.Name = e.Name
		rc.Value = e.visibleValue()
		rc.ReadOnly = e.ReadOnly
		rc.Source = int8(e.Source)
		rc.IsSensitive = e.Secret
	}
}

// visibleValue returns the config's value for a response, or nil if the value is secret.
func (e *ConfigEntry) visibleValue() *string {
	if e.Secret {
		return nil
	}
	return &e.Value
}
