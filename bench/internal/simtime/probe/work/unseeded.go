//go:build !seeded

package work

func coverageCounters() []uint32 { return nil }

func unpin() {}

func allocationSites() []site { return nil }
