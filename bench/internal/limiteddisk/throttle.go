package limiteddisk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// throttle names the cgroups in which the kernel limits a device. A limit applies to one device only, so the lab sets
// it in the cgroups that the brokers inherit from the lab, and creates no cgroup.
type throttle struct {
	version int
	dirs    []string
}

// errNamespaceRoot means that only the root of the process's cgroup namespace has the io controller. With the mount
// option nsdelegate, the limits of that cgroup can be set only from outside the namespace.
var errNamespaceRoot = errors.New("a container cannot throttle its own cgroup: start the container with " +
	"--cgroupns=host, or add the word queue, which needs no cgroup")

// ownThrottle returns the throttle of this process.
func ownThrottle() (throttle, error) {
	memberships, _ := os.ReadFile("/proc/self/cgroup") // A kernel without this file has no throttle.
	return findThrottle(mountTable(), string(memberships))
}

// findThrottle finds the throttle of a process, given the text of its /proc/PID/cgroup.
//
// In version 1, a limit does not cover child cgroups, and writeback belongs to the root, so both the root and the
// process's cgroup get the limits. In version 2, a limit covers child cgroups and their writeback, so the nearest
// cgroup that has the io controller gets the limits.
func findThrottle(table []mountEntry, memberships string) (throttle, error) {
	for _, m := range table {
		switch {
		case m.kind == "cgroup" && slices.Contains(strings.Split(m.options, ","), "blkio"):
			if exists(filepath.Join(m.dir, "blkio.throttle.write_bps_device")) {
				return throttle{1, slices.Compact([]string{m.dir, cgroupDir(m, memberships, "blkio")})}, nil
			}
		case m.kind == "cgroup2":
			for dir := cgroupDir(m, memberships, ""); IsBelow(dir, m.dir); dir = filepath.Dir(dir) {
				if !exists(filepath.Join(dir, "io.max")) {
					continue
				}
				if dir == m.dir && m.root == "/" && slices.Contains(strings.Split(m.options, ","), "nsdelegate") {
					return throttle{}, errNamespaceRoot
				}
				return throttle{2, []string{dir}}, nil
			}
		}
	}
	return throttle{}, errors.New("no cgroup of this process has the io or blkio controller: start dyno with " +
		"`systemd-run --scope -p IOAccounting=yes`, or add the word queue, which needs no cgroup")
}

// cgroupDir returns the directory of a process's cgroup in a hierarchy. The controller is "" for version 2.
func cgroupDir(hierarchy mountEntry, memberships, controller string) string {
	for line := range strings.Lines(memberships) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) == 3 && slices.Contains(strings.Split(f[1], ","), controller) {
			if rel, err := filepath.Rel(hierarchy.root, f[2]); err == nil && filepath.IsLocal(rel) {
				return filepath.Join(hierarchy.dir, rel)
			}
		}
	}
	return hierarchy.dir
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// set limits the device with the given number, which has the form MAJOR:MINOR.
func (t throttle) set(number string, l Limits) (err error) {
	for _, dir := range t.dirs {
		if t.version == 2 {
			err = errors.Join(err, writeSetting(filepath.Join(dir, "io.max"), fmt.Sprintf(
				"%s rbps=%s wbps=%[2]s riops=%s wiops=%[3]s", number, orMax(l.BytesPerSecond), orMax(l.IOPS))))
			continue
		}
		for name, limit := range map[string]int64{"read_bps": l.BytesPerSecond, "write_bps": l.BytesPerSecond,
			"read_iops": l.IOPS, "write_iops": l.IOPS} {
			file := filepath.Join(dir, "blkio.throttle."+name+"_device")
			err = errors.Join(err, writeSetting(file, fmt.Sprint(number, " ", limit)))
		}
	}
	return err
}

func orMax(limit int64) string {
	if limit == 0 {
		return "max"
	}
	return strconv.FormatInt(limit, 10)
}

// writeSetting writes to an existing file of sysfs or of a cgroup.
func writeSetting(file, value string) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_TRUNC, 0)
	if err == nil {
		_, err = f.WriteString(value)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		return fmt.Errorf("set %q: %w", value, err)
	}
	return nil
}
