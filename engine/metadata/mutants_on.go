//go:build mutants

package metadata

import (
	"fmt"
	"sync/atomic"
)

var forcedMutant atomic.Uint32

var mutantNames = map[string]mutant{
	"forget-level": mutForgetLevel,
	"remove-full":  mutRemoveFull,
	"first-move":   mutFirstMove,
	"restore-open": mutRestoreOpen,
}

func forced() mutant { return mutant(forcedMutant.Load()) }

// SetMutant enables the named mutant (see mutant.go) for the whole process; "" disables it. It exists only in builds
// with the mutants tag, for simulations that are expected to fail.
func SetMutant(name string) error {
	m, ok := mutantNames[name]
	if !ok && name != "" {
		return fmt.Errorf("metadata: unknown mutant %q", name)
	}
	forcedMutant.Store(uint32(m))
	return nil
}
