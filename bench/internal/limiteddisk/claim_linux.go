package limiteddisk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"dyno/internal/proc"

	"golang.org/x/sys/unix"
)

const (
	claimsDir = "/run/dyno-disks"
	// releaseTimeout is the time that brokers get to close their files after the lab has died.
	releaseTimeout = time.Minute
	sweepTimeout   = 2 * time.Second
)

// claim is a locked file that is named after the number of a loop device. Once the lab has created the device, the
// file contains the device's mount point.
type claim struct {
	device int
	file   *os.File
}

func claimPath(device int) string { return filepath.Join(claimsDir, strconv.Itoa(device)) }

// lockClaim opens and locks a claim. It returns nil if a living process holds the claim.
func lockClaim(device int) (*claim, error) {
	f, err := os.OpenFile(claimPath(device), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	c := &claim{device, f}
	if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil || c.released() {
		return nil, f.Close()
	}
	return c, nil
}

func (c *claim) released() bool {
	var st unix.Stat_t
	return unix.Fstat(int(c.file.Fd()), &st) == nil && st.Nlink == 0
}

// mountPoint returns "" if the claim has no device.
func (c *claim) mountPoint() string {
	text, _ := os.ReadFile(claimPath(c.device))
	return string(text)
}

// newDevice creates a loop device that will be mounted at dir.
func newDevice(dir string) (*claim, error) {
	if err := os.MkdirAll(claimsDir, 0o700); err != nil {
		return nil, err
	}
	for device := firstDevice; device < firstDevice+devicesMax; device++ {
		c, err := lockClaim(device)
		if err != nil {
			return nil, err
		}
		if c == nil {
			continue
		}
		if c.mountPoint() != "" { // Sweep could not remove this device yet.
			_ = c.file.Close()
			continue
		}
		if err = loopControl(unix.LOOP_CTL_ADD, device); err == nil {
			if _, err = c.file.WriteString(dir); err == nil {
				return c, nil
			}
			err = errors.Join(err, loopControl(unix.LOOP_CTL_REMOVE, device))
		}
		if err := errors.Join(err, c.release(0), c.file.Close()); !errors.Is(err, unix.EEXIST) {
			return nil, fmt.Errorf("create %s: %w", deviceNode(device), err)
		}
	}
	return nil, fmt.Errorf("create a loop device: all %d numbers from %d are in use", devicesMax, firstDevice)
}

func loopControl(request uint, device int) error {
	f, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.IoctlSetInt(int(f.Fd()), request, device), f.Close())
}

// release unmounts the disk, and removes its device and the claim. It waits for up to the given time for other
// processes to close their files. The caller must close c.file.
func (c *claim) release(timeout time.Duration) error {
	if c.released() {
		return nil
	}
	if dir := c.mountPoint(); dir != "" {
		if err := c.removeDevice(dir, timeout); err != nil {
			return fmt.Errorf("remove the disk %s at %s: %w", deviceNode(c.device), dir, err)
		}
	}
	return os.Remove(claimPath(c.device))
}

func (c *claim) removeDevice(dir string, timeout time.Duration) error {
	if t, err := ownThrottle(); err == nil {
		_ = t.set(deviceNumber(c.device), Limits{}) // This only speeds up the final writeback.
	}
	for _, m := range mountTable() {
		if m.source == deviceNode(c.device) || m.source == fuseSource && m.dir == dir {
			// A keeper that waits in umount(2) for its own FUSE server cannot be killed, so another process unmounts.
			if err := run("umount", "-l", m.dir); err != nil {
				return err
			}
		}
	}
	ctx, cancel := context.WithTimeoutCause(context.Background(), timeout, errors.New("a process still uses the disk"))
	defer cancel()
	return proc.Poll(ctx, 10*time.Millisecond, func() (bool, error) {
		err := loopControl(unix.LOOP_CTL_REMOVE, c.device)
		if errors.Is(err, unix.EBUSY) {
			return false, nil
		}
		if err != nil && !errors.Is(err, unix.ENODEV) {
			return false, err
		}
		_ = os.Remove(deviceNode(c.device)) // The node remains only if openDevice has created it.
		return true, nil
	})
}

// deviceNumber returns the number of a device in the form MAJOR:MINOR.
func deviceNumber(device int) string {
	text, _ := os.ReadFile(sysfs(device, "dev")) // The kernel rejects a setting without a number.
	return strings.TrimSpace(string(text))
}

func run(program string, args ...string) error {
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, strings.TrimSpace(string(out)))
	}
	return nil
}

// Sweep removes the disks whose lab and keeper were both killed. It does nothing without root.
func Sweep() (err error) {
	entries, _ := os.ReadDir(claimsDir)
	for _, e := range entries {
		device, notNumber := strconv.Atoi(e.Name())
		if notNumber != nil {
			continue
		}
		c, lockErr := lockClaim(device)
		err = errors.Join(err, lockErr)
		if c != nil {
			err = errors.Join(err, c.release(sweepTimeout), c.file.Close())
		}
	}
	return err
}
