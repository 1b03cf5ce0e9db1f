package reclaim

import (
	"sync"
	"testing"
	"testing/synctest"

	"dyno/engine/ids"
	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/partition"
	"dyno/engine/store"
	"dyno/internal/iosched"
	"dyno/wal/vfs"
)

// The test hangs if offloading waits for the holes.
func TestPunchingDoesNotStopOffloading(t *testing.T) {
	f := newFixture(t, testSegment)
	list := f.fillTurns(40, largeBatch, largeBatch)
	must(t, f.emptyAll(t))
	_, err := list[0].DeleteRecords(t.Context(), 40)
	must(t, err)
	f.retention.Round(t.Context())
	punching, resume := make(chan struct{}), make(chan struct{})
	began := sync.OnceFunc(func() { close(punching) })
	f.inject(func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpPunch {
			began()
			<-resume
		}
		return vfs.Fault{}
	})
	f.offloader.inLoop = true
	must(t, f.emptyAll(t))
	<-punching
	before := f.offloader.Stats().Segments
	f.fillTurns(40, largeBatch, largeBatch)
	must(t, f.emptyAll(t))
	close(resume)
	must(t, f.offloader.awaitCollect())
	if f.offloader.Stats().Segments == before {
		t.Error("no segment was offloaded")
	}
	must(t, f.emptyAll(t))
	must(t, f.offloader.awaitCollect())
	f.Verify(list[0], 40, 80)
	f.Verify(list[1], 0, 80)
}

// While freeing space takes long and the dead space is beyond its bound, the scheduler knows the pressure. The pressure
// ends with that work.
func TestSlowFreeingReportsPressure(t *testing.T) {
	f, disk := newFixture(t, testSegment), iosched.New(iosched.Limits{})
	defer disk.Close()
	f.offloader.cfg.Scheduler = disk
	f.Storage.Shared.Bounds = &store.SharedBounds{DeadBytesMax: f.offloader.DeadBytesMax}
	list := f.fillTurns(80, largeBatch, smallBatch)
	must(t, f.emptyAll(t))
	_, err := list[0].DeleteRecords(t.Context(), 80)
	must(t, err)
	f.retention.Round(t.Context())
	punching, resume := make(chan struct{}), make(chan struct{})
	began := sync.OnceFunc(func() { close(punching) })
	f.inject(func(c vfs.Call) vfs.Fault {
		if c.Op == vfs.OpPunch {
			began()
			<-resume
		}
		return vfs.Fault{}
	})
	f.offloader.inLoop = true
	must(t, f.offloader.collect(t.Context()))
	<-punching
	f.offloader.collectedAt = f.offloader.collectedAt.Add(-collectDelayMax)
	must(t, f.offloader.collect(t.Context()))
	during := disk.DeadSpace()
	close(resume)
	must(t, f.offloader.awaitCollect())
	if after := disk.DeadSpace(); during != 1 || after != 0 {
		t.Errorf("the pressure is %v while space is freed, and %v afterwards", during, after)
	}
}

// The files and the allowed dead space together stay within twice the stored batches, also if holes leave large rims.
func TestRimsLeaveLessRoomForDeadSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const segmentBytes = 64 << 10
		f := newFixture(t, segmentBytes)
		f.offloader.cfg.MayShare = func() bool { return false }
		r := f.Host(hostingtest.Spec(0))
		f.Fill(r, 600, 5000)
		must(t, f.offloader.Offload(r, r.AppliedIndex()))
		must(t, r.Files.Seal(r.CheckpointState()))
		_, err := r.Files.Hollow(r.Files.Last(), store.Hollowing{
			Covers:  func(index ids.LogIndex, _, _ ids.Offset) bool { return index%4 == 0 },
			Remains: new(partition.Obsolete).Hollow,
		})
		must(t, err)
		u, dead := r.Files.Usage(), f.offloader.DeadBytesMax()
		used := u.DataBytes + u.RimBytes + u.IndexBytes + dead + overheadSegments*segmentBytes
		if u.RimBytes <= lateSegments*segmentBytes || used > 2*u.DataBytes {
			t.Errorf("%+v and %d bytes of dead space take %d bytes", u, dead, used)
		}
	})
}
