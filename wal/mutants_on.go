//go:build mutants

package wal

import (
	"fmt"
	"sync/atomic"
)

var forcedMutant atomic.Uint32

var mutantNames = map[mutant]string{
	mutNoSync:      "no-sync",
	mutNoWatermark: "no-watermark",
	mutNoDirSync:   "no-dirsync",
	mutNoSeq:       "no-seq",
	mutFreshNoSync: "fresh-no-sync",
	mutZerosBehind: "zeros-behind",
	mutTwoSyncs:    "two-syncs",
	mutTwoWrites:   "two-writes",

	mutShareNoDirSync: "share-no-dirsync",
	mutReuseShared:    "reuse-shared",
	mutPunchTooMuch:   "punch-too-much",
	mutPackNoSync:     "pack-no-sync",
	mutPackNoDirSync:  "pack-no-dirsync",
	mutShareTail:      "share-tail",
	mutOpenReuses:     "open-reuses",
	mutTrimInLog:      "trim-in-log",
	mutPackMoves:      "pack-moves",

	mutSkipUncovered: "skip-uncovered",
	mutAnyCopy:       "any-copy",
	mutIgnoreCatalog: "ignore-catalog",
	mutIgnoreNewest:  "ignore-newest",

	mutLockedSync: "locked-sync",
}

// linked names the deliberate bug (mutant) that is active from program start. It is set by the linker:
//
//	go build -tags mutants -ldflags "-X dyno/wal.linked=locked-sync"
var linked string

func init() {
	if err := SetMutant(linked); err != nil {
		panic(err)
	}
}

func forced() mutant { return mutant(forcedMutant.Load()) }

// SetMutant enables the named mutant (see mutantNames) for every log that is opened afterwards. An empty name disables
// the mutant. SetMutant exists only in builds with the mutants tag, to verify that the crash tests and the performance
// gate detect the bugs.
func SetMutant(name string) error {
	if name == "" {
		forcedMutant.Store(0)
		return nil
	}
	for m, n := range mutantNames {
		if n == name {
			forcedMutant.Store(uint32(m))
			return nil
		}
	}
	return fmt.Errorf("wal: unknown mutant %q", name)
}
