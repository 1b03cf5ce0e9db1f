package cell

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"dyno/wal/vfs"
)

// These modes select how the file's disk space is prepared before the write-and-sync benchmark (RawSpec) starts.
const (
	Grow      = "grow"      // no preparation: the file grows with each write
	Fallocate = "fallocate" // the space is allocated but not written
	Zero      = "zero"      // the space is filled with zeros and synced
	Recycled  = "recycled"  // an old file that contains data is renamed and overwritten
	Direct    = "direct"    // like Recycled, opened with O_DIRECT|O_DSYNC
	// DirectSync is like Zero, but opened with O_DIRECT and synced with fdatasync.
	DirectSync = "direct-sync"
)

// RawSpec describes a baseline benchmark in which a single thread alternates pwrite and fdatasync. The benchmark
// measures the disk performance that a log could reach if it had no overhead.
type RawSpec struct {
	Dir        string `json:"dir"`
	Mode       string `json:"mode"`
	WriteBytes int    `json:"write_bytes"` // size of each write; a multiple of 4 KiB
	TotalBytes int64  `json:"total_bytes"`
	Seed       uint64 `json:"seed"`
}

// Raw runs the write-and-sync benchmark that a RawSpec describes. It is a Work function.
func Raw(ctx context.Context, raw json.RawMessage, s *Session) (any, error) {
	var spec RawSpec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return nil, fmt.Errorf("write-and-sync loop: %w", err)
	}
	if spec.WriteBytes < patternPage || spec.WriteBytes%patternPage != 0 || spec.TotalBytes < int64(spec.WriteBytes) {
		return nil, fmt.Errorf("write size %d must be a multiple of 4 KiB and at most the total size %d",
			spec.WriteBytes, spec.TotalBytes)
	}
	f, err := spec.prepare()
	if err != nil {
		return nil, fmt.Errorf("could not prepare disk space in mode %s: %w", spec.Mode, err)
	}
	defer f.Close()
	if err := s.Await(ctx); err != nil {
		return nil, err
	}
	res, err := spec.loop(ctx, f)
	if err != nil {
		return nil, fmt.Errorf("write-and-sync loop: %w", err)
	}
	if err := spec.verify(ctx, res); err != nil {
		return nil, fmt.Errorf("write-and-sync loop: %w: %w", ErrVerify, err)
	}
	return res, nil
}

func (spec *RawSpec) path() string { return filepath.Join(spec.Dir, "raw.log") }

// prepare creates the file, prepares its disk space as spec.Mode requires, and syncs the file.
func (spec *RawSpec) prepare() (*os.File, error) {
	if err := os.MkdirAll(spec.Dir, 0o755); err != nil {
		return nil, err
	}
	made := filepath.Join(spec.Dir, "old.log")
	f, err := os.OpenFile(made, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	switch spec.Mode {
	case Grow:
	case Fallocate:
		err = unix.Fallocate(int(f.Fd()), 0, 0, spec.TotalBytes)
	case Zero, DirectSync:
		err = fill(f, make([]byte, 1<<20), spec.TotalBytes)
	case Recycled, Direct:
		err = fill(f, newPattern(^spec.Seed, 1<<20).body, spec.TotalBytes)
	default:
		err = fmt.Errorf("unknown mode %q", spec.Mode)
	}
	if err == nil {
		err = f.Sync()
	}
	closeErr := f.Close()
	if err == nil {
		err = closeErr
	}
	if err == nil {
		err = os.Rename(made, spec.path())
	}
	if err == nil {
		err = vfs.OS().SyncDir(spec.Dir)
	}
	if err != nil {
		return nil, err
	}
	flags := os.O_RDWR
	switch spec.Mode {
	case Direct:
		flags |= unix.O_DIRECT | unix.O_DSYNC
	case DirectSync:
		flags |= unix.O_DIRECT
	}
	return os.OpenFile(spec.path(), flags, 0)
}

func fill(f *os.File, block []byte, total int64) error {
	for at := int64(0); at < total; at += int64(len(block)) {
		n := min(total-at, int64(len(block)))
		if _, err := f.WriteAt(block[:n], at); err != nil {
			return err
		}
	}
	return nil
}

func (spec *RawSpec) loop(ctx context.Context, f *os.File) (*Result, error) {
	// O_DIRECT requires an aligned buffer, and disks are faster with contiguous memory. Use huge pages, as dyno's log
	// does.
	buf := vfs.Aligned(max(spec.WriteBytes, 2<<20))[:spec.WriteBytes]
	p := newPattern(spec.Seed, spec.WriteBytes)
	copy(buf, p.body)
	ops := spec.TotalBytes / int64(spec.WriteBytes)
	times := make([]time.Duration, 0, ops)
	fd := int(f.Fd())
	res := &Result{Ops: ops, Bytes: ops * int64(spec.WriteBytes), Syncs: ops, Phase: spec.Mode}
	m := startMeter()
	for i := range ops {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		p.stamp(buf, uint64(i))
		begin := time.Now()
		if err := pwrite(fd, buf, i*int64(spec.WriteBytes)); err != nil {
			return nil, fmt.Errorf("write %d: %w", i, err)
		}
		if spec.Mode != Direct {
			if err := unix.Fdatasync(fd); err != nil {
				return nil, fmt.Errorf("sync %d: %w", i, err)
			}
		}
		times = append(times, time.Since(begin))
	}
	m.stop(res)
	res.setLatencies(times)
	return res, nil
}

func pwrite(fd int, b []byte, off int64) error {
	for len(b) > 0 {
		n, err := unix.Pwrite(fd, b, off)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return err
		}
		if n == 0 {
			return io.ErrShortWrite
		}
		b, off = b[n:], off+int64(n)
	}
	return nil
}

// verify reads the file back from the device and compares every byte.
func (spec *RawSpec) verify(ctx context.Context, res *Result) error {
	if err := dropCache(spec.path()); err != nil {
		return err
	}
	f, err := os.Open(spec.path())
	if err != nil {
		return err
	}
	defer f.Close()
	p := newPattern(spec.Seed, spec.WriteBytes)
	buf := make([]byte, spec.WriteBytes)
	for i := range res.Ops {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if _, err := io.ReadFull(f, buf); err != nil {
			return fmt.Errorf("could not read back block %d: %w", i, err)
		}
		if n, err := p.number(buf); err != nil || n != uint64(i) {
			return errors.Join(fmt.Errorf("block %d contains the data of block %d", i, n), err)
		}
		res.Verified++
	}
	return nil
}
