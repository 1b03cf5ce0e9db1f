package metastore

import (
	"encoding/json"

	"dyno/engine/internal/datadir"
	"dyno/engine/metadata"
)

// SnapshotIdentity returns the cluster's identity according to the snapshot file. The identity is unknown if the file
// is missing or damaged, which Load reports. SnapshotIdentity may be called before Load.
func (s *Store) SnapshotIdentity() datadir.Identity {
	var image struct {
		Cluster metadata.Cluster `json:"cluster"`
	}
	if _, f, _, err := s.readSnapshotFile(); err != nil || json.Unmarshal(f.Image, &image) != nil {
		return datadir.Identity{}
	}
	return datadir.IdentityOf(image.Cluster)
}
