package hosting

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"dyno/engine/replica"
	"dyno/engine/store"
	"dyno/wal"
	"dyno/wal/vfs"
)

// IsDamage reports whether err means that partition files or the WAL are corrupt. This includes EIO, which a disk
// returns for a bad sector.
func IsDamage(err error) bool {
	return errors.Is(err, store.ErrCorrupt) || errors.Is(err, wal.ErrCorrupt) || errors.Is(err, syscall.EIO)
}

// NeedsRebuild reports whether a write to partition files has failed because a file is missing or too short. Unlike a
// failed sync, this leaves no doubt about which data is durable.
func NeedsRebuild(err error) bool {
	return errors.Is(err, store.ErrCorrupt) || errors.Is(err, fs.ErrNotExist)
}

// IsDiskFull reports whether err means that the disk is full or the quota is used up.
func IsDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// InstallError wraps an error from installing a snapshot, to tell the Raft group whether to retry. The group retries if
// the disk is full or too many files are open. It does not retry if the partition files are closed or a sync has
// failed.
func InstallError(err error) error {
	switch {
	case errors.Is(err, store.ErrClosed):
		return fmt.Errorf("%w: %w", replica.ErrStopped, err)
	case (IsDiskFull(err) || vfs.NoDescriptor(err)) && !errors.Is(err, store.ErrFailed):
		return fmt.Errorf("%w: %w", replica.ErrDiskFull, err)
	}
	return err
}
