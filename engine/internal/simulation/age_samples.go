package simulation

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"runtime"
	"slices"
	"strings"
	"time"

	"dyno/engine"
	"dyno/internal/aging"
	"dyno/internal/sleep"
)

// sample holds the measurements of one epoch. Each is the sum over all nodes.
type sample struct {
	stored                      aging.Stored
	heap, objects               sites
	goroutines                  int64
	files, openFiles, diskBytes int64 // the peaks
	busy                        work  // for 1,000 records
	idle                        work  // only in ageRun.rests
	afterCut, afterStop         restart
}

// work counts what the nodes have done. Each count is the same in every run of a seed.
type work struct {
	allocations, allocatedBytes        sites
	diskCalls, diskBytes, networkBytes int64
}

func (r *ageRun) countWork() work {
	disks := r.c.meters.sum()
	w := work{diskCalls: disks.calls, diskBytes: disks.read + disks.written, networkBytes: r.t.delivered.Load()}
	w.allocations, w.allocatedBytes = r.census.allocations()
	return w
}

func (w work) since(earlier work) work {
	return work{w.allocations.minus(earlier.allocations), w.allocatedBytes.minus(earlier.allocatedBytes),
		w.diskCalls - earlier.diskCalls, w.diskBytes - earlier.diskBytes, w.networkBytes - earlier.networkBytes}
}

func (s sites) minus(earlier sites) sites {
	rest := maps.Clone(s)
	for name, n := range earlier {
		rest[name] -= n
		if rest[name] == 0 {
			delete(rest, name)
		}
	}
	return rest
}

// perThousand divides the work, whose maps it changes, by thousands of records.
func (w work) perThousand(records int64) work {
	for _, s := range []sites{w.allocations, w.allocatedBytes} {
		for name := range s {
			s[name] = s[name] * 1000 / records
		}
	}
	for _, n := range []*int64{&w.diskCalls, &w.diskBytes, &w.networkBytes} {
		*n = *n * 1000 / records
	}
	return w
}

const (
	// restTime is the time without requests after which the records and the visitors that can expire have expired.
	restTime = 150 * time.Second
	// Idle work is then counted in idleWindows periods of idleTime. Each period includes every frequent task.
	idleWindows = 3
	idleTime    = 10 * time.Second
)

// measureIdleWork lets the nodes rest, and returns the least work of several periods. The other periods may have had a
// task that runs seldom. Nodes that have restarted check their files at different times, so each disk has its own least
// period.
func (r *ageRun) measureIdleWork(ctx context.Context) (least work) {
	sleep.For(ctx, restTime)
	calls, moved := make([][]int64, r.cfg.Nodes), make([][]int64, r.cfg.Nodes) // by node and period
	for window := range idleWindows {
		r.census.collect(nil)
		began, before := r.countWork(), make([]diskCounts, r.cfg.Nodes)
		for i := range r.c.meters {
			before[i] = r.c.meters[i].counts()
		}
		sleep.For(ctx, idleTime)
		for i := range r.c.meters {
			c := r.c.meters[i].counts()
			calls[i] = append(calls[i], c.calls-before[i].calls)
			moved[i] = append(moved[i], c.read+c.written-before[i].read-before[i].written)
		}
		w := r.countWork().since(began)
		if window == 0 {
			least = w
		}
		if w.allocations.sum() < least.allocations.sum() {
			least.allocations = w.allocations
		}
		if w.allocatedBytes.sum() < least.allocatedBytes.sum() {
			least.allocatedBytes = w.allocatedBytes
		}
		least.networkBytes = min(least.networkBytes, w.networkBytes)
	}
	least.diskCalls, least.diskBytes = sumOfLeast(calls), sumOfLeast(moved)
	return least
}

func sumOfLeast(lists [][]int64) (sum int64) {
	for _, list := range lists {
		sum += slices.Min(list)
	}
	return sum
}

// scrape reads each node's metrics and the cluster's health, so that their labels and histories age too.
func (r *ageRun) scrape(ctx context.Context) error {
	for _, n := range r.c.founders {
		for _, route := range []string{"/metrics", "/cluster/health"} {
			c, err := r.c.net.Host(firstClient).Dial(ctx, addr(n.id, 9292))
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(c, "GET %s HTTP/1.0\r\nHost: %s\r\n\r\n", route, addr(n.id, 9292))
			answer, readErr := io.ReadAll(c)
			err = errors.Join(err, readErr, c.Close())
			if err != nil || !bytes.HasPrefix(answer, []byte("HTTP/1.0 200")) {
				return errors.Join(fmt.Errorf("get %s of node %d: %.200q", route, n.id, answer), err)
			}
		}
	}
	return nil
}

// measureState measures what the nodes hold.
func (r *ageRun) measureState(s *sample) {
	s.stored = r.load.Stored()
	s.objects, s.heap = r.census.live()
	s.goroutines = int64(runtime.NumGoroutine())
}

// notePeaks updates the peaks of the current epoch.
func (r *ageRun) notePeaks() {
	var files, diskBytes int64
	for _, n := range r.c.founders {
		files += int64(strings.Count(n.currentDisk().Tree(), "\n"))
		diskBytes += n.usedBytes()
	}
	s := &r.current
	s.files, s.diskBytes = max(s.files, files), max(s.diskBytes, diskBytes)
	s.openFiles = max(s.openFiles, r.c.meters.sum().open)
}

// restart is the cost of a start, until all nodes serve and their coordinators have loaded their state.
type restart struct {
	allocatedBytes sites // an upper bound of the heap's peak
	heap, objects  sites
	readBytes      int64
}

// loadTime is the time in which the replicas of serving nodes elect leaders, and the coordinators load their state.
const loadTime = 500 * time.Millisecond

// measureQuietRestarts repeats measureRestarts if a round of compaction on the aged nodes has added its allocations.
func (r *ageRun) measureQuietRestarts(ctx context.Context, s *sample) error {
	const attemptsMax, roundBytesMin, roundTime = 3, 1 << 20, 5 * time.Second
	for attempt := 1; ; attempt++ {
		read := r.c.meters.sum().read
		err := r.measureRestarts(ctx, s)
		quiet := r.cfg.Kind != aging.Compacting || r.c.meters.sum().read-read < roundBytesMin
		if err != nil || quiet || attempt == attemptsMax {
			return err
		}
		sleep.For(ctx, roundTime)
	}
}

// measureRestarts starts a second cluster on copies of the disks, as a power cut would leave them. It then stops that
// cluster and starts it again. The aged nodes keep running, and thus keep what they have leaked.
func (r *ageRun) measureRestarts(ctx context.Context, s *sample) error {
	c, err := r.newCluster()
	if err != nil {
		return err
	}
	c.diskLimits = nil // the aged nodes would catch up during a slow start
	// Background work is not a part of the start.
	c.configs["log.cleaner.io.max.bytes.per.second"] = "1"
	scaled := c.configure
	c.configure = func(cfg *engine.Config) {
		scaled(cfg)
		cfg.WAL.SortAfter = time.Hour
		cfg.Limits.RetentionEvery = time.Hour
		cfg.Scrub.Off = true
		// Steady and Growing always have dead space. Its trims would run in only some starts, and triple their cost.
		if r.cfg.Kind == aging.Steady || r.cfg.Kind == aging.Growing {
			cfg.WAL.MoveEvery = time.Hour
		}
	}
	for i, n := range r.c.founders {
		c.founders[i].disk = n.disk.Crash(r.rng.Uint64())
	}
	for _, cost := range []*restart{&s.afterCut, &s.afterStop} {
		_, allocated := r.census.allocations()
		read := c.meters.sum().read
		if r.cfg.Kind == aging.Growing {
			read += newestIndexBytes(c)
		}
		if err = startAll(ctx, c, c.founders); err == nil {
			sleep.For(ctx, loadTime)
			_, now := r.census.allocations()
			objects, heap := r.census.live()
			*cost = restart{now.minus(allocated), heap.minus(s.heap), objects.minus(s.objects),
				c.meters.sum().read - read}
		}
		c.close()
		if err != nil {
			break
		}
	}
	return err
}

// newestIndexBytesMax is the size at which a partition begins a new file, because its index is full.
const newestIndexBytesMax = 512 << 10

// newestIndexBytes returns the size of each partition's newest index, which a start reads once. The indexes of Growing
// fill up during the whole run, so its starts are judged by what they read beyond that.
func newestIndexBytes(c *cluster) (sum int64) {
	partitions := path.Join(dataDir, "partitions")
	for _, n := range c.founders {
		dirs, _ := n.disk.List(partitions) // without the directory, the whole reads are judged
		for _, dir := range dirs {
			dir = path.Join(partitions, dir)
			names, _ := n.disk.List(dir)
			names = slices.DeleteFunc(names, func(name string) bool { return path.Ext(name) != ".idx" })
			if len(names) > 0 {
				size, _ := n.disk.Stat(path.Join(dir, slices.Max(names)))
				sum += min(size, newestIndexBytesMax)
			}
		}
	}
	return sum
}
