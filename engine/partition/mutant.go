package partition

import (
	"bytes"
	"sync"
	"sync/atomic"

	"dyno/internal/mutant"
)

// mutantCopy copies b as often as the size of the mutant copy-reads demands.
func mutantCopy(b []byte) []byte {
	for range mutant.CopyReads.Size() {
		b = bytes.Clone(b)
	}
	return b
}

// mutantLeaked is a ring buffer, so that leaking does not allocate.
var mutantLeaked struct {
	kept [1 << 20]atomic.Pointer[Append]
	next atomic.Uint64
}

// mutantLeak keeps the batch from being garbage collected.
func mutantLeak(a *Append) {
	mutantLeaked.kept[mutantLeaked.next.Add(1)%uint64(len(mutantLeaked.kept))].Store(a)
}

// mutantDripped holds the memory that mutantDrip has leaked, and the number of records since the last leak.
var mutantDripped struct {
	mu      sync.Mutex
	kept    [][]byte // guarded by mu
	records int32    // guarded by mu
}

// mutantDrip leaks 1 KiB per 1,000 records.
func mutantDrip(records int32) {
	d := &mutantDripped
	d.mu.Lock()
	defer d.mu.Unlock()
	for d.records += records; d.records >= 1000; d.records -= 1000 {
		d.kept = append(d.kept, make([]byte, 1<<10))
	}
}
