//go:build mutants

package repair

import (
	"fmt"
	"sync/atomic"
)

var mutant atomic.Value // the name of the active mutant

// SetMutant injects the named bug into every Repairer of the process, to show that the tests detect the bug. An empty
// name removes the bug.
//
//	drop-unproven     a damaged entry is dropped without proof that it was never committed
//	no-scrub          the scrub reads nothing
//	unchecked-shrink  a move deletes replicas before the leader's replica has been read and repaired
func SetMutant(name string) error {
	if name != "" && name != "drop-unproven" && name != "no-scrub" && name != "unchecked-shrink" {
		return fmt.Errorf("repair: unknown mutant %q", name)
	}
	mutant.Store(name)
	return nil
}

func mutated(name string) bool { return mutant.Load() == name }
