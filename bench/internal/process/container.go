package process

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Container is a memory cgroup below the cgroup of this process. Its limit includes the page cache, and the kernel
// kills a process that does not fit.
type Container struct{ dir string }

// NewContainer creates a cgroup that has no swap space. It fails unless the user may create memory cgroups.
func NewContainer(bytes int64) (*Container, error) {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, fmt.Errorf("create a memory cgroup: %w", err)
	}
	parent, version1 := memoryCgroup(string(own))
	dir, err := os.MkdirTemp(parent, "dyno-")
	if err != nil {
		return nil, fmt.Errorf("create a memory cgroup: %w", err)
	}
	c, limit := &Container{dir}, strconv.FormatInt(bytes, 10)
	limitFile := "memory.max"
	swapFile := "memory.swap.max"
	swapLimit := "0"
	if version1 {
		limitFile = "memory.limit_in_bytes"
		swapFile = "memory.memsw.limit_in_bytes"
		swapLimit = limit
	}
	if err := c.set(limitFile, limit); err != nil {
		return nil, errors.Join(fmt.Errorf("limit the memory of a cgroup: %w", err), c.Close())
	}
	_ = c.set(swapFile, swapLimit) // The file is missing if the kernel does not count swap space.
	return c, nil
}

// memoryCgroup returns the directory of the memory cgroup that the content of /proc/self/cgroup names.
func memoryCgroup(own string) (dir string, version1 bool) {
	const root = "/sys/fs/cgroup"
	dir = root
	for line := range strings.Lines(own) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(rest, ":")
		if slices.Contains(strings.Split(controllers, ","), "memory") {
			return filepath.Join(root, controllers, group), true
		}
		if controllers == "" {
			dir = filepath.Join(root, group)
		}
	}
	return dir, false
}

// set writes to a file of the cgroup. It creates no file, so it fails in a directory that is not a cgroup.
func (c *Container) set(file, value string) error {
	f, err := os.OpenFile(filepath.Join(c.dir, file), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}

// Command returns the words that run a program in the container. The program keeps the process id of the command.
func (c *Container) Command() []string {
	return []string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, filepath.Join(c.dir, "cgroup.procs")}
}

// Close deletes the cgroup, whose processes must have exited.
func (c *Container) Close() error { return os.Remove(c.dir) }
