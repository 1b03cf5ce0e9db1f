package replay

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"

	"dyno/bench/counters"
)

// processors is the GOMAXPROCS of a replay. A test raises it to verify that all counts except allocations stay the
// same.
var processors = 1

// Main is the entry point of a replay process. It runs the workload once, writes the counters to out and exits, with
// status 0 on success. Nothing else may run in the process. Package testing prints its own output to standard output
// after the counters.
//
// The replay needs a testing/synctest bubble, in which time stands still until every goroutine is blocked. A bubble
// requires a *testing.T, so Main runs the replay as a test.
func Main(out io.Writer) {
	runtime.GOMAXPROCS(processors)
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(1 << 50) // overrides GOMEMLIMIT
	runtime.MemProfileRate = 0
	run := func(t *testing.T) {
		var s *counters.Set
		var err error
		synctest.Test(t, func(*testing.T) {
			if s, err = Play(); err != nil {
				// Print the error now, because the bubble panics if goroutines are still blocked when it ends.
				fmt.Fprintln(os.Stderr, "replay:", err)
			}
		})
		if err == nil {
			err = s.Write(out)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	testing.Main(func(string, string) (bool, error) { return true, nil },
		[]testing.InternalTest{{Name: "replay", F: run}}, nil, nil)
}
