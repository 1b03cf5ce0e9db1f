package reclaim

import (
	"sync"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/hosting/hostingtest"
	"dyno/wal/vfs"
)

// The WAL of these tests has a busy partition and a quiet partition, and far more entries than its budget.
const replayBudget, replaySegment = 1000, 64 << 10

var replayRecords = []ids.Offset{4500, 300}

func crowdedWAL(t *testing.T) *vfs.Mem {
	f := newFixture(t, replaySegment)
	for p, records := range replayRecords {
		f.Fill(f.Host(hostingtest.Spec(p)), int(records), 0)
	}
	must(t, f.Stop())
	return f.mem
}

// replay opens the replicas as a starting node does. It returns the most entries that a replica has held in memory.
func (f *fixture) replay(t testing.TB) (peak ids.LogIndex) {
	f.offloader.cfg.Index = NewIndexBudget(f.Storage.WAL, func() int64 { return replayBudget * entryCost })
	replay := f.offloader.BeginReplay()
	f.Attach(hosting.Config{Node: 1, Storage: f.Storage, Raft: f.Raft, OnReplay: func(r *hosting.Replica, done bool) {
		peak = max(peak, r.AppliedIndex()-r.Files.Last())
		replay.Offload(r, done)
	}})
	for p := range replayRecords {
		f.Host(hostingtest.Spec(p))
	}
	must(t, replay.End(t.Context()))
	return peak
}

func (f *fixture) verifyReplayed() {
	for p, r := range f.List() {
		f.Verify(r, 0, replayRecords[p])
	}
}

func TestReplayOffloadsInPieces(t *testing.T) { checkReplayMemory(t, crowdedWAL(t)) }

func checkReplayMemory(t testing.TB, disk *vfs.Mem) {
	f := startFixture(t, disk, replaySegment)
	peak := f.replay(t)
	entries, _ := f.Storage.WAL.Live()
	// The replay applies up to 1024 entries at a time.
	if peak > replayBudget/2+1024 || entries > replayBudget/2 || f.offloader.Stats().Entries > 10 {
		t.Fatalf("a replica held %d entries, and the WAL keeps %d: %+v", peak, entries, f.offloader.Stats())
	}
	f.verifyReplayed()
}

// TestPowerCutDuringReplay cuts the power at each sync and rename of a start that offloads, and starts again.
func TestPowerCutDuringReplay(t *testing.T) {
	f := startFixture(t, crowdedWAL(t), replaySegment)
	var mu sync.Mutex
	var disks []*vfs.Mem
	stop := f.inject(func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpDatasync || c.Op == vfs.OpSyncDir || c.Op == vfs.OpRename {
			mu.Lock()
			defer mu.Unlock()
			disks = append(disks, f.mem.Crash(uint64(len(disks))))
		}
		return vfs.Fault{}
	})
	f.replay(t)
	stop()
	must(t, f.Stop())
	for _, disk := range disks {
		f := startFixture(t, disk, replaySegment)
		f.replay(t)
		f.verifyReplayed()
		must(t, f.Stop())
	}
}
