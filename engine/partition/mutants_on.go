//go:build mutants

package partition

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

var (
	forcedMutant atomic.Uint32
	copies       atomic.Int64 // of mutCopyReads; 0 is one
)

var mutantNames = map[string]mutant{
	"keep-producers": mutKeepProducers, "empty-restore": mutEmptyRestore, "restore-anywhere": mutRestoreAnywhere,
	"allocate": mutAllocate, "leak": mutLeak, "drip": mutDrip, "copy-reads": mutCopyReads,
}

// wasted keeps the compiler from removing what waste allocates.
var wasted *stamped

// waste is what mutAllocate does.
func waste() { wasted = new(stamped) }

// leaked keeps what leak was given; in a ring, so that it costs no allocation.
var leaked struct {
	kept [1 << 20]atomic.Pointer[Append]
	next atomic.Uint64
}

// leak is what mutLeak does.
func leak(a *Append) { leaked.kept[leaked.next.Add(1)%uint64(len(leaked.kept))].Store(a) }

// dripped is what drip keeps, and records those that it kept nothing for yet.
var dripped struct {
	mu      sync.Mutex
	kept    [][]byte // guarded by mu
	records int32    // guarded by mu
}

// drip is what mutDrip does.
func drip(records int32) {
	dripped.mu.Lock()
	defer dripped.mu.Unlock()
	for dripped.records += records; dripped.records >= 1000; dripped.records -= 1000 {
		dripped.kept = append(dripped.kept, make([]byte, 1<<10))
	}
}

// linked is the mutant that is active from the start of a program, set by the linker:
//
//	go build -tags mutants -ldflags "-X dyno/engine/partition.linked=copy-reads:2"
var linked string

func init() {
	if err := SetMutant(linked); err != nil {
		panic(err)
	}
}

func forced() mutant { return mutant(forcedMutant.Load()) }

func forcedCopies() int64 { return copies.Load() }

// SetMutant breaks every partition of the process in the way of that name, see mutantNames;
// "copy-reads:N" makes N copies, and "" disables it. It exists in builds with the tag mutants alone,
// for simulations and a gate that must turn red.
func SetMutant(name string) error {
	name, text, sized := strings.Cut(name, ":")
	m, ok := mutantNames[name]
	if !ok && name != "" {
		return fmt.Errorf("partition: no mutant is called %q", name)
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if sized && (m != mutCopyReads || err != nil || n <= 0) {
		return fmt.Errorf("partition: mutant %s has no size %q", name, text)
	}
	copies.Store(n)
	forcedMutant.Store(uint32(m))
	return nil
}
