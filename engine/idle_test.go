package engine

import (
	"testing"
	"testing/synctest"
	"time"

	"dyno/wal/vfs"
)

// An idle broker with many partitions and a connected client wakes no worker and does not use the disk, except for its
// scrub. The test watches for longer than the period of any loop.
func TestIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk *vfs.Faulty
		b := newTestNode(t, faulty(nil, &disk), func(c *Config) { c.Scrub.Off = true })
		b.topic("idle", 50)
		b.produce("idle", 7, "a")
		if err := b.client().Ping(testCtx(t)); err != nil {
			t.Fatal(err)
		}
		type work struct{ drains, appends, syncs, writes, calls uint64 }
		after := func(d time.Duration) work {
			time.Sleep(d)
			synctest.Wait()
			raft, log := b.node.raft.Stats(), b.node.log.Stats()
			return work{raft.Drains, raft.Appends, uint64(log.Syncs), uint64(log.Writes), uint64(disk.Calls())}
		}
		// The first round of retention writes one clock command, because the partition has a producer.
		if before, now := after(time.Minute), after(5*time.Minute); before != now {
			t.Errorf("work while idle: %+v, before %+v", now, before)
		}
		b.produce("idle", 7, "b")
		b.wantValues("idle", 7, 0, "a", "b")
	})
}
