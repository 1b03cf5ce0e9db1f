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
)

// A topic with min.insync.sites=N makes a record visible, and acknowledges it for acks=all, once N sites store it (see
// replica/visibility.go). While fewer than N sites are in sync, the topic rejects all records regardless of acks,
// because records that cannot become visible would only pile up.

// heldBytesMax limits the bytes of a partition that wait for other sites. The WAL cannot release
// these bytes.
const heldBytesMax = 64 << 20

// visibleTimeout is how long a new leader waits for enough sites to confirm the records that the previous leader had
// made visible. After the timeout, for example if a site is down, the visible log may end slightly earlier than before.
const visibleTimeout = time.Second

// SetSites sets the sites of the partition's replicas. Only one goroutine may call it.
func (r *Replica) SetSites(s replica.Sites) {
	old := r.sites.Load()
	if s.Min == old.Min && maps.Equal(s.Of, old.Of) {
		return
	}
	r.sites.Store(&s)
	r.Group.SetSites(s)
}

// awaitVisible waits until all records that the previous leader had made visible are visible here.
func (r *Replica) awaitVisible(ctx context.Context) {
	if r.ShowsAllBefore() {
		return
	}
	advanced, timeout := make(chan struct{}, 1), time.NewTimer(visibleTimeout)
	defer timeout.Stop()
	r.Watch(advanced)
	defer r.Unwatch(advanced)
	for !r.ShowsAllBefore() {
		select {
		case <-advanced:
		case <-timeout.C:
			r.GiveUpBefore()
			return
		case <-ctx.Done():
			return
		}
	}
}

// checkSites returns an error if fewer sites are in sync than the topic requires, or if too many bytes wait for other
// sites.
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
		return fmt.Errorf("%w: replicas of %d sites are in sync, %s is %d",
			partition.ErrNotEnoughReplicas, len(in), metadata.MinSitesKey, s.Min)
	}
	return nil
}
