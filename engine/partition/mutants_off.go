//go:build !mutants

package partition

// forced returns the deliberate bugs that are enabled for every partition in this process. A normal build has none.
func forced() mutant { return 0 }

// waste does nothing in a normal build. With the mutants tag, it makes a deliberate extra allocation.
func waste() {}

// leak does nothing in a normal build. With the mutants tag, it deliberately leaks the batch.
func leak(*Append) {}

// drip does nothing in a normal build. With the mutants tag, it deliberately leaks memory at a slow rate.
func drip(int32) {}

func forcedCopies() int64 { return 0 }
