package paired

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"dyno/bench/internal/machine"
)

// Reading is a snapshot of the machine's clocks and of its CPU and pressure counters, used to detect disturbances. The
// counters are cumulative since boot. The programs under test can appear as a disturbance only indirectly: through
// kernel work done on their behalf, memory pressure, or a hypervisor that throttles busy guests. A program that causes
// more of these effects has more of its runs rejected. If the two programs are equal, rejections are random.
type Reading struct {
	Wall, Mono, Boot time.Duration // CLOCK_REALTIME, CLOCK_MONOTONIC, CLOCK_BOOTTIME
	Steal, Total     float64       // CPU seconds stolen by the hypervisor, and total CPU seconds, over all cores
	Busy             float64       // CPU seconds used by all processes and the kernel
	Own              float64       // CPU seconds of this process and of the children it has waited for
	// CPU, IO and Memory are the seconds during which at least one task was stalled on that resource
	// (Documentation/accounting/psi.rst, "some").
	CPU, IO, Memory float64
}

// Look reads the machine's clocks and its CPU and pressure counters. It does not block.
func Look() Reading {
	p := machine.ReadPressures()
	r := Reading{
		Wall: clock(unix.CLOCK_REALTIME), Mono: clock(unix.CLOCK_MONOTONIC), Boot: clock(unix.CLOCK_BOOTTIME),
		Steal: float64(p.StealTicks) / machine.TicksPerSecond, Total: float64(p.TotalTicks) / machine.TicksPerSecond,
		Busy: float64(p.TotalTicks-p.IdleTicks-p.StealTicks) / machine.TicksPerSecond,
		CPU:  machine.PSI("cpu", "total") / 1e6, IO: machine.PSI("io", "total") / 1e6,
		Memory: machine.PSI("memory", "total") / 1e6,
	}
	for _, who := range []int{unix.RUSAGE_SELF, unix.RUSAGE_CHILDREN} {
		var u unix.Rusage
		if unix.Getrusage(who, &u) == nil {
			r.Own += time.Duration(u.Utime.Nano() + u.Stime.Nano()).Seconds()
		}
	}
	return r
}

func clock(id int32) time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(id, &ts); err != nil {
		// these clocks exist on every Linux that Go supports
		panic("BUG: clock " + strconv.Itoa(int(id)) + ": " + err.Error())
	}
	return time.Duration(ts.Nano())
}

// Signals describe how much the machine was disturbed during a time interval. A block of runs is retried if its signals
// exceed the Limits.
type Signals struct {
	Seconds float64 `json:"seconds"`
	Steal   float64 `json:"steal"`   // fraction of CPU time stolen by the hypervisor
	Foreign float64 `json:"foreign"` // fraction of CPU time used by other processes and the kernel
	CPU     float64 `json:"psi_cpu"` // CPU, IO and Memory are stall times, as fractions of the elapsed time
	IO      float64 `json:"psi_io"`
	Memory  float64 `json:"psi_memory"`
	// Step is the amount by which the wall clock was adjusted. Slept is how long the machine was suspended.
	Step  time.Duration `json:"step_ns"`
	Slept time.Duration `json:"slept_ns"`
}

// Between computes how much the machine was disturbed between two readings. The fractions are clamped to the range 0 to
// 1, for two reasons. With tick-based CPU accounting, the share of other processes can be slightly negative. Stall
// times are read at a slightly different moment than the clock, so they can exceed the elapsed time.
func Between(a, b Reading) Signals {
	s := Signals{Seconds: (b.Mono - a.Mono).Seconds(), Step: (b.Wall - a.Wall) - (b.Boot - a.Boot),
		Slept: (b.Boot - a.Boot) - (b.Mono - a.Mono)}
	if cpu := b.Total - a.Total; cpu > 0 {
		s.Steal = (b.Steal - a.Steal) / cpu
		s.Foreign = max(0, (b.Busy-a.Busy)-(b.Own-a.Own)) / cpu
	}
	if s.Seconds > 0 {
		s.CPU = min(1, (b.CPU-a.CPU)/s.Seconds)
		s.IO = min(1, (b.IO-a.IO)/s.Seconds)
		s.Memory = min(1, (b.Memory-a.Memory)/s.Seconds)
	}
	return s
}

// Limits are the levels of machine disturbance above which a block of runs is retried. A zero field selects the
// default. The limits on fractions default to 1, which disables them. They can be disabled because the runs are in
// random order, so other load on the machine only adds noise and widens the confidence interval.
//
// A block is always retried if the machine was suspended, because the measured times are then meaningless. The wall
// clock is used only to order the runs. A forward step of that clock, as after a pause of a virtual machine, is
// therefore harmless. A backward step makes the order of the runs unknown.
type Limits struct {
	Steal   float64 `json:"steal"`
	Foreign float64 `json:"foreign"`
	CPU     float64 `json:"psi_cpu"`
	IO      float64 `json:"psi_io"`
	Memory  float64 `json:"psi_memory"`
	// Step limits how far the wall clock may be set back, and how long the machine may be suspended, during a block of
	// runs. The default of 50 ms is far more than NTP slewing moves the clock in that time.
	Step time.Duration `json:"step_ns"`
}

// SetDefaults replaces zero fields with their defaults.
func (l *Limits) SetDefaults() {
	for _, share := range []*float64{&l.Steal, &l.Foreign, &l.CPU, &l.IO, &l.Memory} {
		*share = cmp.Or(*share, 1)
	}
	l.Step = cmp.Or(l.Step, 50*time.Millisecond)
}

// exceeded describes each limit that the signals exceed. An empty result means that the machine was undisturbed.
func (l *Limits) exceeded(s Signals) []string {
	var why []string
	for _, c := range []struct {
		what       string
		got, limit float64
	}{
		{"stolen by the hypervisor", s.Steal, l.Steal}, {"of the CPU used by other work", s.Foreign, l.Foreign},
		{"of the time waited for CPU", s.CPU, l.CPU}, {"of the time waited for disks", s.IO, l.IO},
		{"of the time waited for memory", s.Memory, l.Memory},
	} {
		if c.got > c.limit {
			why = append(why, fmt.Sprintf("%.1f %% %s, limit %.1f %%", 100*c.got, c.what, 100*c.limit))
		}
	}
	if -s.Step > l.Step {
		why = append(why, fmt.Sprintf("the clock was set back by %v", -s.Step))
	}
	if s.Slept > l.Step {
		why = append(why, fmt.Sprintf("the machine was suspended for %v", s.Slept))
	}
	return why
}
