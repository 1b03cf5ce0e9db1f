// Package simdisk models how long a disk with limits takes, for tests on a simulated clock. It stores no data:
// vfs.Limited applies the model to a file system.
//
// Reads and writes wait in one queue, for a limit of bytes and a limit of operations. An idle disk saves up nothing.
// Each request then takes a fixed time, during which the disk serves other requests.
//
// The page cache evicts the least recently used page, and does not read ahead. A buffered write reaches the disk at the
// next sync of its file. A sync also writes the file system's journal if the file's extents have changed.
//
// No method blocks. A method that uses the disk returns the time at which the disk is done. All methods are safe for
// concurrent use.
package simdisk

import (
	"container/list"
	"sync"
	"time"
)

const (
	// opBytesMax is the most that counts as one operation.
	opBytesMax = 256 << 10
	// slack is how far the queue of one limit may be ahead of the queue of the other limit.
	slack = 10 * time.Millisecond
	// A commit of the journal writes journalBytes in journalOps operations.
	journalBytes, journalOps = 12 << 10, 2
)

// Limits describe a disk. A rate of 0 is unlimited.
type Limits struct {
	BytesPerSecond, OpsPerSecond float64
	OpTime                       time.Duration
	CacheBytes                   int64 // the size of the page cache
}

// Counters count the requests that have entered the queue.
type Counters struct{ ReadBytes, WrittenBytes, Reads, Writes int64 }

// Bytes returns the bytes that were read or written.
func (c Counters) Bytes() int64 { return c.ReadBytes + c.WrittenBytes }

// Disk is one disk and its page cache.
type Disk struct {
	mu                 sync.Mutex // guards the fields below, and the fields of each File
	limits             Limits
	counters           Counters
	bytesFree, opsFree time.Time // when each limit has served the queue
	files              map[string]*File
	cache              list.List // of *page, from the least recently used

	journalBegins, journalEnds time.Time // of the newest commit of the journal
}

// New returns an idle disk with an empty cache.
func New(l Limits) *Disk { return &Disk{limits: l, files: map[string]*File{}} }

// SetLimits changes the limits for all later requests.
func (d *Disk) SetLimits(l Limits) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.limits = l
	d.evict()
}

// Counters returns the counters.
func (d *Disk) Counters() Counters {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.counters
}

// Journal commits the file system's journal, as the sync of a directory does. All callers share a commit that still
// waits in the queue.
func (d *Disk) Journal() time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.journal()
}

func (d *Disk) journal() time.Time {
	if !d.journalBegins.After(time.Now()) {
		d.counters.WrittenBytes, d.counters.Writes = d.counters.WrittenBytes+journalBytes, d.counters.Writes+journalOps
		d.journalBegins = later(time.Now(), later(d.bytesFree, d.opsFree))
		d.journalEnds = d.enqueue(journalBytes, journalOps)
	}
	return d.journalEnds
}

func (d *Disk) read(bytes int64) time.Time {
	ops := (bytes + opBytesMax - 1) / opBytesMax
	d.counters.ReadBytes, d.counters.Reads = d.counters.ReadBytes+bytes, d.counters.Reads+ops
	return d.enqueue(bytes, ops)
}

func (d *Disk) write(bytes int64) time.Time {
	ops := (bytes + opBytesMax - 1) / opBytesMax
	d.counters.WrittenBytes, d.counters.Writes = d.counters.WrittenBytes+bytes, d.counters.Writes+ops
	return d.enqueue(bytes, ops)
}

func (d *Disk) enqueue(bytes, ops int64) time.Time {
	earliest := later(time.Now(), later(d.bytesFree, d.opsFree).Add(-slack))
	d.bytesFree = later(d.bytesFree, earliest).Add(timeFor(bytes, d.limits.BytesPerSecond))
	d.opsFree = later(d.opsFree, earliest).Add(timeFor(ops, d.limits.OpsPerSecond))
	return later(d.bytesFree, d.opsFree).Add(d.limits.OpTime)
}

func timeFor(n int64, rate float64) time.Duration {
	if rate == 0 {
		return 0
	}
	return time.Duration(float64(n) / rate * float64(time.Second))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
