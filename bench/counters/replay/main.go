package replay

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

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
		s, err := playInBubble(t)
		if err != nil {
			fmt.Fprintln(os.Stderr, counters.FailurePrefix+err.Error())
			t.FailNow()
		}
		if err := s.Write(out); err != nil {
			t.Fatal(err)
		}
	}
	testing.Main(func(string, string) (bool, error) { return true, nil },
		[]testing.InternalTest{{Name: "replay", F: run}}, nil, nil)
}

// playInBubble calls Play, and returns an error even if the broker hangs. It leaves goroutines behind, so the process
// must then exit.
func playInBubble(t *testing.T) (*counters.Set, error) {
	var s *counters.Set
	ended := make(chan error) // the first result counts
	go func() { ended <- awaitStall(&progress) }()
	go func() {
		var err error
		defer func() {
			// synctest.Test panics if goroutines stay blocked, as they do after an error of Play.
			if deadlock := recover(); deadlock != nil && err == nil {
				err = fmt.Errorf("%v%s", deadlock, describeWaits())
			}
			ended <- err
		}()
		synctest.Test(t, func(*testing.T) {
			if s, err = Play(); err == nil {
				time.Sleep(waitMax) // the clock stops with this function, so let sleeping goroutines finish first
			}
		})
	}()
	if err := <-ended; err != nil {
		return nil, err
	}
	return s, nil
}
