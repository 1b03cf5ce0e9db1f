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

const diskRateBlock = 1 << 20

// DiskRates measures the sequential write and read rates of the disk under dir, in MB/s. It uses direct I/O in
// blocks of 1 MiB on a temporary file of size bytes. The timed write overwrites space that was written before, as
// the WAL does, and includes a final sync. The error is errors.ErrUnsupported if the file system has no direct I/O.
func DiskRates(ctx context.Context, dir string, size int64) (write, read float64, err error) {
	path := filepath.Join(dir, ".disk-rate")
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR|unix.O_DIRECT, 0o600)
	if errors.Is(err, unix.EINVAL) {
		_ = os.Remove(path) // Linux creates the file before it rejects the flag.
		err = errors.ErrUnsupported
	}
	if err != nil {
		return 0, 0, fmt.Errorf("measure the disk's raw rate: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(path)) }()
	block := vfs.Aligned(2 * diskRateBlock)[:diskRateBlock] // 2 MiB gets a huge page, as the WAL's buffers do.
	_, _ = rand.Read(block)                                 // It never fails. Some disks skip blocks of zeros.
	var rates [3]float64
	for i, transfer := range []func([]byte, int64) (int, error){f.WriteAt, f.WriteAt, f.ReadAt} {
		start, done := time.Now(), int64(0)
		for ; done < size && err == nil; done += diskRateBlock {
			_, err = transfer(block, done)
			err = errors.Join(err, ctx.Err())
		}
		if err = errors.Join(err, datasync(f)); err != nil {
			return 0, 0, fmt.Errorf("measure the disk's raw rate: %w", err)
		}
		rates[i] = float64(done) / 1e6 / time.Since(start).Seconds()
	}
	return rates[1], rates[2], nil
}
