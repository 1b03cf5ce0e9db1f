package process

import (
	"errors"
	"fmt"
	"time"

	"dyno/internal/proc"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

var (
	// ErrBusy means that another lab is running on this machine, or that the machine is too busy for a run whose result
	// will be committed.
	ErrBusy = errors.New("the machine is busy")
	// ErrNoSpace means that the disk has too little free space, either before the run starts or during the run.
	ErrNoSpace = errors.New("not enough disk space")
	// ErrStart means that a process of the run could not be started or did not become ready.
	ErrStart = proc.ErrStart
	// ErrViolation means that the system under test violated a guarantee: a record was lost, duplicated, reordered or
	// corrupted.
	ErrViolation = errors.New("a correctness guarantee was violated")
	// ErrInvalid means that the run finished but its measurements are unusable. Either the load generator or the
	// machine was the bottleneck, or the system stopped responding.
	ErrInvalid = errors.New("the run is not valid")
	// ErrUsage means that the request is invalid.
	ErrUsage = errors.New("usage")
)

// Usage is the resource usage of a process since it started.
type Usage struct {
	Cpu        float64 // user plus system CPU time, in seconds
	RssBytes   int64
	StartTicks uint64 // start time; identifies the process together with its pid
	Ended      bool   // the process has exited but has not been reaped
}

// ReadUsage reads the usage from /proc/pid. It returns fs.ErrNotExist or ESRCH if the process no longer exists.
func ReadUsage(pid int) (Usage, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return Usage{}, err
	}
	stat, err := p.Stat()
	u := Usage{Cpu: stat.CPUTime(), RssBytes: int64(stat.ResidentMemory()), StartTicks: stat.Starttime,
		Ended: stat.State == "Z" || stat.State == "X"}
	if fine, ok := cpuClock(pid); ok {
		u.Cpu = fine
	}
	return u, err
}

// PeakRSS returns the largest resident memory that a process has had.
func PeakRSS(pid int) (int64, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	status, err := p.NewStatus()
	return int64(status.VmHWM), err
}

// contextSwitches returns how often the living threads of a process have left a CPU, voluntarily or not.
func contextSwitches(pid int) (switches uint64) {
	threads, _ := procfs.AllThreads(pid) // ReadUsage reports a process that has exited.
	for _, thread := range threads {
		if status, err := thread.NewStatus(); err == nil {
			switches += status.TotalCtxtSwitches()
		}
	}
	return switches
}

// cpuClock reads the CPU-time clock of a process, which covers all threads, including exited ones. /proc/pid/stat has
// the same value, but its resolution is 10 ms rather than 1 ns. The clock ID is computed as the C library does in
// clock_getcpuclockid(3).
func cpuClock(pid int) (seconds float64, ok bool) {
	const wholeProcess = 2 // CPUCLOCK_SCHED, for a whole process
	var ts unix.Timespec
	if unix.ClockGettime(int32(^pid)<<3|wholeProcess, &ts) != nil {
		return 0, false
	}
	return time.Duration(ts.Nano()).Seconds(), true
}

// PriorityNice is the nice value of a fixed-rate load generator. The generator shares the CPUs with the brokers. The
// higher priority approximates a dedicated client machine, where the generator would never wait for a CPU.
const PriorityNice = -10

// Prioritize sets the nice value of a child to PriorityNice. The child must have been started by Launch. Prioritize
// addresses the process group to reach all threads, because PRIO_PROCESS would change only one thread. New threads
// inherit the value. The error wraps unix.EACCES or EPERM if the caller lacks the permission.
func Prioritize(pid int) error {
	if err := unix.Setpriority(unix.PRIO_PGRP, pid, PriorityNice); err != nil {
		return fmt.Errorf("raise priority of process %d: %w", pid, err)
	}
	return nil
}
