package engine

import (
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	// An idle node would collect the heap of all tests and release its pages, which the other nodes need again at once.
	freeOSMemory = func() {}
	goleak.VerifyTestMain(m)
}
