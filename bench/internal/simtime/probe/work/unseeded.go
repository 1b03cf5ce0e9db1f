//go:build !seeded

package work

func coverageCounters() []uint32 { return nil }

func unpin() {}

func allocationSites() ([][12]uintptr, []allocated) { return nil, nil }

func countLive([]allocated) {}
