//go:build !linux

package loadgen

import "time"

// sleeper sleeps until a given time. Each sender owns one sleeper.
type sleeper struct{ clk *clock }

func newSleeper(clk *clock) (*sleeper, error) { return &sleeper{clk}, nil }

// The until method blocks until the run's clock reaches the time ns, but for at most sleepMax.
func (s *sleeper) until(ns int64) error {
	d := min(ns-s.clk.now(), int64(sleepMax))
	if s.clk.manual != nil {
		*s.clk.manual += max(d, 0)
		return nil
	}
	time.Sleep(time.Duration(d))
	return nil
}

func (s *sleeper) close() error { return nil }
