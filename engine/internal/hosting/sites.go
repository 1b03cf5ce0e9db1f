package hosting

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"dyno/engine/metadata"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/mutant"
)

// In a topic with min.insync.sites=N, a record becomes visible once N sites store it. With acks=all, the record is also
// acknowledged at that point (see replica/minsites.go). While fewer than N sites are in sync, the topic rejects all
// records regardless of acks, because records that cannot become visible would only pile up.

// heldBytesMax limits how many bytes of a partition may wait for replication to other sites. The limit is needed
// because these bytes cannot be moved from the WAL to partition files.
const heldBytesMax = 64 << 20

// visibleTimeout is how long a new leader waits for enough sites to confirm the records that it has inherited.
const visibleTimeout = time.Second

// ErrEndUnknown means that a new leader cannot tell which of its newest records the previous leader has acknowledged.
// Its high watermark may omit such records, so the leader must not present it as the end of the partition. Clients get
// OFFSET_NOT_AVAILABLE, as from a new leader of Kafka whose high watermark has not caught up (KIP-207).
var ErrEndUnknown error = endUnknownError{}

type endUnknownError struct{}

func (endUnknownError) Error() string {
	return "the end offset is unknown: too few sites have confirmed the newest records to the new leader"
}

// Unwrap selects the Kafka error code.
func (endUnknownError) Unwrap() error { return replica.ErrUnavailable }

// SetSites records which site each replica of the partition is in. Only one goroutine may call it.
func (r *Replica) SetSites(s replica.Sites) {
	old := r.sites.Load()
	if s.Min == old.Min && maps.Equal(s.Of, old.Of) {
		return
	}
	r.sites.Store(&s)
	r.Group.SetSites(s)
}

// awaitVisible waits until consumers can read from this replica all records that another leader may have made visible.
// After one timeout, further calls in the same term do not wait, because a site may be down for long.
func (r *Replica) awaitVisible(ctx context.Context) error {
	if r.ShowsAllBefore() {
		return nil
	}
	term := uint64(r.Group.Role().Term)
	advanced, timeout := make(chan struct{}, 1), time.NewTimer(visibleTimeout)
	defer timeout.Stop()
	r.Watch(advanced)
	defer r.Unwatch(advanced)
	for !r.ShowsAllBefore() {
		if !r.leads() {
			return replica.ErrNotLeader
		}
		if r.visibleTimeoutTerm.Load() == term {
			return ErrEndUnknown
		}
		select {
		case <-advanced:
		case <-timeout.C:
			if mutant.StaleEnd.On() {
				return nil
			}
			r.visibleTimeoutTerm.Store(term)
		case <-ctx.Done():
			return ErrEndUnknown
		}
	}
	return nil
}

// ProposeState proposes a coordinator's batch to an internal topic. The result waits for the required sites.
func (r *Replica) ProposeState(a *partition.Append) error {
	p := a.Bind()
	if err := r.checkSites(); err != nil {
		return err
	}
	a.Shown = true // also without required sites, so that the results keep their order when the config changes
	return r.Group.Propose(p)
}

// checkSites returns an error if fewer sites are in sync than the topic requires, or if too many bytes are waiting for
// replication to other sites.
func (r *Replica) checkSites() error {
	s := r.sites.Load()
	if s.Min <= 1 || !r.leads() { // a follower returns a not-leader error instead
		return nil
	}
	if held := r.HeldBytes(); held > heldBytesMax {
		return fmt.Errorf("%w: %d MB are waiting for replication to another site", replica.ErrOverloaded, held>>20)
	}
	in := map[string]bool{}
	synced := r.InSync()
	for id, node := range r.Nodes() {
		if synced == nil || slices.Contains(synced, node) {
			in[s.Of[id]] = true
		}
	}
	if len(in) < s.Min {
		return fmt.Errorf("%w: %d sites have an in-sync replica, but %s is %d",
			partition.ErrNotEnoughReplicas, len(in), metadata.MinSitesKey, s.Min)
	}
	return nil
}
