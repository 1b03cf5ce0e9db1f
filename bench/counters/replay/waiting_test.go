package replay

import (
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dyno/bench/counters"
)

// hangEnv names an operation that takes an hour in the child process.
const hangEnv = "DYNO_REPLAY_HANG"

// panicEnv holds the text with which the broker panics in the child process.
const panicEnv = "DYNO_REPLAY_PANIC"

func delay(operation string, d time.Duration) {
	beforeIO = func(op string) {
		if op == operation {
			time.Sleep(d)
		}
	}
}

func TestReplayWaitsForTimers(t *testing.T) {
	defer delay("", 0)
	w := newWorkload()
	for operation, on := range map[string]shape{"request": oneNode, "response": oneNode, "sync": oneNode,
		"message": threeNodes, "none": oneNode} {
		t.Run(operation, func(t *testing.T) {
			firstWait.stacks = nil
			delay(operation, 5*time.Millisecond)
			synctest.Test(t, func(t *testing.T) {
				if err := play(new(counters.Set), on, w); err != nil {
					t.Fatal(err)
				}
			})
			if note := timerNote(); strings.Contains(note, "; sleep in bench/") == (operation == "none") {
				t.Errorf("the note is %q", note)
			}
		})
	}
}

func TestMissingResponseIsOneLine(t *testing.T) {
	t.Setenv(ChildEnv, "")
	t.Setenv(hangEnv, "response")
	_, err := counters.Run(t.Context(), []string{os.Args[0]})
	if !errors.Is(err, counters.ErrWorkload) || !errors.Is(err, counters.ErrReplay) ||
		strings.Contains(err.Error(), "\n") ||
		!strings.Contains(err.Error(), "no response after 1m0s of simulated time; sleep in bench/counters/replay.") {
		t.Error(err)
	}
}

func TestPanicIsOneLine(t *testing.T) {
	t.Setenv(ChildEnv, "")
	t.Setenv(panicEnv, "planted")
	_, err := counters.Run(t.Context(), []string{os.Args[0]})
	if !errors.Is(err, counters.ErrWorkload) || strings.Contains(err.Error(), "\n") ||
		!strings.Contains(err.Error(), "panic: planted") ||
		!strings.Contains(err.Error(), " in bench/counters/replay.TestMain") {
		t.Error(err)
	}
}

func TestOnlyAStalledReplayIsStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var counter atomic.Int64
		go func() {
			for range 5 {
				time.Sleep(19 * time.Second)
				counter.Add(1)
			}
		}()
		began := time.Now()
		if err := awaitStall(&counter); time.Since(began) != 2*time.Minute {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
