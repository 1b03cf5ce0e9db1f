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

// SetMutant breaks all metadata of the process in the way of that name, see mutant.go; "" disables it.
// It exists in builds with the tag mutants alone, for simulations that must turn red.
func SetMutant(name string) error {
	m, ok := mutantNames[name]
	if !ok && name != "" {
		return fmt.Errorf("metadata: no mutant is called %q", name)
	}
	forcedMutant.Store(uint32(m))
	return nil
}
