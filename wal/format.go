package wal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"syscall"

	"dyno/wal/vfs"
)

const (
	formatName    = "FORMAT"
	lockName      = "LOCK"
	tmpSuffix     = ".tmp"
	formatVersion = 1 // version of a new directory
	formatShared  = 2 // version of a directory that may have shared segments
	formatSorted  = 3 // version of a directory that may have sorted segments
	formatBytes   = 40
)

var formatMagic = [8]byte{'d', 'y', 'n', 'o', '-', 'w', 'a', 'l'}

// logID is a random identifier of one log directory. It seeds every header checksum, so that recovery rejects segments
// of other logs and payloads that are crafted to look like records.
type logID [16]byte

// encodeFormat returns the content of the FORMAT file: magic, version u32, 4 zero bytes, log id, 4 zero bytes, and the
// crc32c of the preceding bytes.
func encodeFormat(id logID, version uint32) []byte {
	b := make([]byte, formatBytes)
	copy(b, formatMagic[:])
	binary.LittleEndian.PutUint32(b[8:], version)
	copy(b[16:], id[:])
	binary.LittleEndian.PutUint32(b[36:], sum(b[:36]))
	return b
}

func decodeFormat(name string, b []byte) (id logID, version uint32, err error) {
	if len(b) < 12 || [8]byte(b[:8]) != formatMagic {
		return id, 0, fmt.Errorf("%s is not the format file of a dyno log: %w", name, ErrFormat)
	}
	if version = binary.LittleEndian.Uint32(b[8:]); version < formatVersion || version > formatSorted {
		return id, 0, fmt.Errorf("%s has version %d, but this program supports only versions %d to %d: %w",
			name, version, formatVersion, formatSorted, ErrFormat)
	}
	if len(b) != formatBytes || binary.LittleEndian.Uint32(b[36:]) != sum(b[:36]) {
		return id, 0, &DamageError{File: name, Reason: "checksum of the format file does not match"}
	}
	copy(id[:], b[16:32])
	return id, version, nil
}

func readFormat(fsys vfs.FS, dir string) (id logID, version uint32, err error) {
	name := path.Join(dir, formatName)
	f, err := fsys.Open(name)
	if err != nil {
		return id, 0, err
	}
	defer f.Close()
	b := make([]byte, formatBytes+1)
	n, err := f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return id, 0, err
	}
	return decodeFormat(name, b[:n])
}

// writeFormat creates or replaces the FORMAT file, atomically and durably.
func writeFormat(fsys vfs.FS, dir string, id logID, version uint32) error {
	name := path.Join(dir, formatName)
	tmp := name + tmpSuffix
	if err := fsys.RemoveAll(tmp); err != nil {
		return err
	}
	f, err := fsys.Create(tmp)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(encodeFormat(id, version), 0); err == nil {
		err = f.Datasync()
	}
	err = cmp.Or(err, f.Close())
	if err == nil {
		err = fsys.Rename(tmp, name)
	}
	if err == nil {
		err = fsys.SyncDir(dir)
	}
	return err
}

// syncParents makes the names of dir and all its ancestors durable. Open calls it if the FORMAT file does not exist
// yet, because an earlier process may have created a directory and died before syncing it. syncParents ignores
// unreadable directories, and read-only file systems such as squashfs or proc, where fsync returns EROFS or EINVAL. The
// log cannot have created those directories. If the log's own file system cannot sync directories, the later write of
// the FORMAT file fails.
func syncParents(fsys vfs.FS, dir string) error {
	for d := path.Clean(dir); d != path.Dir(d); d = path.Dir(d) {
		err := fsys.SyncDir(path.Dir(d))
		readOnly := errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EROFS)
		if err != nil && !errors.Is(err, fs.ErrPermission) && !readOnly {
			return err
		}
	}
	return nil
}

func segmentName(seq uint64) string { return fmt.Sprintf("%016x.wal", seq) }
func spareName(n uint64) string     { return fmt.Sprintf("spare-%08x", n) }

func parseSegmentName(name string) (uint64, bool) {
	return parseHex(strings.CutSuffix(name, ".wal"))
}

func parseSpareName(name string) (uint64, bool) {
	return parseHex(strings.CutPrefix(name, "spare-"))
}

func parseHex(s string, ok bool) (uint64, bool) {
	if !ok {
		return 0, false
	}
	n, err := strconv.ParseUint(s, 16, 64)
	return n, err == nil && n > 0
}

// raiseFormat durably raises the version of the directory, unless it is high enough. The caller holds l.reclaim.
func (l *Log) raiseFormat(version uint32) error {
	if l.version >= version {
		return nil
	}
	if l.opts.ReadOnly {
		return ErrReadOnly
	}
	err := writeFormat(l.opts.FS, l.opts.Dir, l.id, version)
	if err == nil {
		l.version = version
	}
	return err
}
