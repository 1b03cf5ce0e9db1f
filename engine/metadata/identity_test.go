package metadata

import "testing"

// Clusters that differ only in a directory id get different identities, but only at LevelIdentity, because an older
// dyno refuses a snapshot with that field. A later level keeps the identity.
func TestIdentity(t *testing.T) {
	identity := func(directory string, levels ...int) string {
		d := newDraft(emptyImage())
		(&ClusterCreated{ClusterID: "lab", Format: 1, Replicas: []Replica{{Node: 1, ID: 1}}}).apply(d, 5)
		(&RegisterBroker{Node: 1, Directory: directory}).apply(d, 5)
		for _, level := range levels {
			(&RaiseLevel{Level: level}).apply(d, 5)
			d.putBroker(&Broker{Node: 2, Directory: "added"})
		}
		return d.Cluster.Identity
	}
	a, b, later := identity("a", LevelIdentity), identity("b", LevelIdentity), identity("a", LevelIdentity, 99)
	if early := identity("a", LevelIdentity-1); a == "" || a == b || later != a || early != "" {
		t.Errorf("identities %q and %q, %q at a later level, and %q at an earlier level", a, b, later, early)
	}
}
