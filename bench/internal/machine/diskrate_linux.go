package machine

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"dyno/wal/vfs"

	"golang.org/x/sys/unix"
)

const (
	diskRateBlock = 1 << 20
	syncedBytes   = 4 << 20 // bytes per sync; the WAL syncs less often only if it has a backlog
)

// Rates are the sequential rates of a disk, in MB/s.
type Rates struct {
	// Write is the write rate with a sync after every 4 MiB.
	Write float64
	// Unsynced is the write rate with one sync at the end. A disk with a write cache empties the cache while further
	// writes arrive, so this rate can be twice the rate of a writer that waits for its syncs.
	Unsynced float64
	Read     float64
}

// DiskRates measures the disk that holds dir. It uses direct I/O in blocks of 1 MiB on a temporary file of the given
// size. The timed writes overwrite space that was written before, as the WAL does when it reuses segments. The
// error is errors.ErrUnsupported if the file system has no direct I/O.
func DiskRates(ctx context.Context, dir string, size int64) (_ Rates, err error) {
	f, err := createDirect(filepath.Join(dir, ".disk-rate"))
	if err != nil {
		return Rates{}, fmt.Errorf("disk throughput measurement failed: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	block := randomBlock()[:diskRateBlock]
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

// GrowthRate measures the synced write rate into newly allocated space, in MB/s. Brokers whose data grows write to such
// space, which can be much slower than overwriting. Each writer fills its own file of the given size, with one write
// and one sync for every 4 MiB. The error is errors.ErrUnsupported if the file system has no direct I/O.
func GrowthRate(ctx context.Context, dir string, writers int, size int64) (_ float64, err error) {
	var files []*os.File
	var data [][]byte // brokers share no buffer either
	defer func() {
		for _, f := range files {
			err = errors.Join(err, f.Close(), os.Remove(f.Name()))
		}
		if err != nil {
			err = fmt.Errorf("disk throughput measurement failed: %w", err)
		}
	}()
	blocks := max(1, size/syncedBytes)
	for i := range writers {
		f, err := createDirect(filepath.Join(dir, ".disk-growth-"+strconv.Itoa(i)))
		if err != nil {
			return 0, err
		}
		files, data = append(files, f), append(data, randomBlock())
		if err := unix.Fallocate(int(f.Fd()), 0, 0, blocks*syncedBytes); err != nil && err != unix.EOPNOTSUPP {
			return 0, err
		}
	}
	errs, start := make([]error, writers), time.Now()
	var wg sync.WaitGroup
	for i, f := range files {
		wg.Go(func() {
			for n := int64(0); n < blocks && errs[i] == nil; n++ {
				_, err := f.WriteAt(data[i], n*syncedBytes)
				errs[i] = errors.Join(err, datasync(f), ctx.Err())
			}
		})
	}
	wg.Wait()
	return float64(int64(writers)*blocks*syncedBytes) / 1e6 / time.Since(start).Seconds(), errors.Join(errs...)
}

func createDirect(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR|unix.O_DIRECT, 0o600)
	if errors.Is(err, unix.EINVAL) {
		_ = os.Remove(path) // Linux creates the file even if it rejects O_DIRECT.
		return nil, errors.ErrUnsupported
	}
	return f, err
}

// randomBlock returns syncedBytes of random data, because some disks skip blocks of zeros. The block is large enough to
// get huge pages, as the WAL's buffers do.
func randomBlock() []byte {
	block := vfs.Aligned(syncedBytes)
	_, _ = rand.Read(block) // never fails
	return block
}
