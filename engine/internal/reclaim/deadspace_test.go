package reclaim

import (
	"sync"
	"testing"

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
