package vfs

import (
	"cmp"
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"

	"dyno/internal/fallback"
)

// This file holds what differs between file systems in how they count and reserve space.

var (
	errNoBlocks         = errors.New("the file system reports no blocks")
	errCopiesOnWrite    = errors.New("the file system copies on write")
	errHolesFreeNothing = errors.New("a hole frees no space on Btrfs")
)

func (osFS) Free(dir string) (int64, error) {
	st, err := statfs(dir)
	if err != nil {
		return 0, err
	}
	_, free := capacity(&st)
	return free, nil
}

// Size implements Sizer.
func (osFS) Size(dir string) (int64, error) {
	st, err := statfs(dir)
	if err != nil {
		return 0, err
	}
	size, _ := capacity(&st)
	return size, nil
}

// Inodes returns how many more files fit into the file system that holds dir, and how many files fit in all. Both are 0
// if the file system has no such limit.
func (osFS) Inodes(dir string) (free, total int64, err error) {
	st, err := statfs(dir)
	return int64(min(st.Ffree, st.Files, unlimitedBytes)), int64(min(st.Files, unlimitedBytes)), err
}

// Blocks returns the unit in which the file system gives space to files, and the space of the directory itself.
func (osFS) Blocks(dir string) (blockBytes, dirBytes int64, err error) {
	var own unix.Stat_t
	if err := unix.Stat(dir, &own); err != nil {
		return 0, 0, &fs.PathError{Op: "stat", Path: dir, Err: err}
	}
	st, err := statfs(dir)
	return min(int64(st.Frsize), DirectAlign), own.Blocks * 512, err // ZFS reports its largest record
}

// inodeCounter is implemented by an FS that limits the number of its files.
type inodeCounter interface {
	Inodes(dir string) (free, total int64, err error)
}

func (s *scheduledFS) Inodes(dir string) (free, total int64, err error) {
	if c, ok := s.FS.(inodeCounter); ok {
		return c.Inodes(dir)
	}
	return 0, 0, nil
}

func (s *scheduledFS) Blocks(dir string) (blockBytes, dirBytes int64, err error) {
	if disk, ok := s.FS.(osFS); ok {
		return disk.Blocks(dir)
	}
	return 0, 0, nil
}

// unlimitedBytes is the capacity of a file system that reports no size, or an even larger size.
const unlimitedBytes = 1 << 53

// capacity returns the total and the available bytes. Blocks are counted in units of Frsize. Bsize is only the
// preferred size of a transfer, which is 1 MiB on virtiofs. Some FUSE file systems report no blocks at all.
func capacity(st *unix.Statfs_t) (size, free int64) {
	if st.Blocks == 0 {
		fallback.DiskSize.Note(errNoBlocks)
		return unlimitedBytes, unlimitedBytes
	}
	unit := uint64(cmp.Or(st.Frsize, st.Bsize, 1))
	return int64(min(st.Blocks, unlimitedBytes/unit) * unit), int64(min(st.Bavail, unlimitedBytes/unit) * unit)
}

func statfs(dir string) (st unix.Statfs_t, err error) {
	for {
		err := unix.Statfs(dir, &st)
		if err == nil {
			return st, nil
		}
		if err != unix.EINTR {
			return unix.Statfs_t{}, &fs.PathError{Op: "statfs", Path: dir, Err: err}
		}
	}
}

// Copier is implemented by an FS on which overwriting a file may need new space.
type Copier interface {
	// CopiesOnWrite reports whether that is the case for a file, or for the new files of a directory.
	CopiesOnWrite(name string) bool
	// WriteInPlace turns copy-on-write off for the new files of a directory, if the file system allows that.
	WriteInPlace(dir string)
}

// CopiesOnWrite reports whether a directory or a file uses copy-on-write, so that preallocating space does not
// guarantee that writes succeed.
func CopiesOnWrite(fsys FS, dir string) bool {
	c, ok := fsys.(Copier)
	return ok && c.CopiesOnWrite(dir)
}

// WriteInPlace calls Copier.WriteInPlace if the FS is a Copier.
func WriteInPlace(fsys FS, dir string) {
	if c, ok := fsys.(Copier); ok {
		c.WriteInPlace(dir)
	}
}

const (
	zfsMagic = 0x2fc12fc1
	// noCopyFlag is FS_NOCOW_FL, which chattr calls C. Btrfs keeps no checksums for a file with this flag, and still
	// copies a block that a snapshot shares.
	noCopyFlag = 0x00800000
)

func (osFS) CopiesOnWrite(name string) bool {
	st, _ := statfs(name) // the next use of the name reports the error
	if st.Type == unix.BTRFS_SUPER_MAGIC {
		flags, err := addFlags(name, 0)
		return err == nil && flags&noCopyFlag == 0
	}
	return st.Type == zfsMagic || st.Type == unix.BCACHEFS_SUPER_MAGIC
}

func (disk osFS) WriteInPlace(dir string) {
	if st, _ := statfs(dir); st.Type == unix.BTRFS_SUPER_MAGIC {
		_, _ = addFlags(dir, noCopyFlag) // CopiesOnWrite reports the outcome
	}
	if disk.CopiesOnWrite(dir) {
		fallback.InPlaceWrites.Note(errCopiesOnWrite)
	}
}

// addFlags sets more flags on an inode, and returns its previous flags.
func addFlags(name string, more uint32) (uint32, error) {
	fd, err := unix.Open(name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer func() { _ = unix.Close(fd) }()
	flags, err := unix.IoctlGetUint32(fd, unix.FS_IOC_GETFLAGS)
	if err == nil && flags|more != flags {
		err = unix.IoctlSetPointerInt(fd, unix.FS_IOC_SETFLAGS, int(flags|more))
	}
	return flags, err
}

// holesFreeSpace reports whether a hole gives its space back. Btrfs frees an extent of up to 256 MiB only when no part
// of it is in use, although it leaves the holes out of the file's block count.
func (o *osFile) holesFreeSpace() bool {
	var st unix.Statfs_t
	return unix.Fstatfs(o.fd, &st) != nil || st.Type != unix.BTRFS_SUPER_MAGIC
}

func (s *slow) CopiesOnWrite(name string) bool { return CopiesOnWrite(s.FS, name) }
func (s *slow) WriteInPlace(dir string)        { WriteInPlace(s.FS, dir) }
