//go:build !seeded

package work

import (
	"fmt"
	"strings"
	"testing"
)

// Each event begins with the number of its goroutine. Goroutine 1 has a role.
func TestWaitsThroughLocks(t *testing.T) {
	defer func(old func() uint64) { goroutineID = old }(goroutineID)
	for name, c := range map[string]struct{ events, want string }{
		"direct":                {"1 sync", "[direct]"},
		"without contention":    {"1 lock a, 1 unlock a, 2 lock a, 2 sync, 2 unlock a", "[locked]"},
		"the holder is earlier": {"2 lock a, 2 sync, 2 unlock a, 1 lock a", "[locked]"},
		"after the release":     {"1 lock a, 1 unlock a, 2 lock a, 2 unlock a, 2 sync", "[]"},
		"released by another":   {"1 lock a, 1 unlock a, 2 lock a, 3 unlock a, 2 sync", "[]"},
		"another lock":          {"1 lock a, 2 lock b, 2 sync", "[]"},
		"its own lock":          {"1 lock a, 1 sync", "[direct]"},
		"only tried":            {"1 try a, 1 unlock a, 2 lock a, 2 sync", "[]"},
		"the holder has tried":  {"1 lock a, 1 unlock a, 2 try a, 2 sync", "[locked]"},
		"two locks":             {"1 lock a, 1 unlock a, 2 lock a, 2 lock b, 2 unlock b, 3 lock b, 3 sync", "[locked]"},
		"in the other order":    {"1 lock b, 1 unlock b, 2 lock a, 2 lock b, 2 unlock b, 2 sync", "[]"},
		"a reused address":      {"1 lock a, 1 unlock a, 1 collect, 2 lock a, 2 sync", "[]"},
	} {
		meter := &Meter{}
		w := NewWaits(meter)
		goroutineID = func() uint64 { return 1 }
		w.TookRole("a worker")
		for event := range strings.SplitSeq(c.events, ", ") {
			goroutineID = func() uint64 { return uint64(event[0] - '0') }
			lock := uintptr(event[len(event)-1])
			switch verb := strings.Fields(event)[1]; verb {
			case "lock", "try":
				w.Locked(lock, verb == "lock")
			case "unlock":
				w.Unlocked(lock)
			case "sync":
				w.Waited("a sync")
			case "collect":
				meter.collections++
			}
		}
		var got []string
		for _, wait := range w.List() {
			got = append(got, map[bool]string{false: "direct", true: "locked"}[wait.Locked])
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s: got %v, want %s", name, got, c.want)
		}
	}
}
