package membership

import (
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/internal/problem"
)

// The peer port opens before the metadata is loaded, and the metadata may be damaged. meta.json therefore holds a copy
// of the cluster's identity.

// LoadIdentity takes the cluster's identity from the metadata snapshot if meta.json lacks it, as it does after an older
// dyno has run. Call it before the peer port opens.
func (m *Manager) LoadIdentity() {
	if m.Peers != nil && !m.Dir.Meta().Identity.Known() {
		m.Peers.Adopt(m.Meta.SnapshotIdentity())
	}
}

// saveIdentity copies the cluster's identity from the metadata to meta.json.
func (m *Manager) saveIdentity() {
	stored := m.Dir.Meta().Identity
	current := datadir.IdentityOf(m.Meta.Image().Cluster).Merge(stored)
	if current == stored {
		return
	}
	if err := m.Dir.Update(func(meta *datadir.Meta) { meta.Identity = current }); !hosting.IsDiskFull(err) {
		problem.Attempt(m.Log, problem.TaskFailing, "store the identity of the cluster", err)
	}
}
