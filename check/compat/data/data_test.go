// Package data_test opens data directories and a backup that earlier versions wrote. It checks that every record is
// still there and that more can be written. The files in testdata were created by running record_test.go at the commit
// that their directory is named after.
package data_test

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"dyno/engine"
	"dyno/engine/backup"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/internal/simtest"
	"dyno/wal/vfs"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	topic      = "t"
	partitions = 4
	stored     = 200 // records per partition in the stored data
	more       = 80  // records per partition that the current version adds
	group      = "readers"
	committed  = 150 // the group's offset in each partition
)

// record returns record n of a partition. It must never change, because the stored data contains these records.
func record(partition int32, n int) *kgo.Record {
	words := fmt.Sprintf("record %d of partition %d. ", n, partition)
	number := []byte(fmt.Sprint(n))
	return &kgo.Record{
		Topic: topic, Partition: partition, Key: number, Value: []byte(strings.Repeat(words, 40)),
		Headers: []kgo.RecordHeader{{Key: "n", Value: number}}, Timestamp: time.UnixMilli(1_700_000_000_000 + int64(n)),
	}
}

// smallLog makes a node offload records to partition files after about 100 KB.
var smallLog = engine.WALConfig{
	SegmentBytes: 64 << 10, BudgetBytes: 128 << 10, SpareSegments: 1, MoveEvery: time.Millisecond, TailBytes: 32 << 10,
}

// cluster holds the nodes of one test case and their configurations.
type cluster struct {
	t     *simtest.T
	cfg   []engine.Config
	nodes []*engine.Node
}

// today is the real date.
var today = time.Now().Round(0)

func newCluster(t *simtest.T, nodes int) *cluster {
	t.Helper()
	return newClusterAt(t, nodes, today)
}

func newClusterAt(t *simtest.T, nodes int, now time.Time) *cluster {
	t.Helper()
	time.Sleep(time.Until(now)) // the simulated clock starts in 2000, before the stored data was written
	c := &cluster{t: t, nodes: make([]*engine.Node, nodes)}
	var peers []engine.Peer
	for i := range nodes {
		peers = append(peers, engine.Peer{Node: ids.NodeID(i + 1), Raft: t.FreeAddr()})
	}
	for i := range nodes {
		c.cfg = append(c.cfg, engine.Config{
			DataDir: fmt.Sprint("node-", i+1), KafkaAddr: t.FreeAddr(), AdminAddr: "127.0.0.1:0",
			RaftAddr: peers[i].Raft, Peers: peers, Network: &t.Net,
			WAL: smallLog,
			// The stored offsets must not expire, however old the stored data becomes.
			Broker: map[string]string{"offsets.retention.minutes": "100000000"},
			// A stopping node waits for one gossip round, so keep the rounds short.
			Gossip: engine.GossipConfig{NewsInterval: 20 * time.Millisecond},
			Log:    slog.New(slog.DiscardHandler),
		})
	}
	t.Cleanup(c.stop)
	return c
}

// keep drops all but the first n nodes, as if the remaining nodes were permanently lost.
func (c *cluster) keep(n int) { c.cfg, c.nodes = c.cfg[:n], c.nodes[:n] }

func (c *cluster) start() {
	c.t.Helper()
	errs := make([]error, len(c.cfg))
	var wg sync.WaitGroup
	for i := range c.cfg { // in parallel, because Open blocks until a majority is running
		if c.nodes[i] == nil {
			wg.Go(func() { c.nodes[i], errs[i] = engine.Open(c.cfg[i]) })
		}
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) stop() {
	c.t.Helper()
	for i, n := range c.nodes {
		if n != nil {
			if err := n.Close(); err != nil {
				c.t.Error(err)
			}
			c.nodes[i] = nil
		}
	}
}

// firstNode returns the options of a client of the first node.
func (c *cluster) firstNode() []kgo.Opt {
	return []kgo.Opt{kgo.SeedBrokers(c.cfg[0].KafkaAddr), kgo.Dialer(c.t.Net.DialContext)}
}

func (c *cluster) client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	opts = append(opts, kgo.Dialer(c.t.Net.DialContext), kgo.AlwaysRetryEOF(), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for _, cfg := range c.cfg {
		opts = append(opts, kgo.SeedBrokers(cfg.KafkaAddr))
	}
	client, err := kgo.NewClient(opts...)
	if err != nil {
		c.t.Fatal(err)
	}
	return client
}

// produce writes the records [from, to) to every partition. Records beyond the stored ones are sent in batches that are
// large enough for shared segments.
func (c *cluster) produce(from, to int) {
	c.t.Helper()
	batchBytes := int32(8 << 10)
	if from >= stored {
		batchBytes = 20 << 10
	}
	client := c.client(kgo.ProducerBatchMaxBytes(batchBytes), kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	var list []*kgo.Record
	for n := from; n < to; n++ {
		for p := range int32(partitions) {
			list = append(list, record(p, n))
		}
	}
	c.awaitProducerID(client)
	if err := client.ProduceSync(c.ctx(), list...).FirstErr(); err != nil {
		c.t.Fatal(err)
	}
}

// awaitProducerID follows the first rule of package simtest.
func (c *cluster) awaitProducerID(client *kgo.Client) {
	c.await("the client has a producer id", func() bool {
		_, _, err := client.ProducerID(c.ctx())
		return err == nil
	})
}

func (c *cluster) ctx() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	c.t.Cleanup(cancel)
	return ctx
}

// holds checks that every partition has the first n records, unchanged.
func (c *cluster) holds(n int) {
	c.t.Helper()
	client := c.client(kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer client.Close()
	ctx, cancel := context.WithTimeout(c.ctx(), 20*time.Second)
	defer cancel()
	var next [partitions]int
	for read := 0; read < n*partitions; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			c.t.Fatalf("records lost: want %d per partition, read %v: %v", n, next, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			want := record(r.Partition, next[r.Partition])
			same := bytes.Equal(r.Key, want.Key) && bytes.Equal(r.Value, want.Value) &&
				r.Timestamp.Equal(want.Timestamp)
			if r.Offset != int64(next[r.Partition]) || !same || !reflect.DeepEqual(r.Headers, want.Headers) {
				c.t.Fatalf("partition %d: offset %d has key %q, want record %d", r.Partition, r.Offset, r.Key,
					next[r.Partition])
			}
			next[r.Partition]++
			read++
		})
	}
}

// await waits until a condition holds.
func (c *cluster) await(what string, done func() bool) {
	c.t.Helper()
	for ctx, tick := c.ctx(), time.Tick(10*time.Millisecond); !done(); {
		select {
		case <-tick:
		case <-ctx.Done():
			c.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (c *cluster) awaitLevel(level int) {
	c.t.Helper()
	for _, n := range c.nodes {
		c.await(fmt.Sprint("the cluster has level ", level), func() bool { return n.ClusterStatus().Level == level })
	}
}

// awaitReclaim waits until reclaim has brought each node's WAL within its budget.
func (c *cluster) awaitReclaim() {
	c.t.Helper()
	for _, n := range c.nodes {
		c.await("the WAL is within its budget", func() bool { return n.Status().LogBytes <= smallLog.BudgetBytes })
	}
}

// holdsGroup checks that the group has the offsets that withGroup committed.
func (c *cluster) holdsGroup() {
	c.t.Helper()
	client := c.client()
	defer client.Close()
	var offsets kadm.OffsetResponses
	var err error
	c.await("the group has a coordinator", func() bool { // Open returns before the elections
		offsets, err = kadm.NewClient(client).FetchOffsets(c.ctx(), group)
		return !errors.Is(err, kerr.CoordinatorNotAvailable)
	})
	if err != nil {
		c.t.Fatal(err)
	}
	for p := range int32(partitions) {
		if o, ok := offsets.Lookup(topic, p); !ok || o.Err != nil || o.At != committed {
			c.t.Errorf("partition %d: the group has %+v, want offset %d", p, o, committed)
		}
	}
}

// format returns the highest format of the nodes' directories.
func (c *cluster) format() (format int) {
	c.t.Helper()
	for _, cfg := range c.cfg {
		m, err := engine.ReadMeta(vfs.OS(), cfg.DataDir)
		if err != nil {
			c.t.Fatal(err)
		}
		format = max(format, m.Format)
	}
	return format
}

// shared lists the nodes' shared segments, which older versions cannot read.
func (c *cluster) shared() (files []string) {
	for _, cfg := range c.cfg {
		for _, home := range []string{".", "life-*"} {
			found, _ := filepath.Glob(filepath.Join(cfg.DataDir, home, "wal", "*.shared")) // the pattern is valid
			files = append(files, found...)
		}
	}
	return files
}

// unpack extracts testdata/commit/name.tar.zst into dir, and returns the time of its last file.
func unpack(t testing.TB, commit, name, dir string) (written time.Time) {
	t.Helper()
	f, err := os.Open(filepath.Join("testdata", commit, name+".tar.zst"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	plain, err := zstd.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	for files := tar.NewReader(plain); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return written
		} else if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(file, 0o755)
		} else if text, rerr := io.ReadAll(files); rerr != nil {
			err = rerr
		} else {
			written, err = h.ModTime, os.WriteFile(file, text, 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// oldCluster returns a stopped cluster on a copy of stored directories.
func oldCluster(t *simtest.T, commit, name string, nodes int) *cluster {
	t.Helper()
	dir := t.TempDir()
	unpack(t, commit, name, dir)
	c := newCluster(t, nodes)
	for i := range c.cfg {
		c.cfg[i].DataDir = filepath.Join(dir, c.cfg[i].DataDir)
	}
	return c
}

// commits lists the commits that wrote the files in testdata, each with the level of a new cluster and the number of
// cases at that commit.
var commits = []struct {
	hash         string
	level, cases int
}{{"c5677a4", 1, 5}, {"f48b346", 4, 10}, {"b6b370f", 8, 11}, {"c7d9b05", 10, 11}, {"12a275a", 12, 12}}

// TestOldData checks that current nodes open the directories of earlier versions, return every record and accept more.
// The directories must not use any new format until the cluster's level is raised. Every record must survive a reclaim
// of the WAL at the newest level, and a restart.
func TestOldData(t *testing.T) {
	for _, commit := range commits {
		for _, c := range cases[:commit.cases] {
			simtest.Parallel(t, commit.hash+"/"+c.name, func(t *simtest.T) {
				old := oldCluster(t, commit.hash, c.name, c.nodes)
				old.keep(c.nodes - c.lost)
				old.start()
				old.holds(stored)
				old.produce(stored, stored+more)
				old.awaitReclaim()
				old.stop()
				if format := old.format(); format != c.format {
					t.Errorf("the directories have format %d, want %d", format, c.format)
				}
				if shared := old.shared(); len(shared) > 0 && commit.level < metadata.LevelShared {
					t.Errorf("at level %d, the directories have shared segments: %v", commit.level, shared)
				}

				old.start()
				old.holds(stored + more)
				old.awaitLevel(commit.level)
				if _, err := old.nodes[0].Upgrade(old.ctx()); err != nil {
					t.Fatal(err)
				}
				old.awaitLevel(metadata.LevelNewest)
				old.produce(stored+more, 2*stored)
				old.awaitReclaim()
				old.stop()
				if len(old.shared()) == 0 {
					t.Error("at the newest level, the directories have no shared segment")
				}

				old.start()
				old.holds(2 * stored)
				if c.name == "groups" {
					old.holdsGroup()
				}
			})
		}
	}
}

// TestOldFeatures checks that stored transactions, compacted records, users, ACLs and quotas are whole and stay usable,
// at their own level and at the newest level.
func TestOldFeatures(t *testing.T) { forCommitsWithFeatures(t, checkOldFeatures) }

// forCommitsWithFeatures runs a subtest for each commit that has transactions and compaction.
func forCommitsWithFeatures(t *testing.T, test func(t *simtest.T, commit string)) {
	t.Parallel()
	for _, commit := range commits {
		if commit.level >= metadata.LevelTransactions {
			simtest.Parallel(t, commit.hash, func(t *simtest.T) { test(t, commit.hash) })
		}
	}
}

func checkOldFeatures(t *simtest.T, commit string) {
	c := oldCluster(t, commit, "features", 3)
	c.listenForLogins()
	check := func(ended int, version string) {
		c.start()
		c.holdsAccess()
		c.holdsGroup()
		c.holdsTable(version)
		c.transact(ended, ended+3)
		c.holdsLedger(ended + 3)
	}
	check(transactions, "stored")
	_, err := c.nodes[0].Upgrade(c.ctx())
	c.must(err)
	c.awaitLevel(metadata.LevelNewest)
	c.update("new")
	c.stop()
	check(transactions+3, "new")
}

// TestOldAgedData checks that sorted segments, hollow entries and the producers of many checkpoints are whole, before
// and after an upgrade. It starts a minute after the data was written, so that no producer has expired.
func TestOldAgedData(t *testing.T) {
	t.Parallel()
	for _, commit := range commits {
		if commit.level < metadata.LevelSorted {
			continue
		}
		simtest.Parallel(t, commit.hash, func(t *simtest.T) {
			dir := t.TempDir()
			written := unpack(t, commit.hash, "aged", dir)
			c := newClusterAt(t, 1, written.Add(time.Minute))
			c.cfg[0].DataDir = filepath.Join(dir, c.cfg[0].DataDir)
			found := surveyFiles(vfs.OS(), c.cfg[0].DataDir)
			if min(found.shared, found.sorted, found.hollowFrames) == 0 || found.checkpoints < checkpointsMin {
				t.Fatalf("the stored directory lacks a format: %+v", found)
			}
			check := func(producers, records int) {
				c.start()
				c.holds(records)
				c.holdsQuiet(producers)
				c.holdsSparse()
				c.holdsTable("stored")
				c.holdsLedger(transactions)
			}
			check(producers, stored)
			_, err := c.nodes[0].Upgrade(c.ctx())
			c.must(err)
			c.awaitLevel(metadata.LevelNewest)
			c.produceQuietly(producers)
			c.produce(stored, 2*stored)
			c.awaitReclaim()
			c.stop()
			check(producers+1, 2*stored)
		})
	}
}

// TestOldBackupWithGaps restores the backups that have a compacted topic and a topic with transactions.
func TestOldBackupWithGaps(t *testing.T) {
	forCommitsWithFeatures(t, func(t *simtest.T, commit string) {
		c, _ := restoreOld(t, commit)
		c.holdsTable("stored")
		c.transact(transactions, transactions+3)
		c.holdsLedger(transactions + 3)
	})
}

// restoreOld restores the backup of a commit into a new cluster, and checks the records and the group's offsets.
func restoreOld(t *simtest.T, commit string) (*cluster, backup.Place) {
	dir := t.TempDir()
	unpack(t, commit, "backup", dir)
	c := newCluster(t, 1)
	c.create(nil)
	c.awaitLevel(metadata.LevelNewest)
	place, err := backup.Open(c.ctx(), filepath.Join(dir, "backup"), "", true)
	c.must(err)
	_, err = backup.Restore(c.ctx(), place, backup.Target{Client: c.firstNode()})
	c.must(err)
	c.holds(stored)
	c.holdsGroup()
	return c, place
}

// TestOldBackup checks that the current version restores a backup of f48b346, with every record, the topic's configs
// and the group's offsets, and can add a new backup to the same location.
func TestOldBackup(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c, place := restoreOld(t, "f48b346")
		client := c.firstNode()
		c.produce(stored, stored+more)
		c.holds(stored + more)
		m, _, err := backup.Backup(c.ctx(), place, backup.Source{Client: client})
		if err != nil {
			t.Fatal(err)
		}
		if _, records, _ := m.Totals(); records != partitions*(stored+more) ||
			m.Topics[0].Configs["retention.ms"] != "-1" {
			t.Errorf("the next backup has %d records and configs %v", records, m.Topics[0].Configs)
		}
	})
}
