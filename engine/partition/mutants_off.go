//go:build !mutants

package partition

// forced returns the mutants enabled for every partition in this process. A normal build has none.
func forced() mutant { return 0 }

// waste is the stub for mutAllocate.
func waste() {}

// leak is the stub for mutLeak.
func leak(*Append) {}

// drip is the stub for mutDrip.
func drip(int32) {}

func forcedCopies() int64 { return 0 }
