//go:build mutants

package reclaim

import (
	"fmt"
	"sync/atomic"

	"dyno/wal"
)

// linked is the mutant that is active from the start of a program. The linker sets it:
//
//	go build -tags mutants -ldflags "-X dyno/internal/reclaim.linked=three-reads"
var linked string

var threeReads atomic.Bool

func init() {
	if err := SetMutant(linked); err != nil {
		panic(err)
	}
}

// SetMutant plants the named fault in every Offloader of the process, to show that the gate finds
// it. "three-reads" reads each segment two more times, and "" removes the fault.
func SetMutant(name string) error {
	if name != "" && name != "three-reads" {
		return fmt.Errorf("reclaim: no mutant is called %q", name)
	}
	threeReads.Store(name != "")
	return nil
}

// reread reads the live entries of a segment twice and discards them. It ignores errors, because the
// offloader's own read reports them.
func reread(log *wal.Log, seg *wal.SegmentInfo) {
	if !threeReads.Load() {
		return
	}
	image := log.NewImage()
	defer image.Free()
	for range 2 {
		if image.Load(seg.Seq) != nil {
			return
		}
		for _, run := range seg.Runs {
			_, _ = image.Read(run.Stream, run.First, run.Last+1, seg.Bytes)
		}
	}
}
