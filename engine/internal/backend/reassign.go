package backend

import (
	"context"
	"errors"
	"fmt"

	"dyno/engine/internal/controller"
	"dyno/engine/internal/metastore"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
)

// Reassign implements kafka.Backend. It puts many partitions into one metadata record. If such a record is refused,
// Reassign retries the record's partitions one at a time.
func (b *Backend) Reassign(ctx context.Context, list []kafka.Reassignment) []error {
	errs := make([]error, len(list))
	var moves []metadata.PartitionNodes
	var slot []int // the index in errs of each move
	for i := range list {
		m, err := b.checkReassignment(&list[i])
		errs[i] = err
		if err == nil {
			moves, slot = append(moves, m), append(slot, i)
		}
	}
	for len(moves) > 0 {
		n := min(len(moves), controller.ReassignMax)
		_, err := b.change(ctx, &metadata.Reassign{Partitions: moves[:n]})
		for i := range n {
			errs[slot[i]] = reassignError(err)
			if err != nil && n > 1 && ctx.Err() == nil {
				_, alone := b.change(ctx, &metadata.Reassign{Partitions: moves[i : i+1]})
				errs[slot[i]] = reassignError(alone)
			}
		}
		moves, slot = moves[n:], slot[n:]
	}
	return errs
}

// checkReassignment validates a reassignment as far as possible before its metadata record is proposed.
func (b *Backend) checkReassignment(r *kafka.Reassignment) (m metadata.PartitionNodes, err error) {
	img := b.Meta.Image()
	t, ok := img.Topic(r.Topic)
	switch {
	case !ok:
		return m, kafka.ErrUnknownTopic
	case r.Partition < 0 || int(r.Partition) >= len(t.Partitions):
		return m, kafka.ErrUnknownPartition
	case r.Nodes != nil && len(r.Nodes) == 0:
		return m, fmt.Errorf("%w: no replicas", kafka.ErrInvalidReplicas)
	case r.Nodes != nil:
		minSites := metastore.SitesToSpan(b.Meta.Configs(), t)
		before := metastore.NodesOf(&t.Partitions[r.Partition])
		if err := metastore.CheckSites(img, t.Name, minSites, r.Nodes, before); err != nil {
			return m, fmt.Errorf("%w: %w", kafka.ErrInvalidReplicas, err)
		}
	}
	return metadata.PartitionNodes{Topic: t.ID, Partition: r.Partition, Nodes: r.Nodes}, nil
}

// reassignError maps an error of metadata.Reassign to the error that Kafka returns.
func reassignError(err error) error {
	switch {
	case errors.Is(err, metadata.ErrNoReassignment):
		return fmt.Errorf("%w: %w", kafka.ErrNoReassignment, err)
	case errors.Is(err, metadata.ErrNoPartition):
		return fmt.Errorf("%w: %w", kafka.ErrUnknownPartition, err)
	case errors.Is(err, metadata.ErrUnknownBroker), errors.Is(err, metadata.ErrInvalidReplicas):
		return fmt.Errorf("%w: %w", kafka.ErrInvalidReplicas, err)
	}
	return err
}
