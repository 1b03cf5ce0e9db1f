//go:build mutants

package txn

import (
	"fmt"
	"slices"
	"sync/atomic"
)

var mutant atomic.Value // the name of the active mutant

// SetMutant injects the named bug into every Shard of the process, to show that the tests detect the bug. An empty name
// removes the bug.
//
//	no-fencing      a producer with an old epoch is accepted
//	early-answer    a request succeeds although its record was not committed
//	early-markers   markers are written before the decision is committed
//	forget-markers  a new coordinator does not write the markers of an earlier decision
//	no-timeout      a transaction never times out
func SetMutant(name string) error {
	known := []string{"", "no-fencing", "early-answer", "early-markers", "forget-markers", "no-timeout"}
	if !slices.Contains(known, name) {
		return fmt.Errorf("txn: unknown mutant %q", name)
	}
	mutant.Store(name)
	return nil
}

func mutated(name string) bool { return mutant.Load() == name }
