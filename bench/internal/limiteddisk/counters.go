package limiteddisk

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// The lab's loop devices have numbers far above the numbers that losetup hands out.
const firstDevice, devicesMax = 7100, 256

// Mount is the mounted file system of a disk.
type Mount struct {
	Dir    string
	device int // the number of the loop device
}

func deviceNode(device int) string { return fmt.Sprint("/dev/loop", device) }

func sysfs(device int, file string) string { return fmt.Sprintf("/sys/block/loop%d/%s", device, file) }

// MountsBelow returns the disks that are mounted at dir or below it, in the order in which they were mounted.
func MountsBelow(dir string) (mounts []Mount) {
	dir, err := realPath(dir)
	if err != nil {
		return nil
	}
	for _, m := range mountTable() {
		number, isLoop := strings.CutPrefix(m.source, "/dev/loop")
		device, _ := strconv.Atoi(number)
		isLabDevice := isLoop && device >= firstDevice && device < firstDevice+devicesMax
		if isLabDevice && IsBelow(m.dir, dir) {
			mounts = append(mounts, Mount{m.dir, device})
		}
	}
	return mounts
}

// IsBelow reports whether path is dir or lies below dir. Both paths must be clean.
func IsBelow(path, dir string) bool { return strings.HasPrefix(path+"/", dir+"/") }

func realPath(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(dir)
}

// mountEntry is a line of mountinfo; see proc_pid_mountinfo(5).
type mountEntry struct{ root, dir, kind, source, options string }

func mountTable() []mountEntry {
	text, _ := os.ReadFile("/proc/self/mountinfo") // A system without this file has no disks.
	return parseMounts(string(text))
}

var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace

func parseMounts(text string) (table []mountEntry) {
	for line := range strings.Lines(text) {
		left, right, _ := strings.Cut(line, " - ")
		head, tail := strings.Fields(left), strings.Fields(right)
		if len(head) >= 5 && len(tail) >= 3 {
			table = append(table, mountEntry{unescape(head[3]), unescape(head[4]), tail[0], tail[1], tail[2]})
		}
	}
	return table
}

// Counters holds the bytes and the operations that a device has completed.
type Counters struct {
	At                      time.Time
	ReadBytes, WrittenBytes uint64
	Reads, Writes           uint64
}

// Counters reads the device's statistics; see Documentation/block/stat.rst of Linux.
func (m Mount) Counters() (Counters, error) {
	c := Counters{At: time.Now()}
	text, err := os.ReadFile(sysfs(m.device, "stat"))
	if err == nil {
		var skip uint64
		_, err = fmt.Sscan(string(text), &c.Reads, &skip, &c.ReadBytes, &skip, &c.Writes, &skip, &c.WrittenBytes)
	}
	if err != nil {
		return c, fmt.Errorf("read the counters of the disk at %s: %w", m.Dir, err)
	}
	c.ReadBytes, c.WrittenBytes = 512*c.ReadBytes, 512*c.WrittenBytes
	return c, nil
}
