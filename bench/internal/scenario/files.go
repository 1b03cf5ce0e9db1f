package scenario

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"dyno/bench/internal/machine"

	"golang.org/x/sys/unix"
)

// eachFile calls the visit callback for each regular file below dir. Brokers may delete files meanwhile; those files
// are skipped.
func eachFile(dir string, visit func(path string) error) error {
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = visit(path)
		}
		if errors.Is(err, fs.ErrNotExist) && path != dir {
			return nil
		}
		return err
	})
}

// allocatedBytes returns the disk space of the files below dir. Holes do not count, and a file with several hard
// links counts once.
func allocatedBytes(dir string) (total int64, err error) {
	seen := map[[2]uint64]bool{}
	err = eachFile(dir, func(path string) error {
		var st unix.Stat_t
		if err := unix.Lstat(path, &st); err != nil {
			return err
		}
		if file := [2]uint64{uint64(st.Dev), st.Ino}; !seen[file] {
			seen[file] = true
			total += st.Blocks * 512 // stat(2) counts blocks of 512 bytes.
		}
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("measure disk use: %w", err)
	}
	return total, nil
}

// evictFromPageCache makes the next read of each file below dir come from the disk. It needs no privileges.
func evictFromPageCache(dir string) error {
	err := machine.SyncFS(dir) // Sync first, because the kernel does not evict dirty pages.
	if err == nil {
		err = eachFile(dir, func(path string) error {
			f, err := os.Open(path)
			if err != nil {
				return err
			}
			return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
		})
	}
	if err != nil {
		return fmt.Errorf("evict files from the page cache: %w", err)
	}
	return nil
}
