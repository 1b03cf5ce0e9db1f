package floor

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	pageBytes = 4096
	// A chunk of the ring begins with its source (i32) and its length (u32). The source of a batch is its partition. A
	// negative source -n marks a piece of the stream of chunks that node n has sent.
	chunkHeaderBytes = 8
	ringName         = "ring"
)

// ring is the log of one node. Positions count all bytes since the start, so they never repeat.
type ring struct {
	fd      int
	memory  []byte // the same bytes as the file
	end     int64
	written int64 // the position up to which the file has the bytes
	err     error // the first failed write or sync
}

// createRing writes the whole file, so that no later sync has to change the file system's metadata.
func createRing(dir string, size int) (*ring, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	const flags = unix.O_CREAT | unix.O_EXCL | unix.O_RDWR | unix.O_CLOEXEC
	fd, err := unix.Open(filepath.Join(dir, ringName), flags, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create the log in %s: %w", dir, err)
	}
	_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_DIRECT) // Without direct I/O, the page cache serves too.
	memory, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("map %d bytes for the log: %w", size, err), unix.Close(fd))
	}
	_ = unix.Madvise(memory, unix.MADV_HUGEPAGE) // A direct write from huge pages needs fewer requests.
	clear(memory)
	r := &ring{fd: fd, memory: memory, end: int64(size)}
	if err := r.sync(); err != nil {
		return nil, errors.Join(err, r.close())
	}
	return r, nil
}

func (r *ring) close() error { return errors.Join(unix.Munmap(r.memory), unix.Close(r.fd)) }

func (r *ring) size() int64 { return int64(len(r.memory)) }

// start returns the oldest position that is not overwritten.
func (r *ring) start() int64 { return r.end - r.size() }

// at returns n bytes of one chunk.
func (r *ring) at(position int64, n int) []byte { return r.memory[position%r.size():][:n] }

// space returns room for the body of a chunk. A chunk never wraps around.
func (r *ring) space(n int) []byte {
	if left := r.size() - r.end%r.size(); left < int64(chunkHeaderBytes+n) {
		r.write()
		r.end += left
		r.written = r.end
	}
	return r.at(r.end+chunkHeaderBytes, n)
}

// add appends the first n bytes of the last space as a chunk, and returns the chunk with its header.
func (r *ring) add(source int32, n int) []byte {
	chunk := r.at(r.end, chunkHeaderBytes+n)
	binary.BigEndian.PutUint32(chunk, uint32(source))
	binary.BigEndian.PutUint32(chunk[4:], uint32(n))
	r.end += int64(len(chunk))
	if r.end%r.size() == 0 {
		r.write()
	}
	return chunk
}

// write writes the pages that have new bytes.
func (r *ring) write() {
	from, to := r.written/pageBytes*pageBytes, (r.end+pageBytes-1)/pageBytes*pageBytes
	for r.err == nil && r.written < r.end && from < to {
		pages := r.at(from, int(to-from))
		n, _, errno := unix.RawSyscall6(unix.SYS_PWRITE64, uintptr(r.fd), uintptr(unsafe.Pointer(&pages[0])),
			uintptr(len(pages)), uintptr(from%r.size()), 0, 0)
		if errno == 0 {
			from += int64(n)
		} else if errno != unix.EINTR {
			r.err = fmt.Errorf("write the log: %w", errno)
		}
	}
	r.written = r.end
}

// sync makes all chunks durable.
func (r *ring) sync() error {
	r.write()
	for r.err == nil {
		_, _, errno := unix.RawSyscall(unix.SYS_FDATASYNC, uintptr(r.fd), 0, 0)
		if errno == 0 {
			break
		}
		if errno != unix.EINTR {
			r.err = fmt.Errorf("sync the log: %w", errno)
		}
	}
	return r.err
}
