package limiteddisk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	imageBytes = 128 << 30
	// dirtySeconds is the time that a disk may need to write its dirty pages.
	dirtySeconds = 6
)

// Check returns an error that says what this machine or this user lacks to create a disk with the limits.
func (l Limits) Check() error {
	if l.IsZero() {
		return nil
	}
	if os.Geteuid() != 0 {
		return errors.New("a disk with limits needs root, because it is a mounted loop device: run dyno with sudo")
	}
	for _, program := range []string{"mkfs.ext4", "umount"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("a disk with limits needs the program %s, which is not in PATH", program)
		}
	}
	devices := []string{"/dev/loop-control"}
	if l.Queue {
		devices = append(devices, "/dev/fuse")
	} else if _, err := ownThrottle(); err != nil {
		return err
	}
	for _, device := range devices {
		f, err := os.OpenFile(device, os.O_RDWR, 0)
		if err != nil {
			return fmt.Errorf("a disk with limits needs %s, which a container has only if it is privileged: %w",
				device, err)
		}
		_ = f.Close()
	}
	return nil
}

// Disk is a mounted disk with limits. It is safe for concurrent use.
type Disk struct {
	Mount
	queued bool

	mu     sync.Mutex
	claim  *claim  // nil after Close
	keeper *keeper // nil until the keeper has started
}

// Create mounts an empty disk at dir, which it creates if necessary. The image takes its space from the file system
// that contains dir. The command keeperArgv must start a process that calls Keep if IsKeeper is true.
func Create(keeperArgv []string, dir string, l Limits) (*Disk, error) {
	d := &Disk{queued: l.Queue}
	err := os.MkdirAll(dir, 0o755)
	if err == nil {
		d.Dir, err = realPath(dir)
	}
	if err == nil {
		d.claim, err = newDevice(d.Dir)
	}
	if err == nil {
		d.device = d.claim.device
		err = d.mount(keeperArgv)
	}
	if err == nil {
		err = errors.Join(d.SetLimits(l), d.limitDirtyPages(l.BytesPerSecond*dirtySeconds))
	}
	if err != nil {
		return nil, fmt.Errorf("create a disk with %v at %s: %w", l, dir, errors.Join(err, d.Close()))
	}
	return d, nil
}

// mount attaches a new image to the device, and mounts a new file system.
func (d *Disk) mount(keeperArgv []string) error {
	image, err := os.CreateTemp(d.Dir, "image")
	if err != nil {
		return err
	}
	defer image.Close()
	if err := errors.Join(os.Remove(image.Name()), image.Truncate(imageBytes)); err != nil {
		return err
	}
	if d.keeper, err = startKeeper(keeperArgv, d.claim, image); err != nil {
		return err
	}
	if err := d.keeper.tell(assignment{d.device, d.queued}); err != nil {
		return err
	}
	backing := int(image.Fd())
	if d.queued {
		if backing, err = unix.Open(filepath.Join(d.Dir, fuseFile), unix.O_RDWR|unix.O_CLOEXEC, 0); err != nil {
			return fmt.Errorf("open the queue: %w", err)
		}
		defer unix.Close(backing)
		// The FUSE file system lives on without a mount point, until the loop device closes the file.
		if err := unix.Unmount(d.Dir, unix.MNT_DETACH); err != nil {
			return fmt.Errorf("detach the queue: %w", err)
		}
	}
	loop, err := openDevice(d.device)
	if err != nil {
		return err
	}
	defer loop.Close() // From then on, only the mount keeps the image attached.
	config := unix.LoopConfig{Fd: uint32(backing), Size: 512,
		Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO}}
	if err := unix.IoctlLoopConfigure(int(loop.Fd()), &config); err != nil {
		return fmt.Errorf("attach the image to %s: %w", loop.Name(), err)
	}
	return d.format()
}

// openDevice opens a loop device. It creates the device's node if the kernel has not done so, as in a container.
func openDevice(device int) (*os.File, error) {
	if node := deviceNode(device); !exists(node) {
		var major, minor uint32
		_, err := fmt.Sscanf(deviceNumber(device), "%d:%d", &major, &minor)
		if err == nil {
			err = unix.Mknod(node, unix.S_IFBLK|0o600, int(unix.Mkdev(major, minor)))
		}
		if err != nil {
			return nil, fmt.Errorf("create %s: %w", node, err)
		}
	}
	return os.OpenFile(deviceNode(device), os.O_RDWR, 0)
}

// format mounts a new, empty file system. The image reads as zeros, so no table needs to be initialized.
func (d *Disk) format() error {
	node := deviceNode(d.device)
	if err := errors.Join(writeSetting(sysfs(d.device, "queue/write_cache"), "write through"),
		writeSetting(sysfs(d.device, "queue/max_sectors_kb"), strconv.Itoa(operationBytesMax>>10))); err != nil {
		return err
	}
	if err := run("mkfs.ext4", "-q", "-b", "4096", "-m", "0", "-J", "size=128",
		"-E", "lazy_itable_init=1,lazy_journal_init=1,nodiscard", node); err != nil {
		return err
	}
	if err := unix.Mount(node, d.Dir, "ext4", 0, "noinit_itable"); err != nil {
		return fmt.Errorf("mount %s: %w", node, err)
	}
	return os.Remove(filepath.Join(d.Dir, "lost+found"))
}

// SetLimits changes the limits while the disk is in use. A zero field lifts a limit. The kind of the disk cannot
// change, so l.Queue is ignored, and only a queue disk accepts a latency. The limit on dirty pages stays as it is,
// because a disk that slows down does not shrink the page cache.
func (d *Disk) SetLimits(l Limits) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.claim == nil:
		err = fs.ErrClosed
	case d.queued:
		err = d.keeper.tell(l)
	case l.Latency > 0:
		err = errors.New("the kernel's throttle cannot add a latency")
	default:
		var t throttle
		if t, err = ownThrottle(); err == nil {
			err = t.set(deviceNumber(d.device), l)
		}
	}
	if err != nil {
		return fmt.Errorf("set the disk's limits to %v: %w", l, err)
	}
	return nil
}

// limitDirtyPages limits the disk's dirty pages to the given size, or lifts that limit if the size is 0.
func (d *Disk) limitDirtyPages(bytes int64) error {
	set := func(name string, value int64) error {
		return writeSetting(sysfs(d.device, "bdi/"+name), strconv.FormatInt(value, 10))
	}
	if bytes == 0 {
		return set("max_ratio", 100)
	}
	err := errors.Join(set("max_bytes", bytes), set("strict_limit", 1))
	switch {
	case errors.Is(err, fs.ErrNotExist): // Before Linux 6.2, the limit is a percentage of the machine's limit.
		return set("max_ratio", 1)
	case errors.Is(err, unix.EINVAL): // The machine's own limit is lower.
		return set("max_ratio", 100)
	}
	return err
}

// DropCache writes the disk's dirty pages and evicts its files and its metadata from the page cache, so that the next
// reads come from the device. Pages that a process has mapped stay in the cache.
func (m Mount) DropCache() error {
	root, err := os.Open(m.Dir)
	if err == nil {
		err = errors.Join(unix.Syncfs(int(root.Fd())), root.Close())
	}
	if err == nil {
		err = filepath.WalkDir(m.Dir, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() {
				err = evict(path)
			}
			if errors.Is(err, fs.ErrNotExist) { // A broker has deleted the file meanwhile.
				return nil
			}
			return err
		})
	}
	if err == nil {
		err = evict(deviceNode(m.device))
	}
	if err != nil {
		return fmt.Errorf("drop the page cache of the disk at %s: %w", m.Dir, err)
	}
	return nil
}

func evict(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
}

// KeeperPID returns the pid of the process that serves the disk, whose CPU time is the lab's own.
func (d *Disk) KeeperPID() int { return d.keeper.Cmd.Process.Pid }

// Close removes the disk and its data. The processes that use the disk must have exited. Close is idempotent.
func (d *Disk) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.claim == nil {
		return nil
	}
	if d.keeper != nil {
		d.keeper.stop()
	}
	err := errors.Join(d.claim.release(sweepTimeout), d.claim.file.Close()) // in case the keeper has failed
	d.claim = nil
	return err
}
