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
	mutant atomic.Value             // the name of the active mutant
	wasted atomic.Pointer[[2]int64] // keeps the compiler from removing the allocation
)

func init() {
	if err := SetMutant(linked); err != nil {
		panic(err)
	}
}

// SetMutant injects the named fault into every Replica of the process, to show that the performance gate or the tests
// detect the fault. An empty name removes the fault.
//
//	append-allocate  Replica.Append makes one more allocation
//	open-unrepaired  a replica opens although it has lost entries
func SetMutant(name string) error {
	if name != "" && name != "append-allocate" && name != "open-unrepaired" {
		return fmt.Errorf("hosting: unknown mutant %q", name)
	}
	mutant.Store(name)
	return nil
}

func mutated(name string) bool { return mutant.Load() == name }

func wasteAllocation() {
	if mutated("append-allocate") {
		wasted.Store(new([2]int64))
	}
}
