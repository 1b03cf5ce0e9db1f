package machine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"dyno/bench/internal/limiteddisk"
	"dyno/internal/proc"
)

// FreeBytes returns the space available to an unprivileged user on the file system that contains dir.
func FreeBytes(dir string) (int64, error) {
	free, err := availableBytes(dir)
	if err != nil {
		return 0, fmt.Errorf("read free space of %s: %w", dir, err)
	}
	return free, nil
}

// SyncFS syncs the file system that contains dir, and the brokers' own disks in dir.
func SyncFS(dir string) (err error) {
	for _, m := range limiteddisk.MountsBelow(dir) {
		err = errors.Join(err, SyncHostFS(m.Dir))
	}
	return errors.Join(err, SyncHostFS(dir))
}

// SyncHostFS syncs only the file system that contains dir.
func SyncHostFS(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return syncFS(f)
}

// QuietRule defines when the machine counts as idle, and how long to wait for that.
type QuietRule struct {
	Share   float64       // maximum CPU utilization over all cores, 0..1
	Window  time.Duration // length of one sample
	WaitMax time.Duration
}

var (
	DefaultQuiet = QuietRule{Share: 0.15, Window: 300 * time.Millisecond, WaitMax: 5 * time.Second}
	// AnyLoad is a rule that treats the machine as idle at any CPU utilization.
	AnyLoad = QuietRule{Share: 1, Window: time.Millisecond, WaitMax: time.Millisecond}
)

// Between returns the idleness rule to apply between two measurements. The returned rule has a shorter sampling window
// and a shorter timeout than r. One short sample is enough on a machine that was idle before the run. If the machine is
// busy, the run continues with a warning.
func (r QuietRule) Between() QuietRule {
	r.Window, r.WaitMax = min(r.Window, 150*time.Millisecond), min(r.WaitMax, time.Second)
	return r
}

// WaitQuiet waits until the machine is idle and returns the CPU utilization of the last sample. The utilization exceeds
// rule.Share if the wait timed out.
func WaitQuiet(ctx context.Context, rule QuietRule) (float64, error) {
	deadline := time.Now().Add(rule.WaitMax)
	for {
		before := ReadPressures()
		if err := proc.Sleep(ctx, rule.Window); err != nil {
			return 0, err
		}
		share := BusyShare(before, ReadPressures())
		if share <= rule.Share || time.Now().After(deadline) {
			return share, nil
		}
	}
}

// BusyShare returns the share of the CPU time of all cores that was not idle between two readings.
func BusyShare(before, after Pressures) float64 {
	total := after.TotalTicks - before.TotalTicks
	if total == 0 || after.TotalTicks < before.TotalTicks {
		return 0
	}
	return 1 - float64(after.IdleTicks-before.IdleTicks)/float64(total)
}
