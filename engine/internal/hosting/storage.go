package hosting

import (
	"fmt"
	"log/slog"
	"path"
	"slices"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/store"
	"dyno/internal/indexcache"
	"dyno/internal/iosched"
	"dyno/wal"
	"dyno/wal/vfs"
)

// Storage is where a node keeps the data of its replicas. Each replica has a stream in the WAL and
// a directory of partition files.
type Storage struct {
	WAL     *wal.Log
	FS      vfs.FS            // the file system that holds the partition files
	Dir     string            // the parent of the partitions' directories
	Cache   *store.Cache      // the open files of all partitions
	Indexes *indexcache.Cache // the block lists of all partitions; may be nil
	Shared  *store.Shared     // lets the files refer to shared segments of the WAL; may be nil
	Logger  *slog.Logger
	// Scheduler paces the I/O of the partition files. It may be nil.
	Scheduler *iosched.Scheduler
	// FileBytesMax limits the size of a partition's files, even if segment.bytes is larger. 0 means no limit.
	FileBytesMax int64
	// Level returns the cluster level. If Level is nil, all formats may be written.
	Level func() int
	// LendReserve implements WithReserve. It may be nil.
	LendReserve func(write func() error) error
	// Readers holds a value for each client that reads partition files, and so limits the descriptors that these reads
	// take. It may be nil.
	Readers chan struct{}
}

// beginRead waits until a client may read partition files. The caller must then call endRead.
func (s *Storage) beginRead() {
	if s.Readers != nil {
		s.Readers <- struct{}{}
	}
}

func (s *Storage) endRead() {
	if s.Readers != nil {
		<-s.Readers
	}
}

// WithReserve calls write, and calls it again with reserved space if the disk is full. It is meant for a write that
// must precede a deletion. The caller must not hold the file lock of any replica.
func (s *Storage) WithReserve(write func() error) error {
	if s.LendReserve == nil {
		return write()
	}
	return s.LendReserve(write)
}

// PartitionDir returns the directory of a partition's files.
func (s *Storage) PartitionDir(t ids.TopicID, p ids.Partition) string {
	return path.Join(s.Dir, fmt.Sprintf("%s-%d", t, p))
}

// FileOptions locates the files of a partition.
func (s *Storage) FileOptions(t ids.TopicID, p ids.Partition) store.Options {
	return store.Options{FS: s.FS, Dir: s.PartitionDir(t, p), Cache: s.Cache, Indexes: s.Indexes,
		Shared: s.Shared, Scheduler: s.Scheduler}
}

// RebuildFiles returns empty files that can replace the files of a partition; see store.Rebuild.
func (s *Storage) RebuildFiles(t ids.TopicID, p ids.Partition, settings *partition.Settings) (*store.Log, error) {
	opts := s.FileOptions(t, p)
	opts.FileBytes, opts.FileMS = s.fileBytes(settings), settings.FileMS()
	return store.Rebuild(opts)
}

// OpenFiles opens the files of a partition whose Raft group is g. The files must hold every entry that was truncated
// from the front of the group's WAL stream.
func (s *Storage) OpenFiles(
	t ids.TopicID, p ids.Partition, g ids.GroupID, settings *partition.Settings,
) (*store.Log, error) {
	opts := s.FileOptions(t, p)
	opts.FileBytes, opts.FileMS = s.fileBytes(settings), settings.FileMS()
	if info, ok := s.WAL.Info(uint64(g)); ok && info.First > 0 {
		opts.AtLeast = ids.LogIndex(info.First) - 1
	}
	return store.Open(opts)
}

// fileBytes returns the size at which a partition begins a new file.
func (s *Storage) fileBytes(settings *partition.Settings) int64 {
	bytes := settings.SegmentBytes
	if settings.Compact {
		bytes = min(bytes, partition.CompactedFileBytes)
	}
	if s.FileBytesMax > 0 {
		return min(bytes, s.FileBytesMax)
	}
	return bytes
}

// RemoveFiles deletes the files of a partition that is not open.
func (s *Storage) RemoveFiles(t ids.TopicID, p ids.Partition) error {
	return s.Shared.Remove(vfs.Scheduled(s.FS, s.Scheduler, iosched.Reclaim), s.PartitionDir(t, p))
}

// Realign makes a group's WAL stream continue after an installed snapshot whose last entry has the
// given index and term. See multiraft.Realign.
func (s *Storage) Realign(g ids.GroupID, at ids.LogIndex, term ids.Term) error {
	records, err := multiraft.Realign(s.WAL, g, at, term)
	if err != nil || len(records) == 0 {
		return err
	}
	s.Logger.Info("the log continues after a snapshot", "group", g, "index", at)
	if err := s.AppendDurably(records...); err != nil {
		return fmt.Errorf("cannot truncate the log of group %d after its snapshot: %w", g, err)
	}
	return nil
}

// SkipTo removes the entries up to the given index from the WAL stream of a group that is not open. A snapshot that
// ends with that entry must already be durable.
func (s *Storage) SkipTo(g ids.GroupID, at ids.LogIndex, term ids.Term) error {
	if err := s.Realign(g, at, term); err != nil || at == 0 {
		return err
	}
	return s.AppendDurably(
		wal.Record{Stream: uint64(g), Kind: wal.KindTruncateBefore, Index: uint64(at) + 1, Term: uint64(term)})
}

// RemoveLeftovers deletes the WAL streams and the directories of replicas that img does not assign to the node. Such
// data is left behind if the node crashes during a removal, or if a replica is reassigned while the node is down. Call
// RemoveLeftovers only while no replica is open. It keeps the data of the listed groups.
func (s *Storage) RemoveLeftovers(img *metadata.Image, node ids.NodeID, keep ...ids.GroupID) error {
	streams, dirs := map[uint64]bool{uint64(ids.MetadataGroup): true}, map[string]bool{}
	for _, t := range img.Topics() {
		for i := range t.Partitions {
			if t.Partitions[i].On(node) != 0 || slices.Contains(keep, t.Partitions[i].Group) {
				streams[uint64(t.Partitions[i].Group)] = true
				dirs[path.Base(s.PartitionDir(t.ID, ids.Partition(i)))] = true
			}
		}
	}
	for _, stream := range s.WAL.Streams() {
		if streams[stream] {
			continue
		}
		if err := s.RemoveStream(ids.GroupID(stream)); err != nil {
			return err
		}
	}
	names, err := s.FS.List(s.Dir)
	if err != nil {
		return fmt.Errorf("cannot list partition directories: %w", err)
	}
	for _, name := range names {
		if dirs[name] || name == "lost+found" { // only root may read that directory, which each ext4 volume has
			continue
		}
		if err := s.Shared.Remove(s.FS, path.Join(s.Dir, name)); err != nil {
			return fmt.Errorf("cannot remove the files of a deleted partition: %w", err)
		}
	}
	return nil
}

// RemoveStream durably deletes the WAL stream of a group that is not open.
func (s *Storage) RemoveStream(g ids.GroupID) error {
	if err := s.AppendDurably(wal.Record{Stream: uint64(g), Kind: wal.KindRemove}); err != nil {
		return fmt.Errorf("cannot remove WAL stream %d: %w", g, err)
	}
	return nil
}

// AppendDurably writes records to the WAL and waits until they are synced.
func (s *Storage) AppendDurably(records ...wal.Record) error {
	done := make(chan error, 1)
	a := &wal.Append{Records: records, Sync: true, Reserve: true, Done: func(err error) { done <- err }}
	if err := s.WAL.Submit(a); err != nil {
		return err
	}
	return <-done
}
