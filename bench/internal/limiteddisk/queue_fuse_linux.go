package limiteddisk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	fuseSource = "dyno-disk" // the source of the FUSE mount in the mount table
	fuseFile   = "disk"      // the only file in the FUSE mount
	queueDepth = 128         // operations that can be in progress at once
)

// queuedImage is a FUSE file that delays the reads and writes of an image.
type queuedImage struct {
	fs.Inode
	image *os.File
	queue *queue
	begun time.Time
}

// serveQueue mounts a FUSE file system with the file fuseFile at dir, and serves it in the background.
func serveQueue(dir string, image *os.File, q *queue) error {
	file := &queuedImage{image: image, queue: q, begun: time.Now()}
	root := &fs.Inode{}
	forever := 1000 * time.Hour
	_, err := fs.Mount(dir, root, &fs.Options{AttrTimeout: &forever,
		MountOptions: fuse.MountOptions{FsName: fuseSource, DirectMountStrict: true, DisableXAttrs: true,
			MaxWrite: operationBytesMax, MaxBackground: queueDepth, ExtraCapabilities: fuse.CAP_ASYNC_DIO},
		OnAdd: func(ctx context.Context) {
			root.AddChild(fuseFile, root.NewPersistentInode(ctx, file, fs.StableAttr{Mode: syscall.S_IFREG}), false)
		}})
	if err != nil {
		return fmt.Errorf("mount the queue with FUSE: %w", err)
	}
	return nil
}

// complete performs an operation, and returns at the time that the queue gives it.
func (f *queuedImage) complete(operate func([]byte, int64) (int, error), p []byte, offset int64) (int, syscall.Errno) {
	arrival := time.Since(f.begun)
	due := arrival + f.queue.admit(arrival, len(p))
	n, err := operate(p, offset)
	// The timers of an idle Go process are up to a millisecond late, which is half of a typical latency.
	for left := due - time.Since(f.begun); left > 0; left = due - time.Since(f.begun) {
		t := unix.NsecToTimespec(int64(left))
		_ = unix.Nanosleep(&t, nil) // The loop resumes after a signal.
	}
	errno := syscall.Errno(0)
	if err != nil && !errors.As(err, &errno) {
		errno = syscall.EIO
	}
	return n, errno
}

func (f *queuedImage) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o600, imageBytes
	return 0
}

func (f *queuedImage) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_PARALLEL_DIRECT_WRITES | fuse.FOPEN_DIRECT_IO, 0
}

func (f *queuedImage) Read(_ context.Context, _ fs.FileHandle, p []byte, at int64) (fuse.ReadResult, syscall.Errno) {
	n, errno := f.complete(f.image.ReadAt, p, at)
	return fuse.ReadResultData(p[:n]), errno
}

func (f *queuedImage) Write(_ context.Context, _ fs.FileHandle, p []byte, at int64) (uint32, syscall.Errno) {
	n, errno := f.complete(f.image.WriteAt, p, at)
	return uint32(n), errno
}

// Fsync does nothing, because the image does not outlive the run.
func (f *queuedImage) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return 0 }
