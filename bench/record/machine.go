package record

import "dyno/bench/internal/machine"

// These types describe the machine that a run was measured on; see package machine.
type (
	Environment = machine.Environment
	Facts       = machine.Facts
	GoFacts     = machine.GoFacts
	Pressures   = machine.Pressures
	Probes      = machine.Probes
)

// Capture describes the machine and the file system that contains dir.
func Capture(dir string) (Environment, error) { return machine.Capture(dir) }

// ReadPressures reads the machine's current load. Values that the kernel does not provide are zero.
func ReadPressures() Pressures { return machine.ReadPressures() }

// Probe runs short benchmarks in dir, which reveal speed differences between machines with equal Facts. It takes about
// a tenth of a second.
func Probe(dir string) (Probes, error) { return machine.Probe(dir) }

// DiskWritten returns the number of bytes written since boot to the block device that contains dir. ok is false if no
// device statistics are available.
func DiskWritten(dir string) (bytes uint64, ok bool) { return machine.DiskWritten(dir) }
