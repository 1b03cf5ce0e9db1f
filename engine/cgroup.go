package engine

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path"
	"strconv"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"dyno/internal/fallback"
)

// cgroupLimit returns the memory limit of the process's cgroup, or an error if there is none.
func cgroupLimit() (uint64, error) { return lowerToHigh(os.DirFS("/"), memlimit.FromCgroup) }

// lowerToHigh returns the hard limit, or the lowest memory.high of the process's cgroup (version 2) and its ancestors
// if that is lower. Above memory.high, the kernel slows a process down so much that it hardly runs.
func lowerToHigh(root fs.FS, hardLimit func() (uint64, error)) (uint64, error) {
	limit, err := hardLimit()
	if err != nil {
		limit = math.MaxUint64
		if !errors.Is(err, memlimit.ErrNoLimit) {
			fallback.CgroupLimit.Note(err)
		}
	}
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // a missing file, here and below, sets no limit
	for line := range strings.Lines(string(groups)) {
		group, more := strings.CutPrefix(strings.TrimSpace(line), "0::/")
		for group = path.Join("/", group); more; group, more = path.Dir(group), group != "/" {
			text, _ := fs.ReadFile(root, path.Join("sys/fs/cgroup", group, "memory.high"))
			if high, parseErr := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); parseErr == nil {
				limit, err = min(limit, high), nil
			}
		}
	}
	return limit, err
}
