//go:build mutants

package store

import "sync/atomic"

var forcedMutant atomic.Uint32

func forced() mutant { return mutant(forcedMutant.Load()) }
