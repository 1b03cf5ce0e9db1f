package engine

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"dyno/engine/multiraft"
	"dyno/internal/problem"
)

// A node uses these clocks:
//
//   - Elections, heartbeats, CheckQuorum, fencing and the in-sync set count ticks of the monotonic clock.
//   - Leader leases and the catch-up rate use the boot-time clock.
//   - The partition's leader decides on time-based retention and on the expiry of idle producers. It uses the time that
//     a majority of the nodes' wall clocks have reached. It waits while it cannot reach a majority.
//   - LogAppendTime is the leader's wall clock. If that clock is more than 10 s away from the median of all nodes'
//     clocks, the median is used instead.
//   - CreateTime is the producer's clock. A timestamp that is too far in the future is refused.
//
// A jump of one node's clock therefore neither deletes records early nor expires a producer, as long as the other nodes
// are correct and reachable. If only two of three nodes are up, neither can tell which clock is wrong, and the earlier
// time is used. Retention treats a record with an old CreateTime as old.

// bootTime reads a monotonic clock that, unlike the clock of package time, keeps running while the machine is
// suspended. A lease must not outlast a suspend.
func bootTime() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic("BUG: no boot-time clock: " + err.Error())
	}
	return time.Duration(t.Nano())
}

// clockWatch logs jumps of the wall clock, and reports skew relative to the other nodes.
type clockWatch struct {
	now   func() time.Time
	raft  *multiraft.Manager
	log   *slog.Logger
	jumps atomic.Int64

	// These fields hold the previous clock readings. Only the goroutine that calls the sample method may use them.
	wall   time.Time // wall clock time, with Go's monotonic reading stripped
	mono   time.Time
	skewed bool
}

const (
	clockInterval = time.Second
	clockJumpMin  = time.Second // smaller jumps are caused by clock adjustment or load, and are ignored
)

func newClockWatch(now func() time.Time, raft *multiraft.Manager, log *slog.Logger) *clockWatch {
	return &clockWatch{now: now, raft: raft, log: log, wall: now().Round(0), mono: time.Now()}
}

func (w *clockWatch) sample(context.Context) {
	wall, mono := w.now().Round(0), time.Now()
	if jump := wall.Sub(w.wall) - mono.Sub(w.mono); jump.Abs() >= clockJumpMin {
		w.jumps.Add(1)
		w.log.Warn("the wall clock jumped", "by", jump.Round(100*time.Millisecond))
	}
	clock := w.raft.Clock()
	problem.Attempt(w.log, problem.ClockWrong, "compare the clocks", checkClock(clock))
	skew := clock.Off
	skewed := skew.Abs() > multiraft.ClockSlack
	switch {
	case skewed && !w.skewed:
		w.log.Warn("clock skew detected; using cluster time", "by", skew)
	case !skewed && w.skewed:
		w.log.Info("the wall clock agrees with the cluster again")
	}
	w.wall = wall
	w.mono = mono
	w.skewed = skewed
}

func checkClock(c multiraft.Clock) error {
	switch {
	case c.Off > multiraft.ClockSlack:
		return fmt.Errorf("this node is %v ahead of the other nodes", c.Off.Round(time.Second))
	case c.Off < -multiraft.ClockSlack:
		return fmt.Errorf("this node is %v behind the other nodes", -c.Off.Round(time.Second))
	case c.Doubt > 0:
		return fmt.Errorf("this node is %v behind half of the running nodes, and either side may be wrong",
			c.Doubt.Round(time.Second))
	}
	return nil
}
