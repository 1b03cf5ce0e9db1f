package store

import (
	"fmt"

	"dyno/engine/ids"
	"dyno/wal/vfs"
)

// Options configures Open. Zero values mean the defaults named here.
type Options struct {
	FS  vfs.FS // vfs.OS()
	Dir string // required: of this log alone; its parent exists and is durable
	// FileBytes is how large a data file gets before the next is begun, a
	// batch more at most: 128 MiB.
	FileBytes int64
	// FileMS is how much newer than its first batch a batch may be, by their own
	// times in milliseconds, before the next file is begun: 0 for no limit. Between
	// two checkpoints 32 files at most are begun for that.
	FileMS int64
	// AtLeast is the last entry the log must have, 0 if none: the one before
	// the first that the caller still holds elsewhere. Open fails with
	// ErrCorrupt, and changes nothing, where the files end earlier.
	AtLeast ids.LogIndex
	// Cache holds the open files of several logs; nil makes one of its own.
	Cache *Cache
	// Shared lets the log refer to shared segments of the WAL. A log that has such references needs it to read them.
	Shared *Shared
}

func (o *Options) setDefaults() {
	if o.FS == nil {
		o.FS = vfs.OS()
	}
	if o.FileBytes == 0 {
		o.FileBytes = 128 << 20
	}
	if o.Cache == nil {
		o.Cache = NewCache(0)
	}
}

func (o *Options) validate() error {
	if o.Dir == "" || o.FileBytes < 0 || o.FileMS < 0 {
		return fmt.Errorf("%w: directory %q, file bytes %d, milliseconds %d", ErrOptions, o.Dir, o.FileBytes, o.FileMS)
	}
	return nil
}
