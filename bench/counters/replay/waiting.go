package replay

import (
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// These durations are on the bubble's clock.
const (
	pauseMin = 100 * time.Microsecond
	pauseMax = 250 * time.Millisecond
	waitMax  = time.Minute
)

// beforeIO is called before a node syncs, reads a request, or sends a response or a message. Tests add timers here.
var beforeIO = func(operation string) {}

// firstWait holds the stacks of all goroutines from the first time that await advanced the clock. Its buffer is static,
// because allocations are being counted at that time.
var firstWait struct {
	buffer [stackBytesMax]byte
	stacks []byte
}

const stackBytesMax = 256 << 10

// timerNote returns the value of counters.Set.Note.
func timerNote() string {
	if firstWait.stacks == nil {
		return ""
	}
	return "the replay had to wait for a timer in the broker, which can also raise the counters" +
		parseWaits(firstWait.stacks)
}

// await returns as soon as the check succeeds. The cluster must be idle. If the check fails at first, a broker is
// waiting for a timer, so await advances the clock and drives the cluster. After waitMax, it returns the check's error.
//
// The pauses double while nothing happens, so the clock does not run far past a short timer. Raft ticks are the last
// resort, because their heartbeats are counted.
func (c *cluster) await(check func() error) error {
	for began, pause := time.Now(), pauseMin; ; {
		err := check()
		if err == nil {
			return nil
		}
		if time.Since(began) > waitMax {
			return fmt.Errorf("%w after %v of simulated time%s", err, waitMax, describeWaits())
		}
		if firstWait.stacks == nil {
			firstWait.stacks = firstWait.buffer[:runtime.Stack(firstWait.buffer[:], true)]
		}
		rounds := c.rounds
		if pause > pauseMax {
			err = c.advanceTicks(1)
		} else {
			time.Sleep(pause)
			pause *= 2
			err = c.run()
		}
		if err != nil {
			return err
		}
		if c.rounds != rounds {
			pause = pauseMin
		}
	}
}

// progress counts how often a cluster has become idle.
var progress atomic.Int64

// stallInterval is real time. It is longer than a usual replay, so that the watchdog does not affect the scheduling.
const stallInterval = 10 * time.Second

// awaitStall returns an error once the counter has not changed for two intervals. It must run outside the replay's
// bubble. The bubble's clock stands still while a goroutine spins or waits for a mutex, so a broker that sleeps with a
// contended mutex never wakes up.
func awaitStall(counter *atomic.Int64) error {
	for stalled := 0; stalled < 2; {
		before := counter.Load()
		time.Sleep(stallInterval)
		stalled++
		if counter.Load() != before {
			stalled = 0
		}
	}
	return fmt.Errorf("no progress for %v: the broker spins, is deadlocked, or holds a lock while it waits%s",
		2*stallInterval, describeWaits())
}

// describeWaits names the innermost function of dyno in each goroutine of the bubble that sleeps, spins or waits for a
// mutex. The result is empty or starts with a semicolon.
func describeWaits() string {
	buffer := make([]byte, stackBytesMax)
	return parseWaits(buffer[:runtime.Stack(buffer, true)])
}

func parseWaits(stacks []byte) string {
	goroutine := regexp.MustCompile(
		`(?m)^goroutine .*\[(sleep|runnable|sync\.\w*Mutex\.\w+).*synctest.*\n(?:.+\n)*?dyno/(.+)\(.*\)$`)
	var waits []string
	for _, m := range goroutine.FindAllSubmatch(stacks, -1) {
		waits = append(waits, fmt.Sprintf("; %s in %s", m[1], m[2]))
	}
	slices.Sort(waits)
	return strings.Join(slices.Compact(waits), "")
}
