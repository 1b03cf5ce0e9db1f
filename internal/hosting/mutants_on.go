//go:build mutants

package hosting

import (
	"fmt"
	"sync/atomic"
)

// linked names the deliberate bug (mutant) that is active from process start. The linker sets it:
//
//	go build -tags mutants -ldflags "-X dyno/internal/hosting.linked=append-allocate"
var linked string

var (
	appendAllocates atomic.Bool
	wasted          atomic.Pointer[[2]int64] // keeps the compiler from removing the allocation
)

func init() {
	if err := SetMutant(linked); err != nil {
		panic(err)
	}
}

// SetMutant injects the named fault into every Replica of the process, to show that the performance gate detects the
// fault. "append-allocate" adds one allocation to Replica.Append, and "" removes the fault.
func SetMutant(name string) error {
	if name != "" && name != "append-allocate" {
		return fmt.Errorf("hosting: unknown mutant %q", name)
	}
	appendAllocates.Store(name != "")
	return nil
}

func wasteAllocation() {
	if appendAllocates.Load() {
		wasted.Store(new([2]int64))
	}
}
