package simulation

import (
	"context"
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine"
	"dyno/wal"
)

// These tests run whole nodes on limited disks, and log their figures. The figures vary between runs, so a bound is up
// to twice the usual figure.

// p99Max bounds the p99 beside background work and after faults. Without pacing, the p99 is several times as high.
const p99Max = 100 * ms

// p99MaxAt bounds the p99 of a steady load, by its share of the disk's bandwidth.
var p99MaxAt = map[float64]time.Duration{0.25: 30 * ms, 0.5: 45 * ms, 0.75: 90 * ms}

// fillWAL waits until the load has written the WAL's budget.
func (r *rig) fillWAL() {
	records := r.wal.BudgetBytes / int64(r.recordBytes)
	r.await("the filling of the WAL", func() bool { return r.main.acked.Load() > records })
}

func TestLongLimitedDiskLatency(t *testing.T) {
	skipUnlessLong(t)
	for _, nodes := range []int{1, 3} {
		for _, share := range []float64{0.25, 0.5, 0.75} {
			t.Run(fmt.Sprintf("%d nodes at %v", nodes, share), func(t *testing.T) {
				cloudSetup(nodes).run(t, func(r *rig) {
					defer r.main.offer(share)()
					r.fillWAL()
					r.pause(5 * time.Second) // the node learns the limit at its first offload
					f := r.measureFor("past the budget", 10*time.Second)
					if f.p99 > p99MaxAt[share] || f.produced < 0.98*share {
						r.test.Errorf("want a p99 of at most %v at the offered rate", p99MaxAt[share])
					}
					// The p50 is 33 to 34 ms. If a worker holds proposals while commits are spaced, it is 36 to 37 ms.
					if p50Max := 35*ms + ms/2; nodes == 1 && f.p50 > p50Max {
						r.test.Errorf("want a p50 of at most %v", p50Max)
					}
					if perByte := f.used / f.produced; share == 0.75 && perByte > 1.25 {
						r.test.Errorf("the disk moved %.2f bytes per byte, want at most 1.25", perByte)
					}
				})
			})
		}
	}
}

// catchUpShare returns the part of the bandwidth beside the commits that catch-up has used, on the node that limits it.
func (f figures) catchUpShare() float64 {
	return max(f.first["catch_up"]/(1-f.first["commit"]), f.last["catch_up"]/(1-f.last["commit"]))
}

// catchUp stops the last node for a while, and returns the figures of its return.
func (r *rig) catchUp(away time.Duration, load float64) (f figures) {
	late := r.c.nodes[r.nodes-1]
	r.must(late.stop())
	r.pause(away)
	late.start()
	r.await("the start", func() bool { return !late.starting() })
	lag := func() float64 {
		return float64((r.main.acked.Load() - r.stored(late.id, "main")) * int64(r.recordBytes))
	}
	lacks := lag()
	f = r.measure("catch-up", func() {
		r.await("the catch-up", func() bool { return lag() < load*r.disk.BytesPerSecond/10 })
	})
	r.test.Logf("the lag of %.0f MB fell at %.1f MB/s", lacks/1e6, lacks/1e6/f.seconds)
	return f
}

// move moves a topic of the given size from the first node to the last node. The load begins when the topic is full.
func (r *rig) move(bytes, load float64) (quiet, f figures) {
	cl, err := r.newClient(r.newHost())
	r.must(err)
	defer cl.Close()
	moved := r.newStream(cl, "moved", max(1, r.partitions/10), func(int) []int32 { return []int32{1} })
	stop := moved.offer(0.5)
	r.pause(time.Duration(bytes / 0.5 / r.disk.BytesPerSecond * 1e9))
	stop()
	defer r.main.offer(load)()
	r.fillWAL()
	quiet = r.measureFor("quiet", 2*time.Second)
	var req kadm.AlterPartitionAssignmentsReq
	for p := range moved.next {
		req.Assign(moved.topic, int32(p), []int32{int32(r.nodes)})
	}
	resp, err := r.admin.AlterPartitionAssignments(r.timeout(), req)
	r.must(err)
	r.must(resp.Error())
	r.await("the start of the move", func() bool { return r.stored(r.nodes, moved.topic) > 0 })
	lacks := float64((moved.acked.Load() - r.stored(r.nodes, moved.topic)) * int64(r.recordBytes))
	f = r.measure("move", func() {
		r.await("the move", func() bool { return r.stored(r.nodes, moved.topic) == moved.acked.Load() })
	})
	r.test.Logf("moved %.0f MB at %.1f MB/s", lacks/1e6, lacks/1e6/f.seconds)
	return quiet, f
}

func (r *rig) wantUndisturbed(quiet, f figures) {
	r.test.Helper()
	share := f.catchUpShare()
	r.test.Logf("%.2f of the spare bandwidth at %.1f times the quiet p99", share, float64(f.p99)/float64(quiet.p99))
	if p99Max := 2 * p99MaxAt[0.25]; f.p99 > p99Max || share < 0.6 {
		r.test.Errorf("want 0.6 of the spare bandwidth at a p99 of at most %v", p99Max)
	}
}

func TestLongLimitedDiskCatchUp(t *testing.T) {
	skipUnlessLong(t)
	cloudSetup(3).run(t, func(r *rig) {
		defer r.main.offer(0.25)()
		r.fillWAL()
		quiet := r.measureFor("quiet", 2*time.Second)
		r.wantUndisturbed(quiet, r.catchUp(8*time.Second, 0.25))
	})
}

func TestLongLimitedDiskMove(t *testing.T) {
	skipUnlessLong(t)
	cloudSetup(3).run(t, func(r *rig) { r.wantUndisturbed(r.move(60e6, 0.25)) })
}

// The leaders have fast disks, so only the follower can hold the move back. Its queue for that is small.
func TestLongLimitedDiskMoveFromFastDisks(t *testing.T) {
	skipUnlessLong(t)
	s := cloudSetup(3)
	s.partitions, s.recordBytes, s.memoryBytes = 40, 16<<10, 256<<20
	s.run(t, func(r *rig) {
		fast := r.disk
		fast.BytesPerSecond, fast.OpsPerSecond = 20*fast.BytesPerSecond, 0
		r.diskOf(1).SetLimits(fast)
		r.diskOf(2).SetLimits(fast)
		if _, f := r.move(200e6, 0.25); f.p99 > p99Max || f.last["unpaced"] > 0 {
			r.test.Errorf("want a p99 of at most %v, and no append that overflows the follower's queue", p99Max)
		}
	})
}

// The leaders read the small batches of many partitions from unsorted shared segments.
func TestLongLimitedDiskCatchUpOfSmallBatches(t *testing.T) {
	skipUnlessLong(t)
	s := cloudSetup(3)
	s.partitions = 50
	s.wal = engine.WALConfig{SegmentBytes: 2 << 20, BudgetBytes: 8 << 20, TailBytes: 1 << 20, SortAfter: time.Hour}
	s.run(t, func(r *rig) {
		defer r.main.offer(0.08)()
		r.fillWAL()
		if f := r.catchUp(8*time.Second, 0.08); f.seconds > 4 || f.p99 > p99Max {
			r.test.Errorf("want a catch-up within 4 s, at a p99 of at most %v", p99Max)
		}
	})
}

// Without pacing, a cold consumer's reads queue in front of the commits.
func TestUnpacedNodeDelaysNoWork(t *testing.T) {
	s := smallSetup(1)
	s.unpaced, s.disk.CacheBytes = true, 1<<20
	s.run(t, func(r *rig) {
		defer r.main.offer(0.25)()
		r.fillWAL()
		stop := r.readCold()
		f := r.measureFor("beside a consumer", 2*time.Second)
		stop()
		page, err := r.request(r.timeout(), "GET", 1, "/metrics")
		r.must(err)
		waits := regexp.MustCompile(`(?m)^dyno_disk_wait_seconds_total\S* (.*)$`).FindAllSubmatch(page, -1)
		hasWaited := func(match [][]byte) bool { return string(match[1]) != "0" }
		if len(waits) == 0 || slices.ContainsFunc(waits, hasWaited) || f.first["consumer"] == 0 {
			r.test.Errorf("want reads that are counted and do not wait: %q", waits)
		}
	})
}

// A follower that returns leaves the commits of the other nodes alone, and soon leads again.
func TestLimitedDisk(t *testing.T) {
	smallSetup(3).run(t, func(r *rig) {
		stop := r.main.offer(0.125)
		defer stop()
		r.fillWAL()
		if f := r.catchUp(2*time.Second, 0.125); f.p50 > 25*ms || f.first["catch_up"] == 0 {
			r.test.Error("want a p50 of at most 25 ms, and reads that wait for the scheduler")
		}
		stop()
		r.awaitPreferredLeaders()
	})
}

// withoutElection calls f, and fails if an election happens meanwhile.
func (r *rig) withoutElection(f func()) {
	r.test.Helper()
	before := r.elections.Load()
	if f(); r.elections.Load() > before {
		r.test.Errorf("%d elections", r.elections.Load()-before)
	}
}

// The WAL's queue holds many seconds of this disk, and a Raft worker must not wait for room in it.
func TestOverloadHoldsNoElection(t *testing.T) {
	s := smallSetup(3)
	s.disk.BytesPerSecond, s.disk.OpsPerSecond, s.recordBytes = 1e6, 300, 32<<10
	s.wal.SegmentBytes, s.wal.BudgetBytes, s.wal.Space = 8<<20, 64<<20, wal.SpaceAllocated
	s.run(t, func(r *rig) {
		defer r.main.offer(4)()
		defer r.scaleDisks(10)
		r.withoutElection(func() {
			r.pause(8 * time.Second)
			slow := r.disk
			slow.BytesPerSecond *= 0.4 // each frame then takes longer than an election timeout
			// Late commits on all nodes show the overload. Without them, node 1 would rightly give up leading.
			r.scaleDisks(0.4)
			r.pause(6 * time.Second)
			r.scaleDisks(4)
			r.diskOf(1).SetLimits(slow)
			r.pause(10 * time.Second)
		})
	})
}

// readCold reads the main topic from its start again and again, until the returned function is called. That function
// returns the share of one disk's bandwidth that the consumer got from each node.
func (r *rig) readCold() (stop func() float64) {
	ctx, cancel := context.WithCancel(context.Background())
	start, end, done := time.Now(), r.main.acked.Load(), make(chan float64)
	go func() {
		var read int64
		for ctx.Err() == nil {
			cl, err := r.newClient(r.newHost(), kgo.ConsumeTopics("main"), kgo.RequestTimeoutOverhead(time.Minute),
				kgo.FetchMaxPartitionBytes(16<<10)) // a fetch of the default size would outlast the measurement
			if err != nil {
				r.test.Error(err)
				break
			}
			for goal := read + end; read < goal && ctx.Err() == nil; {
				read += int64(cl.PollFetches(ctx).NumRecords())
			}
			cl.Close()
		}
		done <- float64(read) * float64(r.recordBytes) / time.Since(start).Seconds() / r.disk.BytesPerSecond
	}()
	return func() float64 {
		cancel()
		return <-done / float64(r.nodes)
	}
}

func TestLongLimitedDiskFalls(t *testing.T) {
	skipUnlessLong(t)
	cloudSetup(3).run(t, func(r *rig) {
		defer r.main.offer(0.25)()
		r.fillWAL()
		r.withoutElection(func() {
			r.scaleDisks(0.1)
			if f := r.measureFor("at a tenth", 10*time.Second); f.produced < 0.05 {
				r.test.Error("want half of the lower limit for the producer")
			}
			r.scaleDisks(1)
			r.measureFor("the return", 10*time.Second)
			if f := r.measureFor("afterwards", 5*time.Second); f.p99 > p99Max {
				r.test.Errorf("want a p99 of at most %v", p99Max)
			}
		})
	})
}

// Producers offer twice the disk for ten minutes, and a follower returns after the first minute.
func TestLongLimitedDiskOverload(t *testing.T) {
	skipUnlessLong(t)
	s := smallSetup(3)
	s.disk.BytesPerSecond, s.disk.OpsPerSecond, s.disk.CacheBytes, s.recordBytes = 2e6, 300, 16<<20, 32<<10
	s.wal.SegmentBytes, s.wal.BudgetBytes, s.memoryBytes = 4<<20, 16<<20, 256<<20
	s.configs = []string{"retention.bytes", "8388608", "segment.bytes", "2097152"}
	s.run(t, func(r *rig) {
		stop := r.main.offer(2)
		defer stop()
		var heap []uint64
		minute := func() {
			if f := r.measureFor("a minute", time.Minute); f.produced < 0.5 {
				r.test.Error("want half of the disk for the producer")
			}
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			heap = append(heap, m.HeapAlloc>>20)
		}
		r.withoutElection(func() {
			for range 9 {
				minute()
			}
		})
		starts, err := r.admin.ListStartOffsets(r.timeout(), "main")
		r.must(err)
		retained := r.main.acked.Load()
		starts.Each(func(o kadm.ListedOffset) { retained -= o.Offset })
		retained *= int64(r.recordBytes)
		r.test.Logf("retained %d MiB; MiB of the heap, with the disks: %v", retained>>20, heap)
		if retained > 2*int64(r.partitions)*8<<20 || slices.Max(heap) > heap[1]*3/2 {
			r.test.Error("want at most twice the retention's limit, and a heap that does not grow")
		}
		late := r.c.nodes[2]
		late.cutPower()
		r.pause(5 * time.Second)
		late.start()
		r.await("the start", func() bool { return !late.starting() })
		before := r.stored(late.id, "main")
		minute()
		gained := float64(r.stored(late.id, "main")-before) * float64(r.recordBytes) / 60 / r.disk.BytesPerSecond
		if r.test.Logf("the follower stored %.2f of its disk", gained); gained < 0.1 {
			r.test.Error("want a tenth of the disk for the follower")
		}
		stop()
		r.await("the catch-up", func() bool { return r.stored(late.id, "main") == r.main.acked.Load() })
	})
}

// A cold consumer runs beside the producer, with a small page cache or with wrong limits.
func TestLongLimitedDiskMisfits(t *testing.T) {
	skipUnlessLong(t)
	for name, change := range map[string]func(*setup){
		"right":       func(*setup) {},
		"small cache": func(s *setup) { s.disk.CacheBytes = 2 << 20 },
		"stated high": func(s *setup) { s.stated = engine.DiskConfig{BytesPerSecond: 200e6, OpsPerSecond: 30_000} },
		"stated low":  func(s *setup) { s.stated = engine.DiskConfig{BytesPerSecond: 2e6, OpsPerSecond: 300} },
	} {
		t.Run(name, func(t *testing.T) {
			s := cloudSetup(1)
			s.disk.CacheBytes = 64 << 20
			change(&s)
			s.run(t, func(r *rig) {
				defer r.main.offer(0.25)()
				r.fillWAL()
				r.measureFor("quiet", 5*time.Second)
				stop := r.readCold()
				f := r.measureFor("beside a consumer", 5*time.Second)
				share := stop()
				if r.test.Logf("the consumer got %.2f of the disk", share); f.p99 > 100*ms || share < 0.05 {
					r.test.Error("want a p99 of at most 100 ms, and a twentieth of the disk for the consumer")
				}
			})
		})
	}
}

// Producers offer more than the disk takes while half of the stored batches, which alternate with the other half, must
// be erased.
func TestErasureKeepsItsDeadline(t *testing.T) {
	s := smallSetup(1)
	s.disk.BytesPerSecond, s.disk.OpsPerSecond, s.eraseWithin = 2e6, 600, 80*time.Second
	s.run(t, func(r *rig) {
		cl, err := r.newClient(r.newHost())
		r.must(err)
		defer cl.Close()
		stopDoomed := r.newStream(cl, "doomed", s.partitions, func(int) []int32 { return []int32{1} }).offer(0.35)
		stop := r.main.offer(0.35)
		r.pause(15 * time.Second)
		stopDoomed()
		stop()
		defer r.main.offer(1)()
		_, err = r.admin.DeleteTopic(r.timeout(), "doomed")
		r.must(err)
		f := r.measure("erasure", func() {
			r.await("the erasure", func() bool { r.pause(time.Second); return r.diskUse(1)["erasures"] > 0 })
		})
		if f.seconds > s.eraseWithin.Seconds() || f.produced < 0.5 {
			r.test.Errorf("want an erasure within %v, and half of the disk for the producer", s.eraseWithin)
		}
	})
}
