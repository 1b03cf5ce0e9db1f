package machine

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"dyno/wal/vfs"

	"golang.org/x/sys/unix"
)

const (
	diskRateBlock = 1 << 20
	syncedBytes   = 4 << 20 // bytes per sync; equals the largest WAL frame
)

// Rates are the sequential rates of a disk, in MB/s.
type Rates struct {
	// Write is the write rate with a sync after every 4 MiB. A broker syncs at least that often.
	Write float64
	// Unsynced is the write rate with one sync at the end. A disk with a write cache empties the cache while further
	// writes arrive, so this rate can be twice the rate of a writer that waits for its syncs.
	Unsynced float64
	Read     float64
}

// DiskRates measures the disk that holds dir. It uses direct I/O in blocks of 1 MiB on a temporary file of the given
// size. The timed writes overwrite space that was written before, as the WAL does. The error is errors.ErrUnsupported
// if the file system has no direct I/O.
func DiskRates(ctx context.Context, dir string, size int64) (_ Rates, err error) {
	path := filepath.Join(dir, ".disk-rate")
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR|unix.O_DIRECT, 0o600)
	if errors.Is(err, unix.EINVAL) {
		_ = os.Remove(path) // Linux creates the file even if it rejects O_DIRECT.
		err = errors.ErrUnsupported
	}
	if err != nil {
		return Rates{}, fmt.Errorf("disk throughput measurement failed: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(path)) }()
	block := vfs.Aligned(2 * diskRateBlock)[:diskRateBlock] // 2 MiB gets a huge page, as the WAL's buffers do.
	// Use random data, because some disks skip blocks of zeros. rand.Read never fails.
	_, _ = rand.Read(block)
	writeSynced := func(p []byte, off int64) (int, error) {
		n, err := f.WriteAt(p, off)
		if err == nil && (off+int64(n))%syncedBytes == 0 {
			err = datasync(f)
		}
		return n, err
	}
	var rates [4]float64
	for i, transfer := range []func([]byte, int64) (int, error){f.WriteAt, f.WriteAt, writeSynced, f.ReadAt} {
		start, done := time.Now(), int64(0)
		for ; done < size && err == nil; done += diskRateBlock {
			_, err = transfer(block, done)
			err = errors.Join(err, ctx.Err())
		}
		if err = errors.Join(err, datasync(f)); err != nil {
			return Rates{}, fmt.Errorf("disk throughput measurement failed: %w", err)
		}
		rates[i] = float64(done) / 1e6 / time.Since(start).Seconds()
	}
	return Rates{Unsynced: rates[1], Write: rates[2], Read: rates[3]}, nil
}
