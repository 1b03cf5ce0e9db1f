//go:build seeded

package main

import _ "unsafe" // for go:linkname

// startRuntime seeds the patched runtime, sets what GOMAXPROCS reports, and installs the hook if it is not nil. The
// result points to the number of the wait that has ended last.
//
//go:linkname startRuntime runtime.startProbe
func startRuntime(seed uint64, procs int, hook func(since int64, cause int, lock bool) int) *int
