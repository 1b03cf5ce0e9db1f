//go:build mutants

package coordinator

import (
	"fmt"
	"sync/atomic"
)

var forcedMutant atomic.Uint32

var mutantNames = map[string]mutant{
	"early-commit": mutEarlyCommit, "unread": mutUnread, "zombies": mutZombies, "early-grant": mutEarlyGrant,
	"left-out": mutLeftOut, "aborted-offsets": mutAbortedOffsets, "unstable-offsets": mutUnstable,
}

func forced() mutant { return mutant(forcedMutant.Load()) }

// SetMutant injects the named bug into every coordinator in the process. An empty name removes the bug. SetMutant
// exists only in builds with the mutants tag, for simulations that are expected to fail.
func SetMutant(name string) error {
	m, ok := mutantNames[name]
	if !ok && name != "" {
		return fmt.Errorf("coordinator: unknown mutant %q", name)
	}
	forcedMutant.Store(uint32(m))
	return nil
}
