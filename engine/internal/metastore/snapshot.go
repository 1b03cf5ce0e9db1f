package metastore

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/lifecycle"
	"dyno/engine/metadata"
	"dyno/engine/replica"
	"dyno/internal/crc32c"
	"dyno/internal/problem"
	"dyno/wal"
)

// SnapshotFile is the name of the file that holds the metadata snapshot, which replaces a prefix of the metadata log.
const SnapshotFile = "image.json"

// saveLevelTimeout bounds the time that SaveLevel may take for its snapshot.
const saveLevelTimeout = 30 * time.Second

// storedSnapshot is the content of SnapshotFile.
type storedSnapshot struct {
	Term    ids.Term         `json:"term"`              // term of the last covered entry, which the WAL may lack
	Members *replica.Members `json:"members,omitempty"` // nil if the membership has never changed
	Image   rawImage         `json:"image"`
	Sum     uint32           `json:"crc32c,omitempty"` // see the method sum; files without a checksum are accepted
}

// rawImage is like json.RawMessage, but points into the input of json.Unmarshal, because an image can be large.
type rawImage []byte

func (r *rawImage) UnmarshalJSON(b []byte) error {
	*r = b
	return nil
}

// parts returns the file's content in pieces, without copying the image.
func (f storedSnapshot) parts() [][]byte {
	image := f.Image
	f.Image = nil
	b, _ := json.Marshal(f) // cannot fail for these types
	at := bytes.LastIndex(b, []byte("null"))
	return [][]byte{b[:at], image, b[at+len("null"):]}
}

// sum returns the CRC32C of the file's content without its checksum.
func (f storedSnapshot) sum() (sum uint32) {
	f.Sum = 0
	for _, part := range f.parts() {
		sum = crc32c.Update(sum, part)
	}
	return sum
}

// parseSnapshot decodes and verifies the content of SnapshotFile, and returns the last entry that the snapshot covers.
// An error wraps wal.ErrCorrupt.
func parseSnapshot(b []byte) (f storedSnapshot, index ids.LogIndex, err error) {
	var image struct {
		Index ids.LogIndex `json:"index"`
	}
	if err = json.Unmarshal(b, &f); err == nil {
		err = json.Unmarshal(f.Image, &image)
	}
	if err == nil && f.Sum != 0 && f.Sum != f.sum() {
		err = errors.New("the checksum does not match")
	}
	if err != nil {
		return f, 0, fmt.Errorf("%w: the metadata snapshot %s is damaged: %v", wal.ErrCorrupt, SnapshotFile, err)
	}
	return f, image.Index, nil
}

// readSnapshotFile returns the verified content of SnapshotFile, or nil if there is no such file.
func (s *Store) readSnapshotFile() (b []byte, f storedSnapshot, index ids.LogIndex, err error) {
	b, err = datadir.ReadFile(s.cfg.Dir.FS, path.Join(s.snapshotDir(), SnapshotFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, f, 0, nil
	case hosting.IsDamage(err):
		return nil, f, 0, fmt.Errorf("%w: read the metadata snapshot: %v", wal.ErrCorrupt, err)
	case err != nil:
		return nil, f, 0, fmt.Errorf("read the metadata snapshot: %w", err)
	}
	f, index, err = parseSnapshot(b)
	return b, f, index, err
}

// CheckSnapshot returns an error that wraps wal.ErrCorrupt if the snapshot file is damaged, or lacks entries that were
// removed from the WAL. It may be called before Load.
func (s *Store) CheckSnapshot(log *wal.Log) error {
	info, _ := log.Info(uint64(ids.MetadataGroup)) // the file is written before the WAL is truncated
	_, _, index, err := s.readSnapshotFile()
	if err == nil && uint64(index)+1 < info.First {
		return fmt.Errorf("%w: the metadata snapshot %s is missing or too old", wal.ErrCorrupt, SnapshotFile)
	}
	return err
}

// ExportSnapshot returns a snapshot for a node whose metadata is damaged, and the last entry that the snapshot covers.
// It returns no snapshot if this node has no intact one. It may be called before Load.
func (s *Store) ExportSnapshot(ctx context.Context) ([]byte, ids.LogIndex, error) {
	if s.IsOpen() {
		if _, err := s.SaveSnapshot(ctx); err != nil && !hosting.IsDiskFull(err) { // the older file may suffice
			return nil, 0, err
		}
	}
	b, _, index, err := s.readSnapshotFile()
	if errors.Is(err, wal.ErrCorrupt) {
		return nil, 0, nil
	}
	return b, index, err
}

// ImportSnapshot durably replaces the snapshot file with the result of another node's ExportSnapshot. It returns the
// term of the last entry that the snapshot covers. It must be called before Load.
func (s *Store) ImportSnapshot(b []byte) (ids.Term, error) {
	f, _, err := parseSnapshot(b)
	if err != nil {
		return 0, err
	}
	return f.Term, datadir.WriteFile(s.cfg.Dir.FS, s.snapshotDir(), SnapshotFile, b)
}

// snapshotFile tracks what SnapshotFile contains. A local snapshot and one from the leader may be saved concurrently.
type snapshotFile struct {
	mu    sync.Mutex   // guards index, and serializes writes of the file
	index ids.LogIndex // the last entry that the file covers; 0 if there is no file

	installed atomic.Pointer[error] // the result of the last attempt to install a snapshot from the leader

	loaded storedSnapshot // the snapshot that Load read, without its image
	level  int            // the cluster level in the file; only Load and SaveLevel use it
}

func (s *Store) snapshotDir() string { return path.Join(s.cfg.Dir.Home(), datadir.MetadataDir) }

// readSnapshot restores the metadata from the snapshot file, if that file exists.
func (s *Store) readSnapshot() error {
	b, f, _, err := s.readSnapshotFile()
	if b == nil || err != nil {
		return err
	}
	if err := s.Restore(f.Image); err != nil {
		return fmt.Errorf("restore the metadata snapshot: %w", err)
	}
	s.snapshot.loaded = storedSnapshot{Term: f.Term, Members: f.Members}
	s.snapshot.index, s.snapshot.level = s.Applied(), s.Image().Level()
	return nil
}

// HasSnapshot reports whether a snapshot file exists.
func (s *Store) HasSnapshot() bool {
	s.snapshot.mu.Lock()
	defer s.snapshot.mu.Unlock()
	return s.snapshot.index > 0
}

// SaveSnapshot writes a snapshot of the metadata and returns the index of the last log entry that the snapshot covers.
func (s *Store) SaveSnapshot(ctx context.Context) (ids.LogIndex, error) {
	var snap replica.Snapshot
	var encode func() ([]byte, error)
	var err error
	if callErr := s.Group.Call(ctx, func() { snap, encode, err = s.freeze() }); callErr != nil {
		return 0, fmt.Errorf("metadata snapshot failed: %w", callErr)
	}
	if err == nil {
		snap.State, err = encode() // Partitions share the group's worker, so the worker must not do this.
	}
	if err != nil {
		return 0, fmt.Errorf("metadata snapshot failed: %w", err)
	}
	snap.Members = *s.Group.Members() // the members may be newer than the snapshot; see replica/snapshotsend.go
	return snap.Index, s.writeSnapshot(snap)
}

// Compact writes a snapshot and then removes the entries that it covers from the WAL.
func (s *Store) Compact() error {
	last, err := s.SaveSnapshot(context.Background())
	if err != nil {
		return err
	}
	return s.Group.Compact(last + 1)
}

// SaveLevel writes a snapshot if the cluster level has risen. An older dyno that reads the snapshot then stops
// before it takes part in any group. Only one goroutine may call SaveLevel.
func (s *Store) SaveLevel() error {
	level := s.Image().Level()
	if level <= max(s.snapshot.level, metadata.LevelFirst) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), saveLevelTimeout)
	defer cancel()
	if _, err := s.SaveSnapshot(ctx); err != nil {
		return fmt.Errorf("could not store the cluster level: %w", err)
	}
	s.snapshot.level = level
	return nil
}

// writeSnapshot makes snap durable. If the file already holds a newer snapshot, it leaves the file unchanged, because
// the WAL may have been compacted up to the newer snapshot.
func (s *Store) writeSnapshot(snap replica.Snapshot) error {
	s.snapshot.mu.Lock()
	defer s.snapshot.mu.Unlock()
	if snap.Index < s.snapshot.index {
		return nil
	}
	f := storedSnapshot{Term: snap.Term, Image: snap.State}
	if snap.Members.At != 0 {
		f.Members = &snap.Members
	}
	if !json.Valid(f.Image) {
		return fmt.Errorf("write the metadata snapshot: the image at index %d is not JSON", snap.Index)
	}
	f.Sum = f.sum()
	if err := datadir.WriteFile(s.cfg.Dir.FS, s.snapshotDir(), SnapshotFile, f.parts()...); err != nil {
		return err
	}
	s.snapshot.index = snap.Index
	return nil
}

// snapshots implements multiraft.Snapshots. A snapshot of the metadata is the whole image.
type snapshots struct {
	*Store
	storage *hosting.Storage
}

// Take implements multiraft.Snapshots.
func (s snapshots) Take() (replica.Snapshot, error) {
	snap, encode, err := s.freeze()
	if err == nil {
		snap.State, err = encode()
	}
	return snap, err
}

// freeze returns a snapshot without its state, and a function that encodes the state. Only the group's worker may call
// freeze.
func (s *Store) freeze() (snap replica.Snapshot, encode func() ([]byte, error), err error) {
	if !s.IsOpen() {
		return snap, nil, lifecycle.ErrNotReady // the group runs before Open has set s.Group
	}
	snap.Index = s.Applied()
	snap.Term, err = s.Group.Term(snap.Index)
	return snap, s.Freeze(), err
}

// Install implements multiraft.Snapshots. It may use the reserve of a full disk, because the node learns only from the
// snapshot which topics it may delete.
func (s snapshots) Install(snap replica.Snapshot) error {
	err := s.storage.WithReserve(func() error { return s.writeSnapshot(snap) })
	s.snapshot.installed.Store(&err)
	problem.Attempt(s.cfg.Log, problem.TaskFailing, "store the controller's snapshot of the metadata", err)
	return hosting.InstallError(err)
}

// AwaitsSpace returns an error if the metadata cannot advance, because the disk has no room for the controller's
// snapshot. The metadata group keeps retrying.
func (s *Store) AwaitsSpace() error {
	if err := s.snapshot.installed.Load(); err != nil && hosting.IsDiskFull(*err) {
		return fmt.Errorf("store the controller's snapshot of the metadata: %w", *err)
	}
	return nil
}
