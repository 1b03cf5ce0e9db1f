package data_test

import (
	"archive/tar"
	"errors"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"dyno/engine"
	"dyno/engine/admin"
	"dyno/engine/backup"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/internal/simtest"
	"dyno/wal"
	"dyno/wal/vfs"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kadm"
)

// cases describes the stored directories. They differ in their format and in how far their records were offloaded from
// the WAL to partition files. Add new cases at the end; see commits.
var cases = []struct {
	name                string
	nodes, lost, format int
	make                func(*cluster) []*vfs.Mem
}{
	{"log", 1, 0, 1, func(c *cluster) []*vfs.Mem { return c.fill(noReclaim) }},
	{"files", 1, 0, 1, func(c *cluster) []*vfs.Mem { return c.fill(nil) }},
	{"half-moved", 1, 0, 1, func(c *cluster) []*vfs.Mem { return c.crash(c.fill(copyLater), beforeCheckpoint()) }},
	{"rejoined", 3, 0, 2, rejoined},
	{"leases", 1, 0, 3, func(c *cluster) []*vfs.Mem { return c.fill(nil, engine.Leases) }},
	{"appending", 1, 0, 1, func(c *cluster) []*vfs.Mem { return c.crash(c.fill(copyLater), whileAppending()) }},
	{"before-cut", 1, 0, 1, func(c *cluster) []*vfs.Mem { return c.crash(c.fill(noReclaim), beforeCut()) }},
	{"before-release", 1, 0, 1, func(c *cluster) []*vfs.Mem { return c.crash(c.fill(noReclaim), beforeRelease) }},
	{"recovered", 3, 2, 4, func(c *cluster) []*vfs.Mem { return c.crash(recovered(c), beforeCut()) }},
	{"groups", 1, 0, 1, withGroup},
	{"features", 3, 0, 1, withOpenTransaction},
	{"aged", 1, 0, 1, aged},
}

func noReclaim(c *engine.Config) { c.WAL.BudgetBytes = 1 << 30 }

// copyLater is like noReclaim, and makes a later reclaim copy the batches to partition files instead of sharing them.
func copyLater(c *engine.Config) {
	noReclaim(c)
	c.WAL.SharedBatchBytes = c.WAL.SegmentBytes
}

// TestRecord creates the directories and the backup. record.sh runs it at the commit to be recorded.
func TestRecord(t *testing.T) {
	if os.Getenv("DYNO_RECORD_PROMISES") == "" {
		t.Skip("only check/compat/record.sh runs this test, at the commit to be recorded")
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			made := newCluster(simtest.RealClock(t), c.nodes)
			disks := c.make(made)
			made.stop()
			pack(t, c.name, func(files *tar.Writer) (err error) {
				for i, disk := range disks {
					err = errors.Join(err, add(files, disk, made.cfg[i].DataDir))
				}
				return err
			})
		})
	}
	t.Run("backup", func(t *testing.T) {
		c := newCluster(simtest.RealClock(t), 1)
		withFeatures(c)
		pack(t, "backup", func(files *tar.Writer) error {
			t.Chdir(t.TempDir())
			place, err := backup.Open(c.ctx(), "backup", "", true)
			if err != nil {
				return err
			}
			source := backup.Source{Client: c.firstNode(), ObjectBytes: 64 << 10}
			_, _, err = backup.Backup(c.ctx(), place, source)
			return errors.Join(err, add(files, vfs.OS(), "backup"))
		})
	})
}

// create formats memory disks and starts the nodes on them.
func (c *cluster) create(set func(*engine.Config), options ...engine.FormatOption) (disks []*vfs.Mem) {
	c.t.Helper()
	for i := range c.cfg {
		cfg := &c.cfg[i]
		disk := vfs.NewMem(uint64(i + 1))
		disks, cfg.FS = append(disks, disk), disk
		if err := engine.Format(disk, cfg.DataDir, "old", cfg.Peers[i].Node, options...); err != nil {
			c.t.Fatal(err)
		}
		if set != nil {
			set(cfg)
		}
	}
	c.start()
	return disks
}

// fill creates the cluster and writes all records.
func (c *cluster) fill(set func(*engine.Config), options ...engine.FormatOption) []*vfs.Mem {
	c.t.Helper()
	disks := c.create(set, options...)
	c.awaitLevel(metadata.LevelNewest)
	client := c.client()
	defer client.Close()
	forever := "-1"
	configs := map[string]*string{"retention.ms": &forever}
	_, err := kadm.NewClient(client).CreateTopic(c.ctx(), partitions, int16(len(c.cfg)), configs, topic)
	if err != nil {
		c.t.Fatal(err)
	}
	c.produce(0, stored)
	if set == nil {
		c.awaitReclaim()
	}
	return disks
}

// withGroup adds the committed offsets of a consumer group to the records.
func withGroup(c *cluster) []*vfs.Mem {
	disks := c.fill(nil)
	client := c.client()
	defer client.Close()
	var offsets kadm.Offsets
	for p := range int32(partitions) {
		offsets.AddOffset(topic, p, committed, -1)
	}
	if err := kadm.NewClient(client).CommitAllOffsets(c.ctx(), group, offsets); err != nil {
		c.t.Fatal(err)
	}
	return disks
}

// A crashPoint is called before each disk call of a node, and reports whether to cut the power now.
type crashPoint func(disk *vfs.Mem, call vfs.Call) bool

// crash restarts the first node with a small WAL budget, and cuts its power during the reclaim.
func (c *cluster) crash(disks []*vfs.Mem, now crashPoint) []*vfs.Mem {
	c.stop()
	var mu sync.Mutex
	left := make(chan *vfs.Mem, 1)
	c.cfg[0].WAL.BudgetBytes = smallLog.BudgetBytes
	c.cfg[0].FS = vfs.NewFaulty(disks[0], func(call vfs.Call) vfs.Fault {
		mu.Lock()
		defer mu.Unlock()
		if now != nil && now(disks[0], call) {
			now = nil
			left <- disks[0].PowerCut(1)
		}
		return vfs.Fault{}
	})
	if n, err := engine.Open(c.cfg[0]); err == nil { // the power may fail before Open returns
		defer func() { _ = n.Close() }() // its disk is gone
	}
	select {
	case disk := <-left:
		return []*vfs.Mem{disk}
	case <-c.ctx().Done():
		c.t.Fatal("reclaim did not reach the crash point")
		return nil
	}
}

// midway returns a predicate that is true for the nth call of op on a partition file with the suffix. At that call,
// the offloader has handled some partitions and not others.
func midway(op vfs.Op, suffix string, nth int) func(vfs.Call) bool {
	calls := 0
	return func(call vfs.Call) bool {
		if call.Op != op || !strings.Contains(call.Name, "/partitions/") || !strings.HasSuffix(call.Name, suffix) {
			return false
		}
		calls++
		return calls == nth
	}
}

// beforeCheckpoint crashes when a partition's batches and index frames are written but not yet synced.
func beforeCheckpoint() crashPoint {
	reached := midway(vfs.OpDatasync, ".log", partitions-1)
	return func(_ *vfs.Mem, call vfs.Call) bool { return reached(call) }
}

// whileAppending crashes when half of a write of batches has reached the disk, and no index frame describes them.
func whileAppending() crashPoint {
	reached := midway(vfs.OpWrite, ".log", 2*partitions+2)
	return func(disk *vfs.Mem, call vfs.Call) bool {
		if !reached(call) {
			return false
		}
		f, err := disk.Open(call.Name)
		if err != nil {
			return false
		}
		defer f.Close()
		// The fault hook cannot see the data of the write, so use earlier batches.
		torn := make([]byte, min(call.Len/2, call.Off))
		_, rerr := f.ReadAt(torn, 0)
		_, werr := f.WriteAt(torn, call.Off)
		return len(torn) > 0 && errors.Join(rerr, werr, f.Datasync()) == nil
	}
}

// beforeCut crashes when a partition's checkpoint is synced, and the WAL still has the entries that it covers.
func beforeCut() crashPoint {
	reached := midway(vfs.OpDatasync, ".idx", partitions-1)
	return func(disk *vfs.Mem, call vfs.Call) bool {
		if !reached(call) {
			return false
		}
		f, err := disk.Open(call.Name)
		return err == nil && errors.Join(f.Datasync(), f.Close()) == nil
	}
}

// beforeRelease crashes when every partition has been cut from the oldest WAL segment, but the segment is not yet
// released.
func beforeRelease(disk *vfs.Mem, _ vfs.Call) bool {
	log, err := wal.Open(wal.Options{FS: disk.Crash(1), Dir: "node-1/wal", ReadOnly: true})
	if err != nil {
		return false
	}
	oldest, ok := log.Oldest()
	return log.Close() == nil && ok && len(oldest.Runs) == 0
}

// recovered returns the disks of three nodes after a forced recovery in which only node 1 survived.
func recovered(c *cluster) []*vfs.Mem {
	disks := c.fill(noReclaim)
	c.await("node 1 has every record", func() bool { // a majority need not include it
		lacks := func(p engine.PartitionStatus) bool { return p.HighWatermark < stored }
		replicas := c.nodes[0].Status().Replicas
		return len(replicas) == partitions && !slices.ContainsFunc(replicas, lacks)
	})
	if err := errors.Join(c.nodes[1].Close(), c.nodes[2].Close()); err != nil {
		c.t.Fatal(err)
	}
	c.keep(1)
	if _, err := c.nodes[0].Lose(c.ctx(), admin.Lost{Nodes: []ids.NodeID{2, 3}}); err != nil {
		c.t.Fatal(err)
	}
	c.holds(stored)
	return disks
}

// rejoined returns the disks of a cluster in which one node lost its directory and rejoined.
func rejoined(c *cluster) []*vfs.Mem {
	disks := c.fill(nil)
	lost := len(c.cfg) - 1
	if err := c.nodes[lost].Close(); err != nil {
		c.t.Fatal(err)
	}
	c.nodes[lost] = nil
	disks[lost] = vfs.NewMem(9)
	cfg := &c.cfg[lost]
	cfg.FS = disks[lost]
	if err := engine.Format(cfg.FS, cfg.DataDir, "old", cfg.Peers[lost].Node, engine.Rejoin); err != nil {
		c.t.Fatal(err)
	}
	c.start()
	c.await("every partition has all nodes in sync", c.whole)
	return disks
}

// whole reports whether every partition has all nodes in sync.
func (c *cluster) whole() bool {
	s := c.nodes[0].ClusterStatus()
	for _, p := range s.Partitions {
		if len(p.ISR) != len(c.cfg) {
			return false
		}
	}
	return len(s.Partitions) == partitions
}

// pack writes the archive testdata/recorded/name.tar.zst. record.sh copies it to the directory of its commit.
func pack(t *testing.T, name string, fill func(*tar.Writer) error) {
	t.Helper()
	if err := os.MkdirAll("testdata/recorded", 0o755); err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(filepath.Join("testdata/recorded", name+".tar.zst"))
	if err != nil {
		t.Fatal(err)
	}
	small, err := zstd.NewWriter(f, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	if err != nil {
		t.Fatal(err)
	}
	files := tar.NewWriter(small)
	if err := errors.Join(fill(files), files.Close(), small.Close(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

func add(files *tar.Writer, disk vfs.FS, name string) error {
	names, err := disk.List(name)
	if err == nil {
		err = files.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: 0o755})
		for _, n := range names {
			err = errors.Join(err, add(files, disk, path.Join(name, n)))
		}
		return err
	} else if !errors.Is(err, syscall.ENOTDIR) {
		return err
	}
	text, err := readFile(disk, name)
	if err != nil {
		return err
	}
	err = files.WriteHeader(&tar.Header{
		Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: int64(len(text)), ModTime: time.Now(),
	})
	_, werr := files.Write(text)
	return errors.Join(err, werr)
}

func readFile(disk vfs.FS, name string) ([]byte, error) {
	size, err := disk.Stat(name)
	if err != nil {
		return nil, err
	}
	f, err := disk.Open(name)
	if err != nil {
		return nil, err
	}
	text := make([]byte, size)
	if size > 0 {
		_, err = f.ReadAt(text, 0)
	}
	return text, errors.Join(err, f.Close())
}
