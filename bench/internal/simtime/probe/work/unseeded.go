//go:build !seeded

package work

func coverageCounters() []uint32 { return nil }

func unpin() {}

func allocationSites() ([][12]uintptr, []allocated) { return nil, nil }

func countLive([]allocated) {}

func callers([]uintptr) {}

// A test can replace goroutineID.
var goroutineID = func() uint64 { return 0 }

func onLateWake(func()) {}

func onLock(func(uintptr, int)) {}
