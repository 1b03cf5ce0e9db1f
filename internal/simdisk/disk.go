// Package simdisk models how long a disk and its page cache take, on a simulated clock. It stores no data: Mount
// applies the model to a file system. The tests and the latency check of the gate share this model.
//
// Reads, writes and discards wait in one queue, for a limit of bytes and a limit of operations. An idle disk saves up
// nothing. Each request then takes a fixed time, during which the disk serves other requests.
//
// The page cache evicts the least recently used page. A buffered write reaches the disk at the next sync of its file. A
// sync also writes the file system's journal if the file's extents have changed, and then flushes the disk's own cache.
//
// The latency check copies this package into older commits, so it imports only the standard library. All methods are
// safe for concurrent use.
package simdisk

import (
	"container/list"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// opBytesMax is the most that counts as one operation.
	opBytesMax = 256 << 10
	// slack is how far the queue of one limit may be ahead of the queue of the other limit.
	slack = 10 * time.Millisecond
	// A commit of the journal writes journalBytes in two operations. As on ext4, the second waits for the first.
	journalBytes, journalOps = 20 << 10, 2
)

// Limits describe a disk. A rate of 0 is unlimited.
type Limits struct {
	BytesPerSecond, OpsPerSecond float64
	OpTime                       time.Duration
	// FlushTime is the last step of each sync. One flush runs at a time, and the waiting syncs share the next flush.
	FlushTime time.Duration
	// DiscardBytesPerSecond is how fast the disk discards freed space. It serves nothing else meanwhile.
	DiscardBytesPerSecond float64
	CacheBytes            int64 // the size of the page cache
	ReadAheadBytes        int64 // the step in which the page cache loads beyond a sequential read
}

// Counters count the requests that have entered the queue.
type Counters struct{ ReadBytes, WrittenBytes, Reads, Writes int64 }

// Bytes returns the bytes that were read or written.
func (c Counters) Bytes() int64 { return c.ReadBytes + c.WrittenBytes }

// Disk is one disk and its page cache.
type Disk struct {
	observe func(Call) // see Observe

	mu                 sync.Mutex // guards the fields below, and the fields of each inode and each descriptor
	limits             Limits
	jitter             float64
	rng                *rand.Rand
	counters           Counters
	bytesFree, opsFree time.Time // when each limit has served the queue
	files              map[string]*inode
	descriptors        int
	cache              list.List // of *page, from the least recently used

	journalBegins, journalEnds time.Time // of the newest commit of the journal
	flushBegins, flushEnds     time.Time // of the newest flush
}

// New returns an idle disk with an empty cache.
func New(l Limits) *Disk { return &Disk{limits: l, files: map[string]*inode{}, observe: func(Call) {}} }

// Vary makes OpTime and FlushTime vary evenly by the given share.
func (d *Disk) Vary(share float64, rng *rand.Rand) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.jitter, d.rng = share, rng
}

// Limits returns the current limits.
func (d *Disk) Limits() Limits {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.limits
}

// SetLimits changes the limits for all later requests.
func (d *Disk) SetLimits(l Limits) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.limits = l
	d.evict()
}

// StallFlushes delays the next flush.
func (d *Disk) StallFlushes(stall time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.flushEnds = later(d.flushEnds, time.Now()).Add(stall)
}

// Counters returns the counters.
func (d *Disk) Counters() Counters {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.counters
}

// OpenFiles returns the number of open descriptors.
func (d *Disk) OpenFiles() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.descriptors
}

// The following methods queue a request, and return the time at which the disk is done. The caller holds d.mu.

// journal commits the file system's journal. All callers share a commit that still waits in the queue.
func (d *Disk) journal() time.Time {
	if !d.journalBegins.After(time.Now()) {
		d.counters.WrittenBytes += journalBytes
		d.counters.Writes += journalOps
		d.journalBegins = later(time.Now(), later(d.bytesFree, d.opsFree))
		written := d.enqueue(timeFor(journalBytes, d.limits.BytesPerSecond), journalOps)
		d.journalEnds = written.Add(d.limits.OpTime)
	}
	return d.journalEnds
}

func (d *Disk) flush() time.Time {
	if d.limits.FlushTime == 0 {
		return time.Time{}
	}
	if now := time.Now(); !d.flushBegins.After(now) {
		d.flushBegins = later(d.flushEnds, now)
		d.flushEnds = d.flushBegins.Add(d.varied(d.limits.FlushTime))
	}
	d.flushEnds = d.flushEnds.Add(1) // each sync ends at its own instant, so that a trace can tell the syncs apart
	return d.flushEnds
}

func (d *Disk) read(bytes int64) time.Time {
	d.counters.ReadBytes += bytes
	d.counters.Reads += operations(bytes)
	return d.enqueue(timeFor(bytes, d.limits.BytesPerSecond), operations(bytes))
}

func (d *Disk) write(bytes int64) time.Time {
	d.counters.WrittenBytes += bytes
	d.counters.Writes += operations(bytes)
	return d.enqueue(timeFor(bytes, d.limits.BytesPerSecond), operations(bytes))
}

func (d *Disk) discard(bytes int64) time.Time {
	if bytes == 0 || d.limits.DiscardBytesPerSecond == 0 {
		return time.Time{}
	}
	return d.enqueue(timeFor(bytes, d.limits.DiscardBytesPerSecond), 1)
}

func (d *Disk) enqueue(transfer time.Duration, ops int64) time.Time {
	earliest := later(time.Now(), later(d.bytesFree, d.opsFree).Add(-slack))
	d.bytesFree = later(d.bytesFree, earliest).Add(transfer)
	d.opsFree = later(d.opsFree, earliest).Add(timeFor(ops, d.limits.OpsPerSecond))
	return later(d.bytesFree, d.opsFree).Add(d.varied(d.limits.OpTime))
}

func (d *Disk) varied(t time.Duration) time.Duration {
	if d.jitter == 0 {
		return t
	}
	return time.Duration(float64(t) * (1 + d.jitter*(2*d.rng.Float64()-1)))
}

func operations(bytes int64) int64 { return (bytes + opBytesMax - 1) / opBytesMax }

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
