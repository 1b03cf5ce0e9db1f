package hosting

import (
	"context"
	"errors"
	"fmt"

	"dyno/engine/ids"
	"dyno/engine/partition"
	"dyno/engine/replica"
)

// Submitted is the result of an append that the node itself has submitted.
type Submitted chan error

// Appended implements partition.Reply.
func (s Submitted) Appended(a *partition.Append) { s <- a.Err }

// Wait returns the result of the append.
func (s Submitted) Wait(ctx context.Context) error {
	select {
	case err := <-s:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", replica.ErrTimeout, context.Cause(ctx))
	}
}

// submit proposes a batch that does not come from a producer, so min.insync.replicas does not apply.
func (r *Replica) submit(a *partition.Append) Submitted {
	done := make(Submitted, 1)
	a.Wait = replica.WaitCommit
	a.Reply = done
	a.AppendTimeMS = -1
	if err := r.Group.Propose(a.Bind()); err != nil {
		done <- err
	}
	return done
}

// SubmitMarker appends the marker that ends a transaction. If the producer has an open transaction here, the marker may
// use the WAL's reserved segment, so that a full disk does not hold back the last stable offset.
func (r *Replica) SubmitMarker(m partition.Marker) Submitted {
	if err := r.checkSites(); err != nil && !r.endsTransaction(m) { // The coordinator's retries would pile up.
		refused := make(Submitted, 1)
		refused <- err
		return refused
	}
	a := new(partition.Append)
	a.Data, a.Reserve = m.Batch(), r.endsTransaction(m)
	a.Shown = r.sites.Load().Min > 1 // The coordinator must remember the transaction while a site can lose the marker.
	return r.submit(a)
}

// endsTransaction reports whether the marker's producer has an open transaction. The marker may have raised the epoch.
func (r *Replica) endsTransaction(m partition.Marker) bool {
	return r.InTransaction(m.Producer, m.Epoch) || r.InTransaction(m.Producer, m.Epoch-1)
}

// MarkRestoring is like SubmitMarker and Wait, for a topic that is being restored. A marker would take the offset of a
// restored record, so it is left out, unless this node's metadata is stale and the transaction has written here.
func (r *Replica) MarkRestoring(ctx context.Context, m partition.Marker) error {
	if err := r.CatchUp(ctx); err != nil || !r.endsTransaction(m) {
		return err
	}
	return r.SubmitMarker(m).Wait(ctx)
}

// SubmitCleaned appends a carrier or the command of a step. The append fails unless this replica leads in the given
// term. If reserve is true, the entry may use the WAL's reserved segments.
func (r *Replica) SubmitCleaned(term ids.Term, entry []byte, reserve bool) Submitted {
	a := &partition.Append{OnlyTerm: term}
	a.Data, a.Reserve = entry, reserve
	return r.submit(a)
}

// MarkerDone reports whether the result of a marker's append means that the partition needs the marker no longer. A
// higher epoch of the producer proves that the transaction has ended in the partition.
func MarkerDone(err error) bool { return err == nil || errors.Is(err, partition.ErrProducerFenced) }
