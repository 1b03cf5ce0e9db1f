package cell

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"

	"dyno/wal/vfs"

	"golang.org/x/sys/unix"
)

// Files is a log implementation that stores each partition in its own file instead of in a shared log. Each file has
// its own group commit. Records that arrive during a sync are written with the next sync. The files are filled with
// data before the measurement, which is the best case for a file-per-partition design.
//
// A file is a sequence of records, each consisting of its length as a little-endian uint32 and its bytes. Close
// truncates the file after the last record.
var Files = System{Open: openFiles, ReadBack: readFiles}

type fileLog []*filePart // indexed by partition

// filePart is the file of one partition, and the group commit that writes it.
type filePart struct {
	*groupCommitter
	f     *os.File
	buf   []byte // buf and pos are owned by the groupCommitter's goroutine
	pos   int64
	syncs atomic.Int64
}

// write appends a batch of records to the partition's file and syncs the file.
func (p *filePart) write(_ int, records [][]byte) error {
	p.buf = p.buf[:0]
	for _, r := range records {
		p.buf = binary.LittleEndian.AppendUint32(p.buf, uint32(len(r)))
		p.buf = append(p.buf, r...)
	}
	fd := int(p.f.Fd())
	if err := pwrite(fd, p.buf, p.pos); err != nil {
		return err
	}
	p.pos += int64(len(p.buf))
	p.syncs.Add(1)
	return unix.Fdatasync(fd)
}

// filesSlack is the extra space in each partition's file for the length fields of its records.
const filesSlack = 64 << 10

func openFiles(ctx context.Context, dir string, streams int, bytes int64) (Log, error) {
	var l fileLog
	size := bytes/int64(streams) + filesSlack
	old := newPattern(^uint64(0), 1<<20).body
	for i := range streams {
		if ctx.Err() != nil {
			return nil, errors.Join(ctx.Err(), l.Close())
		}
		f, err := os.OpenFile(partPath(dir, i), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
		if err == nil {
			p := &filePart{f: f}
			p.groupCommitter = newGroupCommitter(p.write)
			l = append(l, p)
			err = fill(f, old, size)
		}
		if err == nil {
			err = f.Sync()
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("prepare partition %d: %w", i, err), l.Close())
		}
	}
	return l, vfs.OS().SyncDir(dir)
}

func partPath(dir string, i int) string { return filepath.Join(dir, fmt.Sprintf("%04d.log", i)) }

func (l fileLog) Append(stream int, records [][]byte) error { return l[stream].append(stream, records) }
func (l fileLog) Phase() string                             { return Recycled }

func (l fileLog) Syncs() (n int64) {
	for _, p := range l {
		n += p.syncs.Load()
	}
	return n
}

// Close truncates each file to the bytes written and closes it.
func (l fileLog) Close() error {
	var errs []error
	for _, p := range l {
		p.close()
		errs = append(errs, p.f.Truncate(p.pos), p.f.Sync(), p.f.Close())
	}
	return errors.Join(errs...)
}

func readFiles(dir string, streams int, yield func(int, []byte) error) error {
	for i := range streams {
		if err := readPart(partPath(dir, i), func(r []byte) error { return yield(i, r) }); err != nil {
			return fmt.Errorf("partition %d: %w", i, err)
		}
	}
	return nil
}

func readPart(path string, yield func([]byte) error) error {
	if err := dropCache(path); err != nil {
		return err
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for len(raw) > 0 {
		if len(raw) < 4 || len(raw)-4 < int(binary.LittleEndian.Uint32(raw)) {
			return fmt.Errorf("%d trailing bytes after the last complete record", len(raw))
		}
		n := int(binary.LittleEndian.Uint32(raw))
		if err := yield(raw[4 : 4+n]); err != nil {
			return err
		}
		raw = raw[4+n:]
	}
	return nil
}
