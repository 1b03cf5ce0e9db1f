// Package vfs abstracts the file system operations that wal and engine/store need, so that the same code runs on a real
// disk, on an in-memory disk that simulates power cuts, and on disks that are deliberately faulty or slow.
//
// It does not cache, retry or interpret errors. Paths are slash-separated, and there is no base directory: the caller
// passes the full path.
//
// All implementations have the same durability contract. Written bytes are durable after File.Datasync returns nil. A
// created, renamed or removed name is durable after SyncDir of its directory returns nil. Nothing else is durable.
package vfs

import "io"

// FS is one file system. Implementations are safe for concurrent use.
type FS interface {
	// Create creates an empty file for reading and writing. It fails with fs.ErrExist if the name is taken.
	Create(name string) (File, error)
	// Open opens an existing file for reading and writing. It fails with fs.ErrNotExist if the file is missing.
	Open(name string) (File, error)
	// Remove deletes a file. RemoveAll deletes a tree, and succeeds if the tree does not exist.
	Remove(name string) error
	RemoveAll(name string) error
	// Rename atomically renames a file, replacing any file with the new name.
	Rename(oldname, newname string) error
	// MkdirAll creates a directory and its parents.
	MkdirAll(dir string) error
	// List returns the sorted base names in dir.
	List(dir string) ([]string, error)
	// Stat returns a file's size in bytes. It fails with fs.ErrNotExist if the file is missing.
	Stat(name string) (size int64, err error)
	// SyncDir makes the creation, renaming and removal of files in dir durable.
	SyncDir(dir string) error
	// Lock takes an exclusive advisory lock on the named file, creating the file if necessary. It fails with ErrLocked
	// if the lock is already held. Closing the returned io.Closer releases the lock.
	Lock(name string) (io.Closer, error)
	// Free returns the free space, in bytes, of the file system that holds dir.
	Free(dir string) (int64, error)
}

// Protector is implemented by an FS that has permissions.
type Protector interface {
	// Protect takes all permissions for a file or directory from users other than its owner and its group.
	Protect(name string) error
}

// Sizer is implemented by an FS that can report its total capacity.
type Sizer interface {
	// Size returns the capacity in bytes of the file system that holds dir.
	Size(dir string) (int64, error)
}

// File is an open file. Offsets are explicit; there is no cursor. Calls may be concurrent, but the caller must
// coordinate access to overlapping ranges.
type File interface {
	io.ReaderAt
	io.WriterAt
	// Writev writes bufs consecutively at off with pwritev(2), using several calls if the platform's iovec limit
	// requires it. It does not retain or modify bufs. On an error, n is the number of bytes written.
	Writev(bufs [][]byte, off int64) (n int64, err error)
	// WriteDirect writes p at off with direct I/O, or through the page cache if the file system does not support that.
	// Like any write, it is durable after Datasync. The address (see Aligned), the length and off must be multiples of
	// DirectAlign. If the file has a method SectorBytes() int64, multiples of its result suffice.
	WriteDirect(p []byte, off int64) (n int, err error)
	// WriteAside is like WriteDirect, for background work in multiples of DirectAlign. It blocks the calling goroutine,
	// but if the system supports asynchronous I/O, it does not block an OS thread. After an error, the kernel may still
	// be reading from p.
	WriteAside(p []byte, off int64) (n int, err error)
	// BeginDirect starts a WriteDirect. If the system supports asynchronous I/O, it returns before p is written. The
	// caller must call EndDirect afterwards, even after an error. Until then, the caller must not modify p, read or
	// sync the range being written, or close the file. Only one goroutine at a time may use BeginDirect and EndDirect.
	BeginDirect(p []byte, off int64) error
	// EndDirect waits for all writes started by BeginDirect and returns the first error. After an error, the kernel may
	// still be reading from the buffer of a write. If no write was started, EndDirect does nothing.
	EndDirect() error
	// ReadDirect is like ReadAt, but uses direct I/O, with the same alignment rules and fallback as WriteDirect. Use it
	// for data that is read only once, so that the data does not evict frequently read data from the page cache.
	// ReadDirect sees all earlier writes.
	ReadDirect(p []byte, off int64) (n int, err error)
	// Datasync makes all previously written bytes durable. It uses fdatasync(2), never fsync. It does not retry,
	// because after an error it is unknown which writes reached the disk. The caller must then switch to a new file to
	// get a known state.
	Datasync() error
	// Truncate sets the file's size. Added bytes read as zeros.
	Truncate(size int64) error
	// Allocate reserves space for the range [off, off+n) without writing it. It uses fallocate(2).
	Allocate(off, n int64) error
	// Size returns the current size in bytes.
	Size() (int64, error)
	io.Closer
}
