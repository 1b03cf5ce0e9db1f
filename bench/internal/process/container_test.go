package process

import "testing"

func TestMemoryCgroup(t *testing.T) {
	for _, c := range []struct {
		own, dir string
		version1 bool
	}{
		{"0::/user.slice/a:b\n", "/sys/fs/cgroup/user.slice/a:b", false},
		{"5:cpu,cpuacct:/\n4:memory:/job\n0::/\n", "/sys/fs/cgroup/memory/job", true},
	} {
		if dir, version1 := memoryCgroup(c.own); dir != c.dir || version1 != c.version1 {
			t.Errorf("memoryCgroup(%q) = %q, %v", c.own, dir, version1)
		}
	}
}
