package limiteddisk

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"cloud": "125MB/s,3000iops,2ms", "2ms, 3000 IOPS,125MB/s": "125MB/s,3000iops,2ms", "20MB/s": "20MB/s",
		"cloud,20MB/s": "20MB/s,3000iops,2ms", "0ms,cloud": "125MB/s,3000iops,queue", "500us": "0.5ms",
		"queue,100iops": "100iops,queue", "1MiB/s": "1.048576MB/s", "1.5GB/s,queue,1ms": "1500MB/s,1ms",
	} {
		l, err := Parse(text)
		if err != nil || l.String() != want {
			t.Errorf("%q: got %v, %v; want %s", text, l, err, want)
		}
		if again, err := Parse(l.String()); err != nil || again != l {
			t.Errorf("%q: %+v reads back as %+v, %v", text, l, again, err)
		}
	}
	for text, want := range map[string]string{
		"": "not a number", "125": "not a number", "-1MB/s": "not a number", "20MB/s,": "not a number",
		"125MB": "unknown unit", "125Mb/s": "unknown unit", "0MB/s": "out of range", "0iops": "out of range",
		"10.5iops": "whole number", "2s": "at most 1s", strings.Repeat("9", 400) + "GB/s": "out of range",
		"1MB/s,2MB/s": "bandwidth is given twice", "queue": "no limit", "0ms": "no limit",
	} {
		if l, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20q: got %v, %v; want an error with %q", text, l, err, want)
		}
	}
}

func TestQueue(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		limits       string
		count, bytes int
		want         time.Duration // of the last operation, if all arrive at once
	}{
		{"2ms", 100, 4096, 2 * ms},
		{"1MB/s,queue", 10, 1000, 0},
		{"1MB/s,queue", 100, 10_000, 1000*ms - burst},
		{"100iops,5ms", 100, 4096, 1005*ms - burst},
		{"1MB/s,1000iops,queue", 1000, 1000, 1000*ms - burst}, // The two limits do not add up.
	} {
		l, _ := Parse(c.limits)
		q, got := &queue{limits: l}, time.Duration(0)
		for range c.count {
			got = q.admit(time.Hour, c.bytes)
		}
		if got != c.want {
			t.Errorf("%s, %d operations of %d bytes: got %v, want %v", c.limits, c.count, c.bytes, got, c.want)
		}
		if q.set(Limits{}); q.admit(time.Hour, c.bytes) != 0 {
			t.Errorf("%s: an operation waits after the limits were lifted", c.limits)
		}
	}
}

func TestThrottle(t *testing.T) {
	v1 := []string{"read_bps", "read_iops", "write_bps", "write_iops"}
	for _, c := range []struct {
		name, mount, memberships string
		want                     map[string]string // the files that exist, and their contents afterwards
	}{
		{"version 2", "/ %s rw - cgroup2 cgroup2 rw", "0::/user/session/shell\n", map[string]string{"user/io.max": "",
			"user/session/io.max": "7:9 rbps=20000000 wbps=20000000 riops=max wiops=max"}},
		{"version 2 in a container", "/pod %s rw - cgroup2 cgroup2 rw", "0::/pod\n",
			map[string]string{"io.max": "7:9 rbps=20000000 wbps=20000000 riops=max wiops=max"}},
		{"version 2 without io", "/ %s rw - cgroup2 cgroup2 rw", "0::/user\n", map[string]string{}},
		{"version 1", "/ %s rw - cgroup cgroup rw,blkio", "3:cpu:/other\n2:blkio:/job\n0::/\n", map[string]string{}},
	} {
		root := t.TempDir()
		for i := 0; c.name == "version 1" && i < 2*len(v1); i++ {
			file := filepath.Join([]string{"", "job"}[i/4], "blkio.throttle."+v1[i%4]+"_device")
			c.want[file] = []string{"7:9 20000000", "7:9 0"}[i%2]
		}
		for name := range c.want {
			file := filepath.Join(root, name)
			if os.MkdirAll(filepath.Dir(file), 0o755) != nil || os.WriteFile(file, nil, 0o644) != nil {
				t.Fatal("cannot create", file)
			}
		}
		found, err := findThrottle(parseMounts("30 20 0:5 "+strings.Replace(c.mount, "%s", root, 1)), c.memberships)
		if err == nil {
			err = found.set("7:9", Limits{BytesPerSecond: 20e6})
		}
		got := map[string]string{}
		for name := range c.want {
			text, _ := os.ReadFile(filepath.Join(root, name))
			got[name] = string(text)
		}
		if (err != nil) != (len(c.want) == 0) || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %q, %v; want %q", c.name, got, err, c.want)
		}
	}
}

// With nsdelegate, a container may throttle a cgroup below its namespace's root, but not that root.
func TestThrottleInCgroupNamespace(t *testing.T) {
	root := t.TempDir()
	mounts := parseMounts("30 20 0:5 / " + root + " rw - cgroup2 cgroup2 rw,nsdelegate")
	for _, c := range []struct {
		dir  string
		want error
	}{{root, errNamespaceRoot}, {root + "/job", nil}} {
		if os.MkdirAll(c.dir, 0o755) != nil || os.WriteFile(c.dir+"/io.max", nil, 0o644) != nil {
			t.Fatal("cannot create", c.dir)
		}
		if _, err := findThrottle(mounts, "0::/job\n"); err != c.want {
			t.Errorf("with io.max in %s: got %v, want %v", c.dir, err, c.want)
		}
	}
}
