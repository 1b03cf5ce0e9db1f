// Package seeded patches the Go runtime to make it deterministic, for the simulation of faults and for the latency
// check of the gate. The patches form an overlay for go build, so the Go installation is not changed.
//
// A simulation runs on one processor. In the patched runtime, every random choice for a goroutine in a synctest
// bubble comes from the simulation's seed: select, map iteration, the order of simultaneous timers, and math/rand. No
// goroutine is preempted for running too long. No order depends on memory addresses, because addresses vary with the
// size of the environment and with the number of threads.
package seeded

import (
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The new code is in files of its own, so the changes only have to call it.
//
//go:embed runtime.go.txt maps.go.txt sync.go.txt
var additions embed.FS

// added lists the files of additions by their paths in the standard library.
var added = map[string]string{
	"runtime/seeded.go": "runtime.go.txt", "internal/runtime/maps/seeded.go": "maps.go.txt",
	"sync/seeded.go": "sync.go.txt",
}

// change describes one replacement in a file of the standard library. Every occurrence of the old text is replaced.
type change struct{ file, old, new string }

// before and after return a change that inserts code beside a text.
func before(file, text, code string) change { return change{file, text, code + text} }
func after(file, text, code string) change  { return change{file, text, text + code} }

var changes = []change{
	before("runtime/rand.go", "\tglobalRand.state.Init(*seed)\n", "*seed = [32]byte{1}\n"),
	after("runtime/rand.go", "func rand() uint64 {", "if getg().bubble != nil { return simulatedRand() }"),
	{"runtime/select.go", "j := cheaprandn(", "j := choice("},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = choice(1 << 31)"},
	// A select starts its timers in the order of the channels' addresses. Use the order of their creation instead.
	after("runtime/chan.go", "\tlock mutex\n", "number uintptr\n"),
	after("runtime/chan.go", "\tc.elemtype = elem\n", "c.number = channels.Add(1)\n"),
	{"runtime/select.go", "return uintptr(unsafe.Pointer(c))", "return c.number"},
	// The order of a map follows the hashes of its keys. Hash a pointer's number instead of its address.
	{"runtime/alg.go", "h uintptr) uintptr {\n\tif t.TFlag&abi.TFlagRegularMemory != 0 {", `h uintptr) uintptr {
	if isPointer(t) { return pointerHash(p, h) }
	if t.TFlag&abi.TFlagRegularMemory != 0 && !t.Pointers() {`},
	{"internal/runtime/maps/map.go", "typ.Hasher(", "hashKey(typ, "},
	{"internal/runtime/maps/table.go", "typ.Hasher(", "hashKey(typ, "},
	{"internal/runtime/maps/runtime.go", "typ.Hasher(", "hashKey(typ, "},
	// An idle node asks for a garbage collection, whose workers would be scheduled by real time.
	after("runtime/mheap.go", "func runtime_debug_freeOSMemory() {", "if getg().bubble != nil { return }"),
	// Let a bubble's clock advance while a goroutine waits for a mutex, because the holder may be waiting for a timer.
	{"runtime/runtime2.go", "return isIdleInSynctest[w]", "return isIdleInSynctest[w] || w.isMutexWait()"},
	// Prevent sysmon from preempting long-running goroutines.
	after("runtime/proc.go", "func retake(now int64) uint32 {", "if simulated != 0 { return 0 }"),
	// Disable the scheduler's check of the global run queue on every 61st tick.
	before("runtime/proc.go", "pp.schedtick%61 == 0", "simulated == 0 && "),
	// Disable the starvation mode of sync.Mutex, which depends on real waiting time.
	{"runtime/sema.go", "nanotime() int64 {\n\treturn nanotime()", "nanotime() int64 {\n\treturn 0"},
	// Huge pages make the page faults of a short run cheaper.
	before("runtime/mem_linux.go", "\tif debug.disablethp != 0 {", "sysHugePageOS(v, n)\n"),
	after("runtime/mprof.go", "func mProf_Malloc(mp *m, p unsafe.Pointer, size uintptr) {",
		"if countAllocation(p, size) { return }"),
	// Let a program start as many workers as on a larger machine.
	after("runtime/debug.go", "func GOMAXPROCS(n int) int {",
		"if n <= 0 && reportedProcs > 0 && getg().bubble != nil { return reportedProcs }"),

	// The remaining changes trace waits; see waitHook in runtime.go.txt.
	before("runtime/time.go", "\tisFake bool ", "wait int\n"),
	before("runtime/time.go", "\tif when <= 0 {\n\t\tthrow(\"timer when must be positive\")",
		"if waitHook != nil && t.isFake { t.wait = waitHook(getg().bubble.now, lastWait, false) }\n"),
	after("runtime/time.go", "\tt.trace(\"unlockAndRun\")\n", "if t.isFake && t.when == now { lastWait = t.wait }\n"),
	{"runtime/sema.go", "goparkunlock(&root.lock, reason, traceBlockSync, 4+skipframes)",
		`since, cause := lockWaitSince(reason), lastWait
		goparkunlock(&root.lock, reason, traceBlockSync, 4+skipframes)
		if since != 0 && gp.bubble.now > since { lastWait = waitHook(since, cause, true) }`},
	{"runtime/proc.go", "\tmcall(park_m)\n}", `since := parkedSince(gp, reason)
	mcall(park_m)
	if since != 0 && lateWakeHook != nil && gp.bubble != nil && gp.bubble.now > since { lateWakeHook() }
}`},
	after("sync/mutex.go", "\tm.mu.Lock()\n", "noteLock(m, lockTaken)\n"),
	{"sync/mutex.go", "return m.mu.TryLock()", "return noteTried(m, m.mu.TryLock())"},
	before("sync/mutex.go", "\tm.mu.Unlock()\n", "noteLock(m, lockReleased)\n"),
	after("sync/rwmutex.go", "func (rw *RWMutex) RLock() {", "noteLock(&rw.w, lockTaken)"),
	after("sync/rwmutex.go", "func (rw *RWMutex) RUnlock() {", "noteLock(&rw.w, lockReleased)"),
}

// byRelease holds the changes whose text differs between Go 1.26 and Go 1.27. The first list that fits is applied.
//
// The operating system decides when a thread starts, so a new thread must not consume a goroutine's random number. Maps
// with keys of 64 bits have their own calls of the hash function.
var byRelease = [][]change{{
	{"runtime/rand.go", "mp.cheaprand = rand()", "mp.cheaprand = seed[0]"},
	{"internal/runtime/maps/runtime_fast64.go", "typ.Hasher(", "hashKey(typ, "},
}, {
	{"runtime/rand.go", "mp.cheaprand = uint32(rand())", "mp.cheaprand = uint32(seed[0])"},
	{"runtime/rand.go", "mp.cheaprand64 = rand()", "mp.cheaprand64 = seed[0]"},
	{"internal/runtime/maps/runtime_fast64.go", "memHash64AES(", "hashKey64(typ, "},
	{"internal/runtime/maps/runtime_fast64.go", "memHash64Fallback(", "hashKey64(typ, "},
}}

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
	var text map[string]string
	for _, more := range byRelease {
		if text, err = patch(src, slices.Concat(changes, more)); err == nil {
			break
		}
	}
	if err != nil {
		return err
	}
	for file, name := range added {
		b, _ := additions.ReadFile(name) // the file is embedded
		text[file] = string(b)
	}
	replace := map[string]string{}
	for _, file := range slices.Sorted(maps.Keys(text)) {
		to := filepath.Join(dir, strings.ReplaceAll(file, "/", "-"))
		if err := os.WriteFile(to, []byte(text[file]), 0o644); err != nil {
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

// patch returns the changed files by their paths below src.
func patch(src string, list []change) (map[string]string, error) {
	text := map[string]string{}
	for _, c := range list {
		if text[c.file] == "" {
			b, err := os.ReadFile(filepath.Join(src, c.file))
			if err != nil {
				return nil, fmt.Errorf("%w: cannot read %s", ErrVersion, c.file)
			}
			text[c.file] = string(b)
		}
		if !strings.Contains(text[c.file], c.old) {
			return nil, fmt.Errorf("%w: %s lacks %q: use Go 1.26 or 1.27", ErrVersion, c.file, c.old)
		}
		text[c.file] = strings.ReplaceAll(text[c.file], c.old, c.new)
	}
	return text, nil
}
