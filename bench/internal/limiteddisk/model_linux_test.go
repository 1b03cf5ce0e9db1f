package limiteddisk

import (
	"errors"
	"math"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dyno/internal/simdisk"
	"dyno/wal/vfs"
)

// This file calibrates package simdisk: it runs the same jobs on the model and on a real disk with the same limits.
// bench/internal/simtime/testdata/README.md publishes the difference.

// jobFileBytes is the size of the file with which each job begins. That file is on the disk, and not cached.
const jobFileBytes = 32 << 20

// job imitates one way in which a broker uses its disk.
type job struct {
	name string
	run  func(f vfs.File) error
}

var jobs = []job{
	{"commits in place", commitInPlace},
	{"large direct writes", func(f vfs.File) error {
		return repeat(32, func(i int64) error { return writeDirect(f, i<<20, 1<<20) })
	}},
	{"synced appends", func(f vfs.File) error {
		return repeat(400, func(i int64) error { return writeSynced(f, jobFileBytes+i*16<<10, 16<<10) })
	}},
	{"one large sync", func(f vfs.File) error { return writeSynced(f, jobFileBytes, 32<<20) }},
	{"sequential reads", readSequentially},
	{"cached reads", func(f vfs.File) error { return errors.Join(readSequentially(f), readSequentially(f)) }},
	{"scattered reads", func(f vfs.File) error {
		order := rand.New(rand.NewPCG(1, 1)).Perm(jobFileBytes / (32 << 10))
		return repeat(len(order), func(i int64) error { return read(f, int64(order[i])*32<<10, 4<<10) })
	}},
	{"commits beside reads", func(f vfs.File) error {
		var reader sync.WaitGroup
		var readErr error
		reader.Go(func() { readErr = readSequentially(f) })
		err := commitInPlace(f)
		reader.Wait()
		return errors.Join(err, readErr)
	}},
}

func repeat(times int, step func(i int64) error) error {
	for i := range int64(times) {
		if err := step(i); err != nil {
			return err
		}
	}
	return nil
}

func read(f vfs.File, off int64, bytes int) error {
	_, err := f.ReadAt(make([]byte, bytes), off)
	return err
}

func readSequentially(f vfs.File) error {
	return repeat(jobFileBytes/(64<<10), func(i int64) error { return read(f, i*64<<10, 64<<10) })
}

func writeDirect(f vfs.File, off int64, bytes int) error {
	_, err := f.WriteDirect(vfs.Aligned(bytes), off)
	return err
}

func writeSynced(f vfs.File, off int64, bytes int) error {
	_, err := f.WriteAt(make([]byte, bytes), off)
	return errors.Join(err, f.Datasync())
}

func commitInPlace(f vfs.File) error {
	return repeat(1000, func(i int64) error { return errors.Join(writeDirect(f, i*16<<10, 16<<10), f.Datasync()) })
}

// cost is what a job has cost the disk.
type cost struct{ seconds, bytes, operations float64 }

func createJobFile(t *testing.T, fsys vfs.FS, name string) {
	f, err := fsys.Create(name)
	must(t, err)
	must(t, errors.Join(writeSynced(f, 0, jobFileBytes), f.Close()))
}

// measure runs a job on an existing file. The function used returns the disk's counters.
func (j job) measure(t *testing.T, fsys vfs.FS, name string, used func() (bytes, operations float64)) cost {
	f, err := fsys.Open(name)
	must(t, err)
	defer f.Close()
	bytesBefore, operationsBefore := used()
	begun := time.Now()
	must(t, j.run(f))
	seconds := time.Since(begun).Seconds()
	bytes, operations := used()
	return cost{seconds, bytes - bytesBefore, operations - operationsBefore}
}

func (j job) onRealDisk(t *testing.T, d *Disk, l Limits) cost {
	name := filepath.Join(d.Dir, j.name)
	must(t, d.SetLimits(Limits{}))
	createJobFile(t, vfs.OS(), name)
	must(t, errors.Join(d.DropCache(), d.SetLimits(l)))
	return j.measure(t, vfs.OS(), name, func() (bytes, operations float64) {
		c, err := d.Counters()
		must(t, err)
		return float64(c.ReadBytes + c.WrittenBytes), float64(c.Reads + c.Writes)
	})
}

func (j job) onModel(t *testing.T, l Limits) (c cost) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem(1)
		createJobFile(t, mem, j.name)
		d := simdisk.New(simdisk.Limits{BytesPerSecond: float64(l.BytesPerSecond), OpsPerSecond: float64(l.IOPS),
			OpTime: max(l.Latency, 100*time.Microsecond), CacheBytes: 1 << 30, ReadAheadBytes: 128 << 10})
		c = j.measure(t, vfs.Limited(mem, d), j.name, func() (bytes, operations float64) {
			c := d.Counters()
			return float64(c.Bytes()), float64(c.Reads + c.Writes)
		})
	})
	return c
}

// The counts do not depend on the machine's load, so the test checks them. It only logs the times.
func TestLongModelMatchesRealDisks(t *testing.T) {
	for _, limits := range []string{"20MB/s,3000iops,queue", "cloud", "20MB/s,3000iops"} {
		t.Run(limits, func(t *testing.T) {
			d := create(t, limits)
			for _, j := range jobs {
				actual, model := j.onRealDisk(t, d, usable(t, limits)), j.onModel(t, usable(t, limits))
				t.Logf("%-20s real %.2f s, %.1f MB, %4.0f operations; the model %+.0f, %+.0f and %+.0f %%", j.name,
					actual.seconds, actual.bytes/1e6, actual.operations, 100*(model.seconds/actual.seconds-1),
					100*(model.bytes/actual.bytes-1), 100*(model.operations/actual.operations-1))
				if math.Abs(model.bytes/actual.bytes-1) > 0.1 {
					t.Errorf("%s: the model's bytes differ by more than 10 %%", j.name)
				}
			}
		})
	}
}
