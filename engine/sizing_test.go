package engine

import (
	"errors"
	"math"
	"path"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/internal/datadir"
	"dyno/engine/internal/memory"
	"dyno/wal/vfs"
)

const memoryMin = memory.LimitMin

func TestMemoryLimit(t *testing.T) {
	for _, c := range []struct {
		runtime int64
		cgroup  uint64
		err     error
		want    int64
	}{
		{math.MaxInt64, 0, errors.New("no limit"), math.MaxInt64},
		{450e6, 0, errors.New("no limit"), 450e6},
		{math.MaxInt64, 1000e6, nil, 850e6},
		{1000e6, 1000e6, nil, 850e6},
		{450e6, 1000e6, nil, 450e6},
		{450e6, math.MaxUint64, nil, 450e6},
	} {
		if got := memoryLimit(c.runtime, func() (uint64, error) { return c.cgroup, c.err }); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

// A node starts with any memory limit, and the Kafka server gets the derived budgets.
func TestLittleMemoryLimitsFetches(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newTestNode(t, largeLog, func(c *Config) { c.Limits.MemoryBytes = 1 })
		id := b.topic("t", 1).ID
		cl := b.client(byName())
		for n := range uint64(3) {
			wantCode(t, "produce", b.rawProduce(cl, "t", 0, testBatch(n, 400_000)).ErrorCode, nil)
		}
		req := fetchRequest("t", id, 0, 0)
		req.MaxBytes, req.Topics[0].Partitions[0].PartitionMaxBytes = 50<<20, 50<<20
		resp, err := req.RequestWith(testCtx(t), cl.Broker(1))
		if err != nil {
			t.Fatal(err)
		}
		if n := len(resp.Topics[0].Partitions[0].RecordBatches); n == 0 || n > memoryMin/64 {
			t.Errorf("the response has %d bytes of records", n)
		}
	})
}

func TestDefaultsFitTheDisk(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for name, c := range map[string]struct {
		disk, stored          int64
		given                 WALConfig
		segment, budget, file int64
		warns                 bool
	}{
		"large":        {disk: 32 * gib, segment: 64 * mib, budget: 4 * gib},
		"8 GiB":        {disk: 8 * gib, segment: 64 * mib, budget: gib, file: 64 * mib},
		"2,000 MiB":    {disk: 2000 * mib, segment: 16 * mib, budget: 250 * mib, file: 2000 * mib / 128},
		"tiny":         {disk: 40 * mib, segment: 4 * mib, budget: 8 * mib, file: mib},
		"old segments": {disk: 512 * mib, stored: 16 * mib, segment: 16 * mib, budget: 64 * mib, file: 4 * mib},
		"given segment": {disk: gib, given: WALConfig{SegmentBytes: 128 * mib}, segment: 128 * mib, budget: 256 * mib,
			file: 8 * mib},
		"given budget": {disk: gib, given: WALConfig{BudgetBytes: 4 * gib}, segment: 16 * mib, budget: 4 * gib,
			file: 8 * mib, warns: true},
	} {
		mem, logs := vfs.NewMem(1), &logBuffer{}
		err := Format(mem, testDir, "bed", 1)
		if err == nil && c.stored > 0 {
			err = datadir.WriteFile(mem, path.Join(testDir, datadir.WALDir), "00000000000000ff.wal",
				make([]byte, c.stored))
		}
		dir, openErr := datadir.Open(mem, testDir, "", 0)
		if err = errors.Join(err, openErr); err != nil {
			t.Fatal(err)
		}
		mem.SetRoom(c.disk)
		cfg := Config{FS: mem, WAL: c.given, Log: logs.logger()}
		cfg.setDefaults()
		cfg.fitDisk(c.given, dir)
		file, warned := fileBytesMax(mem, testDir), logs.contains("wal.budget_bytes is too large for the disk")
		if cfg.WAL.SegmentBytes != c.segment || cfg.WAL.BudgetBytes != c.budget || file != c.file || warned != c.warns {
			t.Errorf("%s: %+v, files of %d bytes, warned: %v", name, cfg.WAL, file, warned)
		}
	}
}

// With default settings, retention keeps a small disk from filling, although a file of segment.bytes would not fit.
func TestRetentionKeepsUpOnASmallDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newSmallDiskNode(t, 6<<20, func(c *Config) { c.WAL.BudgetBytes = 0 })
		b.topic("t", 1, "retention.bytes", "1500000")
		cl := b.client(byName())
		for n := range uint64(300) {
			wantCode(t, "produce", b.rawProduce(cl, "t", 0, testBatch(n, 30_000)).ErrorCode, nil)
			time.Sleep(b.cfg.Limits.RetentionEvery / 10)
		}
	})
}

// The queue to a peer holds the write in progress, which the peer may have acknowledged already, and the next send
// window. Each window may be exceeded by one message.
func TestPeerQueueOfASmallNodeHoldsTwoWindows(t *testing.T) {
	for limit := int64(memoryMin); limit < 512<<20; limit += 1 << 20 {
		n := Node{memory: memory.Divide(memory.Node{Limit: limit, WorkersMax: 1, SegmentBytes: segmentBytesDefault,
			HasPeers: true})}
		if window := n.sendBytes() / 2; n.memory.PeerQueue < 2*(window+messageBytes) {
			t.Fatalf("limit %d: a queue of %d bytes cannot hold two windows of %d", limit, n.memory.PeerQueue, window)
		}
	}
}
