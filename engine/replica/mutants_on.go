//go:build mutants

package replica

import (
	"fmt"
	"sync/atomic"
)

var forcedMutant atomic.Uint32

var mutantNames = map[string]mutant{
	"early-ack":  mutEarlyAck,
	"no-vote":    mutNoVote,
	"index-only": mutIndexOnly,
	"reuse-read": mutReuseRead,
	"early-lead": mutEarlyLead,

	"snap-high":         mutSnapHigh,
	"learner-votes":     mutLearnerVotes,
	"quiet-lag":         mutQuietLag,
	"copies-sent":       mutCopiesSent,
	"few-copies":        mutFewCopies,
	"one-site":          mutOneSite,
	"no-removal-notice": mutNoRemovalNotice,
	"long-lease":        mutLongLease,
	"lease-kept":        mutLeaseKept,
	"vote-in-lease":     mutVoteInLease,
	"keep-suffix":       mutKeepSuffix,

	"one-by-one": mutOneByOne,
	"more-state": mutMoreState,
}

// linked names the deliberate bug that is enabled at process start. The linker sets this variable:
//
//	go build -tags mutants -ldflags "-X dyno/engine/replica.linked=one-by-one"
var linked string

func init() {
	if err := SetMutant(linked); err != nil {
		panic(err)
	}
}

func activeMutant() mutant { return mutant(forcedMutant.Load()) }

// SetMutant enables the named deliberate bug (mutant) for all replicas of the process; see mutantNames and mutant.go.
// An empty name disables the active mutant. SetMutant exists only in builds with the mutants tag. Such builds check
// that the simulations and the performance gate detect the mutants.
func SetMutant(name string) error {
	m, ok := mutantNames[name]
	if !ok && name != "" {
		return fmt.Errorf("replica: unknown mutant %q", name)
	}
	forcedMutant.Store(uint32(m))
	return nil
}
