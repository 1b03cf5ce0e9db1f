package datadir

import (
	"cmp"
	"time"

	"dyno/engine/metadata"
)

// Identity tells clusters apart that have the same cluster id. Both parts come from the metadata and never change. A
// part is zero while the node does not know it.
type Identity struct {
	// CreatedMS is when the cluster was created. Every version of dyno has recorded that time, so it protects a cluster
	// that has not reached metadata.LevelIdentity.
	CreatedMS int64  `json:"created_ms,omitempty"`
	Unique    string `json:"unique,omitempty"` // metadata.Cluster.Identity
}

// IdentityOf returns the identity that the metadata records.
func IdentityOf(c metadata.Cluster) Identity { return Identity{c.CreatedMS, c.Identity} }

// Known reports whether any part of the identity is known.
func (i Identity) Known() bool { return i != Identity{} }

// Conflicts reports whether the two identities are known to belong to different clusters.
func (i Identity) Conflicts(o Identity) bool {
	if !i.Known() || !o.Known() {
		return false
	}
	uniqueDiffers := i.Unique != "" && o.Unique != "" && i.Unique != o.Unique
	return i.CreatedMS != o.CreatedMS || uniqueDiffers
}

// Merge returns i with its unknown parts taken from o. If the identities conflict, it returns i.
func (i Identity) Merge(o Identity) Identity {
	if i.Conflicts(o) {
		return i
	}
	return Identity{cmp.Or(i.CreatedMS, o.CreatedMS), cmp.Or(i.Unique, o.Unique)}
}

// String describes the identity in a form that follows the word "cluster".
func (i Identity) String() string {
	s := "created at " + time.UnixMilli(i.CreatedMS).UTC().Format("2006-01-02T15:04:05.000Z")
	if i.Unique != "" {
		s += " with identity " + i.Unique
	}
	return s
}
