//go:build mutants

package multiraft

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

var (
	forcedMutant atomic.Uint32
	forcedLinger atomic.Int64 // delay that mutLinger adds, in nanoseconds
)

var mutantNames = map[string]mutant{"early-promote": mutEarlyPromote, "linger": mutLinger}

// linked names the deliberate bug that is enabled at process start. The linker sets this variable:
//
//	go build -tags mutants -ldflags "-X dyno/engine/multiraft.linked=linger:200000"
var linked string

func init() {
	if err := SetMutant(linked); err != nil {
		panic(err)
	}
}

func activeMutant() mutant { return mutant(forcedMutant.Load()) }

// SetMutant enables the named deliberate bug (mutant) for all groups of the process. The name is "early-promote" or
// "linger:NS", which delays proposals by NS nanoseconds. An empty name disables the active mutant. SetMutant exists
// only in builds with the mutants tag, which check that the simulations and the performance gate detect the mutants.
func SetMutant(name string) error {
	name, text, _ := strings.Cut(name, ":")
	m, ok := mutantNames[name]
	if !ok && name != "" {
		return fmt.Errorf("multiraft: unknown mutant %q", name)
	}
	size, err := strconv.ParseInt(text, 10, 64)
	if m == mutLinger && (err != nil || size <= 0) {
		return fmt.Errorf("multiraft: invalid delay %q for the mutant linger: want nanoseconds, as in linger:200000",
			text)
	}
	forcedLinger.Store(size)
	forcedMutant.Store(uint32(m))
	return nil
}

// linger sleeps to let proposals accumulate before the worker takes them from the mailbox.
func (b *mailbox) linger() {
	b.mu.Lock()
	proposed := len(b.in.props) > 0
	b.mu.Unlock()
	if proposed {
		time.Sleep(time.Duration(forcedLinger.Load()))
	}
}
