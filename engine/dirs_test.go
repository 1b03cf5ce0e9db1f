package engine

import (
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"dyno/engine/internal/datadir"
	"dyno/wal/vfs"
)

// realDir formats a directory on the real disk.
func realDir(t *testing.T) Config {
	t.Helper()
	c := testConfig(t, nil) // the default is the real disk
	c.DataDir, c.WAL = filepath.Join(t.TempDir(), "a", "b"), WALConfig{SegmentBytes: 1 << 20, BudgetBytes: 1 << 30}
	if err := Format(vfs.OS(), c.DataDir, "dirs", 3); err != nil {
		t.Fatal(err)
	}
	return c
}

// wantOpenError checks that Open fails with want, and that the error is a single line.
func wantOpenError(t *testing.T, what string, c Config, want error) {
	t.Helper()
	n, err := Open(c)
	if err == nil {
		_ = n.Close()
	}
	wantErr(t, what, err, want)
	if err != nil && strings.Contains(err.Error(), "\n") {
		t.Errorf("%s: multi-line error: %v", what, err)
	}
}

// A second node cannot open a directory on the real disk that a running node has locked.
func TestDirTwoNodes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := realDir(t)
		b := &testNode{t: t, cfg: c}
		b.open()
		t.Cleanup(b.close)
		b.topic("real", 1)
		b.produce("real", 0, "a")
		wantOpenError(t, "second node", c, vfs.ErrLocked)
		wantErr(t, "format a directory in use", Format(vfs.OS(), c.DataDir, "dirs", 3), vfs.ErrLocked)
		b.produce("real", 0, "b") // the first node is unaffected
		b.restart()
		b.wantValues("real", 0, 0, "a", "b")
	})
}

func TestDirRefused(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := realDir(t)
		with := func(f func(*Config)) Config { c := c; f(&c); return c }
		wantOpenError(t, "no directory", with(func(c *Config) { c.DataDir = "" }), ErrConfig)
		wantOpenError(t, "missing directory", with(func(c *Config) { c.DataDir += "x" }), ErrUnformatted)
		wantOpenError(t, "other cluster", with(func(c *Config) { c.ClusterID = "x" }), ErrForeign)
		wantOpenError(t, "other node", with(func(c *Config) { c.NodeID = 4 }), ErrForeign)
		wantOpenError(t, "unknown broker key", with(func(c *Config) {
			c.Broker = map[string]string{"no.such": "1"}
		}), ErrConfig)
		wantOpenError(t, "bad broker value", with(func(c *Config) {
			c.Broker = map[string]string{"num.partitions": "0"}
		}), ErrConfig)
		wantOpenError(t, "broker.id as a config", with(func(c *Config) {
			c.Broker = map[string]string{"broker.id": "3"}
		}), ErrConfig)
		wantOpenError(t, "bad address", with(func(c *Config) { c.KafkaAddr = "nowhere" }), ErrConfig)
		wantOpenError(t, "small budget", with(func(c *Config) { c.WAL.BudgetBytes = 1 << 20 }), ErrConfig)
		wantOpenError(t, "only an operation limit", with(func(c *Config) { c.Disk.OpsPerSecond = 3000 }), ErrConfig)
		wantOpenError(t, "negative segment", with(func(c *Config) { c.WAL.SegmentBytes = -1 }), ErrConfig)
		wantOpenError(t, "negative interval", with(func(c *Config) { c.Limits.RetentionEvery = -1 }), ErrConfig)
		wantOpenError(t, "negative rate", with(func(c *Config) { c.Limits.CatchUpBytesPerSecond = NoLimit - 1 }),
			ErrConfig)
		wantOpenError(t, "negative limit", with(func(c *Config) { c.Limits.RequestBytesMax = -1 }), ErrConfig)
		wantOpenError(t, "tiny requests", with(func(c *Config) { c.Limits.RequestBytesMax = 100 }), ErrConfig)
		for _, every := range []string{"0.0.0.0:0", ":0", "[::]:0"} {
			wantOpenError(t, "clients told to connect to "+every, with(func(c *Config) { c.KafkaAddr = every }),
				ErrConfig)
		}
		c.Limits.RequestBytesMax = 1_500_000 // below the largest request of other kinds
		wantErr(t, "format again", Format(vfs.OS(), c.DataDir, "dirs", 3), ErrFormatted)
		n, err := Open(c) // the failed attempts left the directory intact
		if err != nil {
			t.Fatal(err)
		}
		if n.ID() != 3 || n.ClusterID() != "dirs" {
			t.Errorf("node %d of %q", n.ID(), n.ClusterID())
		}
		if err := n.Close(); err != nil {
			t.Error(err)
		}
		if err := n.Close(); err != nil {
			t.Errorf("a second Close: %v", err)
		}
	})
}

// Open validates meta.json before it changes anything on disk.
func TestDirMeta(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			meta string
			want error
		}{
			"newer":   {`{"format": 5, "cluster_id": "dirs", "node_id": 3, "more": true}`, ErrNewer},
			"garbage": {"\x00\x01", ErrForeign},
			"empty":   {"", ErrForeign},
			"no node": {`{"format": 1}`, ErrForeign},
		} {
			mem := vfs.NewMem(1)
			if err := Format(mem, testDir, "dirs", 3); err != nil {
				t.Fatal(err)
			}
			if err := datadir.WriteFile(mem, testDir, datadir.MetaFile, []byte(c.meta)); err != nil {
				t.Fatal(err)
			}
			before := mem.Tree()
			wantOpenError(t, name, testConfig(t, mem), c.want)
			if mem.Tree() != before {
				t.Errorf("%s: a refused start changed the disk", name)
			}
		}
	})
}

func TestDirWiped(t *testing.T) {
	simulate(t, func(t *testing.T) {
		mem := vfs.NewMem(1)
		if err := Format(mem, testDir, "dirs", 3); err != nil {
			t.Fatal(err)
		}
		if err := mem.RemoveAll(path.Join(testDir, datadir.WALDir)); err != nil {
			t.Fatal(err)
		}
		wantOpenError(t, "wiped log", testConfig(t, mem), ErrWiped)
		if _, err := mem.List(path.Join(testDir, datadir.WALDir)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("a refused start created a WAL: %v", err)
		}
	})
}

// A format that is interrupted at any point can be repeated, and a node then starts on the directory.
func TestDirFormatCut(t *testing.T) {
	simulate(t, func(t *testing.T) {
		all := vfs.NewFaulty(vfs.NewMem(1), nil)
		if err := Format(all, testDir, "dirs", 1); err != nil {
			t.Fatal(err)
		}
		for at := int64(1); at <= all.Calls(); at += 3 {
			mem := vfs.NewMem(1)
			disk := vfs.NewFaulty(mem, func(c vfs.Call) vfs.Fault {
				if c.All == at {
					mem.Freeze()
				}
				return vfs.Fault{}
			})
			first := Format(disk, testDir, "dirs", 1)
			kept := mem.Crash(uint64(at))
			err := Format(kept, testDir, "dirs", 1)
			if err != nil && !errors.Is(err, ErrFormatted) {
				t.Fatalf("cut at call %d: format again: %v", at, err)
			}
			if err == nil && first == nil {
				t.Errorf("cut at call %d: a format that succeeded was lost", at)
			}
			cfg := testConfig(t, kept)
			cfg.WAL = WALConfig{SegmentBytes: 64 << 10}
			n, err := Open(cfg)
			if err != nil {
				t.Fatalf("cut at call %d: open: %v", at, err)
			}
			if err := n.Close(); err != nil {
				t.Errorf("cut at call %d: close: %v", at, err)
			}
		}
	})
}

func TestDirUsedPorts(t *testing.T) {
	useSockets(t)
	c := realDir(t)
	taken := listen(t, "127.0.0.1:0").Addr().String()
	kafka, admin := c, c
	kafka.KafkaAddr, admin.AdminAddr = taken, taken
	wantOpenError(t, "used Kafka port", kafka, syscall.EADDRINUSE)
	wantOpenError(t, "used admin port", admin, syscall.EADDRINUSE)
	n, err := Open(c) // the failed attempts released their resources
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}
