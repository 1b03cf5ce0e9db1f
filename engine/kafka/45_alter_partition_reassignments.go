package kafka

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// AlterPartitionReassignments (45): versions 0-1.
//
// Behaviour follows ReplicationControlManager.alterPartitionReassignments of Kafka 4.1. Each listed partition gets a
// new replica list, whose first broker is the preferred leader. The new list replaces any reassignment in progress. A
// null list cancels the reassignment, or fails with NO_REASSIGNMENT_IN_PROGRESS if there is none. The response is sent
// once the change is recorded.
//
// An empty list, a duplicate broker or an unregistered broker is INVALID_REPLICA_ASSIGNMENT. A version 1 request may
// forbid changing the number of replicas; such a change is then INVALID_REPLICATION_FACTOR (KIP-860).
var shapeAlterReassignments = []field{
	i32("TimeoutMillis"), boolean("AllowReplicationFactorChange").from(1),
	array("Topics", text("Topic"), array("Partitions", i32("Partition"), nullList("Replicas", kindI32))),
}

func handleAlterReassignments(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.AlterPartitionAssignmentsRequest)
	resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	ctx, cancel := c.controllerDeadline(req.TimeoutMillis)
	defer cancel()
	b := c.srv.cfg.Backend
	known := b.Cluster().Brokers
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	keep := req.Version >= 1 && !req.AllowReplicationFactorChange
	refusal := cmp.Or(c.wr.grant.onCluster(), ctx.Err())
	resp.ErrorCode, resp.ErrorMessage = c.failure(refusal)
	var errs []error
	var ask []Reassignment
	var slot []int // for each reassignment sent to the backend, the index of its result in errs
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			r, err := reassignment(b, known, t.Topic, &t.Partitions[j], keep)
			if err = cmp.Or(refusal, err); err == nil {
				ask, slot = append(ask, r), append(slot, len(errs))
			}
			errs = append(errs, err)
		}
	}
	for i, err := range b.Reassign(ctx, ask) {
		errs[slot[i]] = err
	}
	for i := range req.Topics {
		t := &req.Topics[i]
		rt := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		rt.Topic = t.Topic
		for j := range t.Partitions {
			rp := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			rp.Partition = t.Partitions[j].Partition
			rp.ErrorCode, rp.ErrorMessage = c.fail(codeOf(errs[0])), message(errs[0])
			rt.Partitions, errs = append(rt.Partitions, rp), errs[1:]
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

// reassignment converts and validates the request for one partition. If the keep flag is set, the number of replicas
// must not change.
func reassignment(b Backend, known []Broker, topic string, p *kmsg.AlterPartitionAssignmentsRequestTopicPartition,
	keep bool) (Reassignment, error) {
	r := Reassignment{Topic: topic, Partition: ids.Partition(p.Partition)}
	if p.Replicas == nil {
		return r, nil
	}
	var invalid error
	if r.Nodes, invalid = replicaList(known, p.Replicas); invalid == nil && !keep {
		return r, nil // Skip the costly topic lookup, because the backend detects unknown partitions itself.
	}
	t, ok := b.Topic(topic)
	switch {
	case !ok:
		return r, ErrUnknownTopic
	case p.Partition < 0 || int(p.Partition) >= len(t.Partitions):
		return r, ErrUnknownPartition
	case keep && targetReplicaCount(&t.Partitions[p.Partition]) != len(p.Replicas):
		have := targetReplicaCount(&t.Partitions[p.Partition])
		return r, fmt.Errorf("%w: the request forbids changing the replica count, but would change it from %d to %d",
			ErrInvalidRF, have, len(p.Replicas))
	}
	return r, invalid
}

// replicaList validates a replica list against the registered brokers.
func replicaList(known []Broker, in []int32) ([]ids.NodeID, error) {
	if len(in) == 0 {
		return nil, fmt.Errorf("%w: the replica list is empty", ErrInvalidReplicas)
	}
	// Check the length first, because the search for duplicates is quadratic.
	if len(in) > len(known) {
		return nil, fmt.Errorf("%w: %d replicas requested, but only %d brokers are registered", ErrInvalidReplicas,
			len(in), len(known))
	}
	out := make([]ids.NodeID, 0, len(in))
	for _, r := range in {
		n := ids.NodeID(r)
		switch {
		case slices.Contains(out, n):
			return nil, fmt.Errorf("%w: broker %d is listed more than once", ErrInvalidReplicas, r)
		case !slices.ContainsFunc(known, func(br Broker) bool { return br.ID == n }):
			return nil, fmt.Errorf("%w: broker %d is not registered", ErrInvalidReplicas, r)
		}
		out = append(out, n)
	}
	return out, nil
}

// targetReplicaCount returns the number of replicas that the partition will have once any reassignment in progress
// completes.
func targetReplicaCount(v *PartitionView) int {
	n := 0
	for _, r := range v.Replicas {
		if !slices.Contains(v.Removing, r) {
			n++
		}
	}
	return n
}
