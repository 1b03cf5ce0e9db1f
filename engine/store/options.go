package store

import (
	"cmp"
	"fmt"

	"dyno/engine/ids"
	"dyno/internal/indexcache"
	"dyno/internal/iosched"
	"dyno/wal/vfs"
)

// Options configures Open. A zero value selects the default that the field's comment gives.
type Options struct {
	FS  vfs.FS // default: vfs.OS()
	Dir string // required; used only by this log; its parent must exist durably
	// FileBytes is the size at which the log rolls to a new data file. A file exceeds it by at most one batch. Default:
	// 128 MiB.
	FileBytes int64
	// FileMS limits the time span of a file, in milliseconds. The log rolls to a new file when a batch is more than
	// FileMS newer than the file's first batch. 0 means no limit. At most 32 files are rolled for this reason between
	// two checkpoints.
	FileMS int64
	// AtLeast is the minimum last index that the log must have, or 0 for no minimum. The caller sets it to the last
	// entry that it no longer stores elsewhere. If the files end earlier, Open fails with ErrCorrupt and modifies
	// nothing.
	AtLeast ids.LogIndex
	// Cache holds the open files of several logs. If it is nil, the log gets its own cache.
	Cache *Cache
	// Indexes caches the block lists of the indexes of several logs. If it is nil, the log gets its own cache.
	Indexes *indexcache.Cache
	// Shared lets the log refer to shared segments of the WAL. It is required for reading batches in those segments.
	Shared *Shared

	// Scheduler paces the log's reads and writes. It may be nil.
	Scheduler *iosched.Scheduler

	prefix string // begins the name of each file; set only by Rebuild
}

// ownIndexesBytes is the budget of an index cache that serves only one log.
const ownIndexesBytes = 256 << 10

func (o *Options) setDefaults() {
	o.FS = cmp.Or(o.FS, vfs.OS())
	o.FileBytes = cmp.Or(o.FileBytes, 128<<20)
	if o.Cache == nil {
		o.Cache = NewCache(0)
	}
	if o.Indexes == nil {
		o.Indexes = indexcache.New(ownIndexesBytes)
	}
}

func (o *Options) validate() error {
	if o.Dir == "" || o.FileBytes < 0 || o.FileMS < 0 {
		return fmt.Errorf("%w: Dir (%q) must be set, and FileBytes (%d) and FileMS (%d) must not be negative",
			ErrOptions, o.Dir, o.FileBytes, o.FileMS)
	}
	return nil
}
