// Package seeded patches the Go runtime to make it deterministic, for the simulation of faults and for the latency
// check of the gate. The patches form an overlay for go build, so the Go installation is not changed.
//
// A simulation runs on one processor. In the patched runtime, every random choice for a goroutine in a synctest
// bubble comes from the simulation's seed: select, map iteration, the order of simultaneous timers, and math/rand. No
// goroutine is preempted for running too long. No order depends on memory addresses, because addresses vary with the
// size of the environment and with the number of threads.
package seeded

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// change describes one replacement in a file of the standard library. Every occurrence of the old text is replaced.
type change struct{ file, old, new string }

var changes = []change{
	{"runtime/rand.go", "\tglobalRand.state.Init(*seed)\n", "\t*seed = [32]byte{1}\n\tglobalRand.state.Init(*seed)\n"},
	{"runtime/rand.go", "func rand() uint64 {\n",
		"func rand() uint64 {\n\tif getg().bubble != nil {\n\t\treturn simulatedRand()\n\t}\n"},
	{"runtime/select.go", "j := cheaprandn(uint32(norder + 1))", "j := choice(uint32(norder + 1))"},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = choice(1 << 31)"},
	// The operating system decides when a thread starts, so a new thread must not consume a goroutine's random number.
	{"runtime/rand.go", "mp.cheaprand = rand()", "mp.cheaprand = seed[0]"},
	{"runtime/rand.go", "// mrandinit initializes", `// simulated is the state of a wyrand generator for all bubbles.
var simulated uint64 = 1

//go:linkname simulate dyno/engine/internal/simulation.seedRuntime
func simulate(seed uint64) { simulated, pointersSeen = seed, 0 }

//go:nosplit
func simulatedRand() uint64 {
	simulated += 0xa0761d6478bd642f
	hi, lo := math.Mul64(simulated, simulated^0xe7037ed1a0b428db)
	return hi ^ lo
}

// choice returns a random number below n.
func choice(n uint32) uint32 {
	if getg().bubble != nil {
		return uint32(simulatedRand() >> 32 * uint64(n) >> 32)
	}
	return cheaprandn(n)
}

// mrandinit initializes`},
	// A select starts its timers in the order of the channels' addresses. Use the order of their creation instead.
	{"runtime/chan.go", "\tlock mutex\n}\n", "\tlock mutex\n\tnumber uintptr\n}\n\nvar channels atomic.Uintptr\n"},
	{"runtime/chan.go", "\tc.elemtype = elem\n", "\tc.elemtype, c.number = elem, channels.Add(1)\n"},
	{"runtime/select.go", "return uintptr(unsafe.Pointer(c))", "return c.number"},
	// The order of a map follows the hashes of its keys. Hash a pointer's number instead of its address.
	{"runtime/alg.go", "\t\"internal/goarch\"\n", "\t\"internal/goarch\"\n\t\"internal/runtime/atomic\"\n"},
	{"runtime/alg.go", "h uintptr) uintptr {\n\tif t.TFlag&abi.TFlagRegularMemory != 0 {", `h uintptr) uintptr {
	if k := t.Kind(); k == abi.Pointer || k == abi.Chan || k == abi.UnsafePointer {
		number := pointerNumber(*(*unsafe.Pointer)(p))
		return memhash64(noescape(unsafe.Pointer(&number)), h)
	}
	if t.TFlag&abi.TFlagRegularMemory != 0 && !t.Pointers() {`},
	{"runtime/alg.go", "func memhash0(", `// pointers is a hash table. Each slot holds an address and a 16-bit number.
var pointers [1 << 22]uint64
var pointersSeen uint32

// pinned keeps the numbered objects alive, so that no other object gets the address and the number of one.
var pinned [1 << 20]unsafe.Pointer
var pinnedCount uint32

// pointerNumber numbers addresses in the order in which they are first hashed. The numbers wrap around.
func pointerNumber(p unsafe.Pointer) uint64 {
	if s := getg().stack; s.lo <= uintptr(p) && uintptr(p) < s.hi {
		return 0 // a map stores no such key
	}
	address := uint64(uintptr(p))
	for i := range uint64(len(pointers)) {
		slot := &pointers[(address*0x9e3779b97f4a7c15>>42+i)%uint64(len(pointers))]
		if atomic.Load64(slot) == 0 {
			atomic.Cas64(slot, 0, address<<16|uint64(uint16(atomic.Xadd(&pointersSeen, 2)|1)))
			pinned[atomic.Xadd(&pinnedCount, 1)] = noescape(p)
		}
		if v := atomic.Load64(slot); v&^0xffff == address<<16 {
			return v & 0xffff
		}
	}
	throw("too many pointers were used as map keys")
	return 0
}

func memhash0(`},
	{"internal/runtime/maps/map.go", "typ.Hasher(", "hashKey(typ, "},
	{"internal/runtime/maps/table.go", "typ.Hasher(", "hashKey(typ, "},
	{"internal/runtime/maps/runtime_fast64.go", "typ.Hasher(", "hashKey(typ, "},
	{"internal/runtime/maps/runtime.go", "typ.Hasher(", "hashKey(typ, "},
	{"internal/runtime/maps/runtime.go", "func rand() uint64\n", `func rand() uint64

//go:linkname typehash runtime.typehash
func typehash(t *abi.Type, p unsafe.Pointer, seed uintptr) uintptr

func hashKey(typ *abi.MapType, key unsafe.Pointer, seed uintptr) uintptr {
	if typ.Key.Pointers() && typ.Key.Kind() != abi.String {
		return typehash(typ.Key, key, seed)
	}
	return typ.Hasher(key, seed)
}
`},
	// An idle node asks for a garbage collection, whose workers would be scheduled by real time.
	{"runtime/mheap.go", "func runtime_debug_freeOSMemory() {\n",
		"func runtime_debug_freeOSMemory() {\n\tif getg().bubble != nil {\n\t\treturn\n\t}\n"},
	// Let a bubble's clock advance while a goroutine waits for a mutex, because the holder may be waiting for a timer.
	{"runtime/runtime2.go", "	waitReasonSynctestSelect:        true,\n",
		"	waitReasonSynctestSelect:        true,\n" +
			"	waitReasonSyncMutexLock:         true,\n" +
			"	waitReasonSyncRWMutexRLock:      true,\n" +
			"	waitReasonSyncRWMutexLock:       true,\n"},
	// Prevent sysmon from preempting long-running goroutines.
	{"runtime/proc.go", "func retake(now int64) uint32 {\n",
		"func retake(now int64) uint32 {\n\tif simulated != 0 {\n\t\treturn 0\n\t}\n"},
	// Disable the scheduler's check of the global run queue on every 61st tick.
	{"runtime/proc.go", "if pp.schedtick%61 == 0 && !sched.runq.empty() {",
		"if simulated == 0 && pp.schedtick%61 == 0 && !sched.runq.empty() {"},
	// Disable the starvation mode of sync.Mutex, which depends on real waiting time.
	{"runtime/sema.go", "func internal_sync_nanotime() int64 {\n\treturn nanotime()\n",
		"func internal_sync_nanotime() int64 {\n\treturn 0\n"},
	// Huge pages make the page faults of a short run cheaper.
	{"runtime/mem_linux.go", "\tif debug.disablethp != 0 {\n",
		"\tsysHugePageOS(v, n)\n\tif debug.disablethp != 0 {\n"},
}

// tracing lets a program find out why it runs now. Time in a bubble passes only in timers, so the code that runs at any
// instant is the effect of the timer that has just fired, or of a lock that was released as a result. The program's
// hook gives each such wait a number. See bench/internal/simtime/probe/waits.go.
var tracing = []change{
	{"runtime/time.go", "\tisFake bool ", "\twait int\n\tisFake bool "},
	{"runtime/time.go", "\tif when <= 0 {\n\t\tthrow(\"timer when must be positive\")\n",
		`	if waitHook != nil && t.isFake {
		t.wait = waitHook(getg().bubble.now, lastWait, false)
	}
	if when <= 0 {
		throw("timer when must be positive")
`},
	{"runtime/time.go", "\tt.trace(\"unlockAndRun\")\n",
		"\tt.trace(\"unlockAndRun\")\n\tif t.isFake && t.when == now {\n\t\tlastWait = t.wait\n\t}\n"},
	{"runtime/sema.go", "\t\tgoparkunlock(&root.lock, reason, traceBlockSync, 4+skipframes)\n",
		`		since, cause := int64(0), lastWait
		if waitHook != nil && gp.bubble != nil && reason.isMutexWait() {
			since = gp.bubble.now
		}
		goparkunlock(&root.lock, reason, traceBlockSync, 4+skipframes)
		if since != 0 && gp.bubble.now > since {
			lastWait = waitHook(since, cause, true)
		}
`},
	{"runtime/rand.go", "// mrandinit initializes", `var waitHook func(since int64, cause int, lock bool) int
var lastWait int

//go:linkname startProbe
func startProbe(seed uint64, hook func(since int64, cause int, lock bool) int) *int {
	simulate(seed)
	waitHook = hook
	return &lastWait
}

// mrandinit initializes`},
}

// ErrVersion means that the patches do not fit the source of the Go runtime.
var ErrVersion = errors.New("the runtime overlay does not fit this Go version")

// File is the name of the file to pass to go build -overlay.
const File = "overlay.json"

// Write writes File and the patched sources of the Go installation in goroot to dir. Error: ErrVersion.
func Write(goroot, dir string) (err error) {
	src := filepath.Join(goroot, "src")
	if dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	text, replace := map[string]string{}, map[string]string{}
	for _, c := range slices.Concat(changes, tracing) {
		if text[c.file] == "" {
			b, err := os.ReadFile(filepath.Join(src, c.file))
			if err != nil {
				return fmt.Errorf("%w: cannot read %s", ErrVersion, c.file)
			}
			text[c.file] = string(b)
		}
		if !strings.Contains(text[c.file], c.old) {
			return fmt.Errorf("%w: %s lacks %q: use the Go version in go.mod", ErrVersion, c.file, c.old)
		}
		text[c.file] = strings.ReplaceAll(text[c.file], c.old, c.new)
	}
	for file, t := range text {
		to := filepath.Join(dir, filepath.Base(file))
		if err := os.WriteFile(to, []byte(t), 0o644); err != nil {
			return err
		}
		replace[filepath.Join(src, file)] = to
	}
	b, err := json.Marshal(map[string]map[string]string{"Replace": replace})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, File), b, 0o644)
}
