package simulation

import (
	"bytes"
	"os"
	"runtime"
	"sync"
	"time"
	"unsafe"
)

// normalizeHeap makes later allocations get the same addresses in every process. This matters because the iteration
// order of a map with pointer keys depends on addresses.
//
// The operating system influences how many threads and goroutines the process has had so far, and therefore which
// pages, slots and stacks are free. normalizeHeap uses up all of them.
func normalizeHeap() {
	for before := 0; before != countThreads(); {
		before = countThreads()
		spawnThreads()
	}
	border := uintptr(unsafe.Pointer(new([64]byte)))&^(arenaBytes-1) + arenaBytes
	fillPages(border)
	fillStacks(border)
	border += arenaBytes
	fillPages(border)
	for size := 8; size <= 32<<10; size += max(8, size/1024*128) {
		for beyond := false; !beyond; {
			b := make([]byte, size)
			beyond = addressOf(unsafe.Pointer(&b[0])) >= border
		}
		for beyond := false; !beyond; {
			b := make([]*byte, size/8)
			beyond = addressOf(unsafe.Pointer(&b[0])) >= border
		}
	}
}

const arenaBytes = 64 << 20

var (
	lastAt  unsafe.Pointer
	forever = make(chan struct{})
)

// addressOf returns p as a number, and forces the object that p points to onto the heap.
func addressOf(p unsafe.Pointer) uintptr {
	lastAt = p
	return uintptr(p)
}

// listThreads returns the directory entries of the process's threads.
func listThreads() []os.DirEntry {
	list, err := os.ReadDir("/proc/self/task")
	if err != nil {
		panic(err)
	}
	return list
}

// countThreads returns the number of threads in the process.
func countThreads() int { return len(listThreads()) }

// runningThreads returns the number of threads that are running or runnable, including the caller's.
func runningThreads() (n int) {
	for _, thread := range listThreads() {
		stat, err := os.ReadFile("/proc/self/task/" + thread.Name() + "/stat")
		if err == nil && bytes.Contains(stat, []byte(") R ")) { // a thread that has exited has no file
			n++
		}
	}
	return n
}

// awaitIdleThreads waits until all other threads are asleep. Only the kernel knows that, so it polls. The number of
// polls is limited, because each one allocates memory that is never collected.
func awaitIdleThreads() {
	tick := time.NewTicker(3 * time.Millisecond)
	defer tick.Stop()
	for range 10 {
		<-tick.C
		if runningThreads() <= 1 {
			return
		}
	}
}

// spawnThreads makes the runtime create all the threads that the process will need.
func spawnThreads() {
	free := make(chan struct{})
	var wg sync.WaitGroup
	for range 12 {
		wg.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			<-free
		})
		awaitIdleThreads()
	}
	close(free)
	wg.Wait()
	awaitIdleThreads()
}

// fillPages allocates all free pages below border. The garbage collector is off, so they are never reused.
func fillPages(border uintptr) {
	for beyond := false; !beyond; {
		b := make([]byte, 8<<10)
		beyond = addressOf(unsafe.Pointer(&b[0])) >= border
	}
}

// fillStacks uses up the free stacks of all sizes below border, by starting goroutines that never exit.
func fillStacks(border uintptr) {
	var wait sync.WaitGroup
	for range 500 { // more than the runtime has cached for waiting goroutines
		wait.Add(1)
		go func() { wait.Done(); <-forever }()
	}
	wait.Wait()
	for _, kib := range []int{0, 2, 6, 14, 30} {
		for beyond := false; !beyond; {
			found := make(chan uintptr)
			go func() { found <- descend(kib); <-forever }()
			beyond = <-found >= border
		}
	}
}

// descend uses about kib KiB of stack and returns an address in that stack.
//
//go:noinline
func descend(kib int) uintptr {
	var b [1 << 10]byte
	b[kib] = byte(kib)
	if kib > 0 {
		return descend(kib-1) + uintptr(b[kib]-byte(kib))
	}
	return uintptr(unsafe.Pointer(&b))
}
