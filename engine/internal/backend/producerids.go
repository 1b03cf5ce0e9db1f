package backend

import (
	"context"
	"fmt"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/replica"
)

// NewProducerID implements kafka.Backend. The node allocates ids from the metadata in blocks. A block's unused ids are
// discarded when the process ends, so no id is ever reused.
func (b *Backend) NewProducerID(ctx context.Context) (ids.ProducerID, error) {
	p := &b.producers
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return 0, fmt.Errorf("%w: producer id allocation failed: %w", replica.ErrTimeout, context.Cause(ctx))
	}
	if p.next == p.end {
		if err := b.Health.Outdated(); err != nil { // the client asks another node
			return 0, fmt.Errorf("%w: allocate producer ids: %w", replica.ErrTimeout, err)
		}
		res, err := b.change(ctx, &metadata.AllocateProducerIDs{Node: b.Meta.Node, Count: producerBlock})
		if err != nil {
			return 0, fmt.Errorf("allocate producer ids: %w", err)
		}
		p.next, p.end = res.FirstProducer, res.FirstProducer+producerBlock
	}
	p.next++
	return p.next - 1, nil
}

// producerBlock is how many producer ids a node allocates at once. Kafka's ProducerIdsBlock has the same size.
const producerBlock = 1000

// producerIDs is the current block of producer ids.
type producerIDs struct {
	// turn guards next and end. It is a channel of capacity 1 instead of a mutex, so that a wait can be canceled.
	turn      chan struct{}
	next, end ids.ProducerID
}
