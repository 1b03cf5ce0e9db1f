package engine

import (
	"testing"
	"testing/fstest"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

func TestMemoryHigh(t *testing.T) {
	for name, c := range map[string]struct {
		groups, root, parent, own string
		hard, want                uint64 // 0 for no limit
	}{
		"no limit":  {"0::/a/b", "", "max", "max", 0, 0},
		"service":   {"0::/a/b", "", "max", "5", 0, 5},
		"slice":     {"0::/a/b", "", "4", "5", 9, 4},
		"lower max": {"0::/a/b", "", "max", "5", 3, 3},
		"container": {"0::/", "6", "1", "1", 9, 6},
		"version 1": {"10:memory:/a/b\n0::/", "", "1", "1", 9, 9},
	} {
		got, err := lowerToHigh(fstest.MapFS{
			"proc/self/cgroup":              {Data: []byte(c.groups + "\n")},
			"sys/fs/cgroup/memory.high":     {Data: []byte(c.root + "\n")},
			"sys/fs/cgroup/a/memory.high":   {Data: []byte(c.parent + "\n")},
			"sys/fs/cgroup/a/b/memory.high": {Data: []byte(c.own + "\n")},
		}, func() (uint64, error) {
			if c.hard == 0 {
				return 0, memlimit.ErrNoLimit
			}
			return c.hard, nil
		})
		if (err != nil) != (c.want == 0) || err == nil && got != c.want {
			t.Errorf("%s: got %d, %v, want %d", name, got, err, c.want)
		}
	}
}
