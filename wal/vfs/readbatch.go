package vfs

import (
	"encoding/binary"
	"fmt"
	"io"
	"runtime"
	"slices"
	"sync/atomic"
)

// DirectRead is one read of ReadBatch. P and Off must be aligned as for ReadDirect, whose results N and Err are.
type DirectRead struct {
	P   []byte
	Off int64
	N   int
	Err error
}

// ReadBatch does several direct reads of a file. A real disk gets up to 16 of them at a time, so that scattered reads
// do not each wait for the disk's latency, or for a sync of another file. It blocks on I/O. After an error the memory
// of the reads must not be reused.
func ReadBatch(f File, reads []DirectRead) error {
	for part := range slices.Chunk(reads, asyncOpsMax) {
		if o, ok := f.(*osFile); ok && len(part) > 1 {
			if err := o.readTogether(part); err != nil {
				return err
			}
		}
		for i := range part {
			if r := &part[i]; r.N != len(r.P) { // ReadDirect knows what a short or a failed read means
				r.N, r.Err = f.ReadDirect(r.P, r.Off)
			}
		}
	}
	return nil
}

// batchReadersMax bounds the AIO contexts that reads take. A further reader does its reads one after the other.
const batchReadersMax = 16

var batchReaders atomic.Int64

// readTogether submits as many of the reads as it can, waits for them, and sets their N.
func (o *osFile) readTogether(reads []DirectRead) error {
	defer batchReaders.Add(-1)
	fd := o.directFD()
	if batchReaders.Add(1) > batchReadersMax || fd < 0 {
		return nil
	}
	a := takeAsyncContext()
	if a == nil {
		return nil
	}
	n := 0
	for ; n < len(reads) && len(reads[n].P) > 0; n++ {
		misaligned(reads[n].P, reads[n].Off)
		if !a.submit(n, iocbPread, fd, reads[n].P, reads[n].Off, true) {
			break
		}
	}
	var err error
	for ended := 0; ended < n && err == nil; ended += int(binary.NativeEndian.Uint64(a.count[:])) {
		_, err = io.ReadFull(a.event, a.count[:])
	}
	if err == nil {
		err = a.reap(n)
	}
	runtime.KeepAlive(o.f)
	if err != nil { // The context is lost, and the kernel may still write to the memory.
		keepOrphan(reads)
		return fmt.Errorf("wait for asynchronous reads: %v", err)
	}
	for _, e := range a.done[:n] {
		reads[e.number].N = int(max(0, e.result))
	}
	a.giveBack()
	return nil
}
