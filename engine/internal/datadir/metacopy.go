package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"reflect"
	"slices"

	"dyno/engine/ids"
	"dyno/wal/vfs"
)

// metaCopyFile is a second copy of MetaFile, without which the node could not use its intact data. It is written after
// MetaFile. An older dyno does not update it.
const metaCopyFile = "meta.copy.json"

// ReadMeta reads meta.json, or its copy if meta.json is missing or predates a rejoin or a forced recovery. Errors:
// ErrUnformatted, ErrNewer, ErrForeign.
func ReadMeta(disk vfs.FS, dir string) (Meta, error) {
	m, err := readMeta(disk, dir, MetaFile)
	c, copyErr := readMeta(disk, dir, metaCopyFile)
	sameNode := c.ClusterID == m.ClusterID && c.NodeID == m.NodeID
	outdated := err == nil && sameNode && c.replica() > m.replica()
	if copyErr == nil && (outdated || errors.Is(err, ErrUnformatted)) {
		return c, nil
	}
	return m, err
}

// replica returns a number that rises with each rejoin and each forced recovery.
func (m *Meta) replica() ids.ReplicaID {
	if m.Place == nil {
		return 0
	}
	return m.Place.Replica
}

// Mend restores meta.json, its copy and the subdirectories if they are missing or outdated. It returns the names that
// it has restored, except for the copy. If the WAL is missing, Mend changes nothing and fails with ErrWiped.
func (d *Dir) Mend() (restored []string, err error) {
	d.update.Lock()
	defer d.update.Unlock()
	names, err := d.FS.List(d.Home())
	if errors.Is(err, fs.ErrNotExist) || err == nil && !slices.Contains(names, WALDir) {
		return nil, fmt.Errorf("%w: %s was deleted", ErrWiped, path.Join(d.Home(), WALDir))
	}
	for _, name := range []string{PartitionsDir, MetadataDir} {
		if err == nil && !slices.Contains(names, name) {
			restored, err = append(restored, name), mkdirDurable(d.FS, path.Join(d.Home(), name))
		}
	}
	for _, name := range []string{MetaFile, metaCopyFile} {
		want := *d.Meta()
		have, readErr := readMeta(d.FS, d.Path, name)
		if err != nil || readErr == nil && reflect.DeepEqual(have, want) {
			continue
		}
		if err = writeMeta(d.FS, d.Path, name, &want); err == nil && name == MetaFile {
			restored = append(restored, name)
		}
	}
	return restored, err
}

// holdsData reports whether a node has run in the given home directory.
func holdsData(disk vfs.FS, home string) bool {
	snapshots, _ := disk.List(path.Join(home, MetadataDir))
	partitions, _ := disk.List(path.Join(home, PartitionsDir))
	log, _ := disk.List(path.Join(home, WALDir))
	return len(snapshots)+len(partitions) > 0 || slices.Contains(log, "CATALOG-0")
}
