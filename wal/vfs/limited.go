package vfs

import (
	"cmp"
	"math"

	"dyno/internal/simdisk"
)

// Limited wraps a file system so that its calls take as long as on a simulated disk, which has limits and a page cache.
// It changes nothing else.
func Limited(inner FS, disk *simdisk.Disk) FS { return simdisk.Mount[FS, File](inner, disk) }

// simulatedFile is a file of package simdisk. It offers what the kernel offers for a real file. The latency check
// brings its own copy of that package, so the type is known only by its methods.
type simulatedFile interface {
	cachedFile
	bufferedFile
	removedFile
	InClass(class string) File
	StopReadAhead()
	Evict(off, n int64)
	BeginRead(p []byte, off int64) (n int, wait func(), err error)
}

// simulatedFS is the file system of a simulatedFile.
type simulatedFS interface{ InClass(class string) FS }

var (
	_ simulatedFile = (*simdisk.File[File])(nil)
	_ simulatedFS   = (*simdisk.FS[FS, File])(nil)
)

func adviseSimulated(f simulatedFile, advice Advice, off, n int64) {
	switch advice {
	case Random:
		f.StopReadAhead()
	case WillNeed:
		f.Load(off, cmp.Or(n, math.MaxInt64-off), 0)
	case DontNeed:
		f.Evict(off, n)
	}
}

// readSimulated performs reads whose times overlap.
func readSimulated(f simulatedFile, reads []DirectRead) {
	var waits [asyncOpsMax]func()
	for i := range reads {
		r := &reads[i]
		r.N, waits[i], r.Err = f.BeginRead(r.P, r.Off)
	}
	for _, wait := range waits[:len(reads)] {
		wait()
	}
}
