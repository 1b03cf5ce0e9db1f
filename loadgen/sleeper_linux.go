package loadgen

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// sleeper sleeps by reading a timerfd through the runtime's poller. In an otherwise idle process, time.Sleep rounds up
// to the poller's epoll timeout of a millisecond, which would add up to 1 ms to every delay at low rates. A timerfd
// wakes the poller directly. Each sender owns one sleeper.
type sleeper struct {
	clk *clock
	fd  int
	f   *os.File
	buf [8]byte
}

func newSleeper(clk *clock) (*sleeper, error) {
	if clk.manual != nil || clk.portable {
		return &sleeper{clk: clk}, nil
	}
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("failed to create a timerfd: %w", err)
	}
	return &sleeper{clk: clk, fd: fd, f: os.NewFile(uintptr(fd), "timerfd")}, nil
}

// The until method blocks until the run's clock reaches the time ns, but for at most sleepMax.
func (s *sleeper) until(ns int64) error {
	d := min(ns-s.clk.now(), int64(sleepMax))
	if d <= 0 {
		return nil
	}
	if s.clk.manual != nil {
		*s.clk.manual += d
		return nil
	} else if s.f == nil {
		time.Sleep(time.Duration(d))
		return nil
	}
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(d)}
	if err := unix.TimerfdSettime(s.fd, 0, &spec, nil); err != nil {
		return fmt.Errorf("failed to set the timerfd: %w", err)
	}
	if _, err := s.f.Read(s.buf[:]); err != nil {
		return fmt.Errorf("failed to read the timerfd: %w", err)
	}
	return nil
}

func (s *sleeper) close() error {
	if s.f == nil {
		return nil
	}
	return s.f.Close()
}
