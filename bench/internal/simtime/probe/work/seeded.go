//go:build seeded

package work

import _ "unsafe" // for go:linkname

//go:linkname coverageCounters runtime.coverageCounters
func coverageCounters() []uint32

//go:linkname unpin runtime.unpin
func unpin()

//go:linkname allocationSites runtime.allocationSites
func allocationSites() ([][12]uintptr, []allocated)

//go:linkname countLive runtime.countLive
func countLive(bySite []allocated)

//go:linkname callers runtime.framePointerCallers
//go:noescape
func callers(pcs []uintptr)

//go:linkname goroutineID runtime.simulatedGoroutine
func goroutineID() uint64

//go:linkname onLateWake runtime.onLateWake
func onLateWake(hook func())

//go:linkname onLock sync.onLock
func onLock(hook func(address uintptr, event int))
