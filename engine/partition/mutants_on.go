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
	copies       atomic.Int64 // number of copies for mutCopyReads; 0 means 1
)

var mutantNames = map[string]mutant{
	"keep-producers": mutKeepProducers, "empty-restore": mutEmptyRestore, "restore-anywhere": mutRestoreAnywhere,
	"allocate": mutAllocate, "leak": mutLeak, "drip": mutDrip, "copy-reads": mutCopyReads,
	"zombie-writes": mutZombieWrites, "unverified": mutUnverified, "late-marker": mutLateMarker,
	"show-aborted": mutShowAborted, "show-open": mutShowOpen, "clean-open": mutCleanOpen,
	"clean-aborted": mutCleanAborted, "drop-tombstones": mutDropTombstones,
	"keep-deleted": mutKeepDeleted, "forget-garbage": mutForgetGarbage, "widen-round": mutWidenRound,
	"restart-round": mutRestartRound, "no-rest": mutNoRest, "serve-hollow": mutServeHollow,
	"free-originals": mutFreeOriginals, "lazy-aborted": mutLazyAborted, "sketch-forgets": mutSketchForgets,
	"sketch-deleted": mutSketchDeleted,
}

// wasted keeps the compiler from optimizing away the allocation in the waste function.
var wasted *stamped

// waste makes one unnecessary allocation, to implement the deliberate bug mutAllocate.
func waste() { wasted = new(stamped) }

// leaked retains the batches passed to the leak function. It is a ring buffer, so that leaking does not allocate.
var leaked struct {
	kept [1 << 20]atomic.Pointer[Append]
	next atomic.Uint64
}

// leak keeps the batch from being garbage collected, to implement the deliberate bug mutLeak.
func leak(a *Append) { leaked.kept[leaked.next.Add(1)%uint64(len(leaked.kept))].Store(a) }

// dripped holds the memory that the drip function has leaked, and the number of records since the last leak.
var dripped struct {
	mu      sync.Mutex
	kept    [][]byte // guarded by mu
	records int32    // guarded by mu
}

// drip leaks 1 KiB per 1,000 records, to implement the deliberate bug mutDrip.
func drip(records int32) {
	dripped.mu.Lock()
	defer dripped.mu.Unlock()
	for dripped.records += records; dripped.records >= 1000; dripped.records -= 1000 {
		dripped.kept = append(dripped.kept, make([]byte, 1<<10))
	}
}

// linked names the deliberate bug that is enabled at process start. The linker sets this variable:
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

// SetMutant enables the named deliberate bug (see mutantNames) for every partition in the process. "copy-reads:N"
// copies each fetched batch N times, and "" disables the bug. SetMutant exists only in builds with the mutants tag, to
// verify that the simulations and the performance gate detect the bugs.
func SetMutant(name string) error {
	name, text, sized := strings.Cut(name, ":")
	m, ok := mutantNames[name]
	if !ok && name != "" {
		return fmt.Errorf("partition: unknown mutant %q", name)
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if sized && (m != mutCopyReads || err != nil || n <= 0) {
		return fmt.Errorf("partition: mutant %s does not accept the size %q", name, text)
	}
	copies.Store(n)
	forcedMutant.Store(uint32(m))
	return nil
}
