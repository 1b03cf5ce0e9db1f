package hosting

import (
	"maps"
	"slices"

	"dyno/engine/ids"
)

// SetInSync records which nodes the leader considers in sync. It copies the slice.
func (r *Replica) SetInSync(nodes []ids.NodeID) {
	if p := r.inSync.Load(); p == nil || !slices.Equal(*p, nodes) {
		kept := slices.Clone(nodes)
		r.inSync.Store(&kept)
	}
}

// InSync returns the nodes that were last passed to SetInSync, or nil before the first call of SetInSync.
func (r *Replica) InSync() []ids.NodeID {
	if p := r.inSync.Load(); p != nil {
		return *p
	}
	return nil
}

// inSyncCount returns the number of in-sync replicas. Until SetInSync is first called, a leader assumes that all
// replicas are in sync, because a majority has just elected it.
func (r *Replica) inSyncCount() int {
	if p := r.inSync.Load(); p != nil {
		return len(*p)
	}
	return len(r.Nodes())
}

// WasInSync returns the nodes that were in sync at the leader's previous check in the current term. During the term's
// first check, it returns the in-sync set from the cluster metadata, or all nodes if that set is empty.
func (r *Replica) WasInSync(published []ids.NodeID) []ids.NodeID {
	switch {
	case r.Leadership.rounds > 1:
		return r.InSync()
	case len(published) > 0:
		return published
	}
	return slices.Collect(maps.Values(r.Nodes()))
}
