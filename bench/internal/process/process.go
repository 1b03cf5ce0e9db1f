package process

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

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
	ErrStart = errors.New("could not start")
	// ErrViolation means that the system under test violated a guarantee: a record was lost, duplicated, reordered or
	// corrupted.
	ErrViolation = errors.New("a correctness guarantee was violated")
	// ErrInvalid means that the run finished but its measurements are unusable. Either the load generator or the
	// machine was the bottleneck, or the system stopped responding.
	ErrInvalid = errors.New("the run is not valid")
	// ErrUsage means that the request is invalid.
	ErrUsage = errors.New("usage")
)

// Process is a child process of the lab. Launch starts a goroutine that reaps the child, and Stop waits for that
// goroutine.
type Process struct {
	Name   string
	Cmd    *exec.Cmd
	stderr *tail
	Exited chan struct{} // closed once the child has been reaped and Err is set
	Err    error         // exit status; valid once Exited is closed
	Asked  bool          // whether End has signalled the child; only End's caller may access it
}

func (p *Process) Ended() bool {
	select {
	case <-p.Exited:
		return true
	default:
		return false
	}
}

// End sends sig to the child and waits for it to exit. It kills the child if the grace period expires. It returns the
// Monotonic time at which the signal was sent. Unless sig is SIGKILL, an unclean exit is an error.
func (p *Process) End(sig syscall.Signal, grace time.Duration) (at int64, err error) {
	if p.Ended() {
		return 0, fmt.Errorf("%s has already exited (%v); %s", p.Name, p.Err, p.LastWords())
	}
	p.Asked, at = true, Monotonic()
	if !p.signalAndWait(sig, grace) {
		return at, fmt.Errorf("%s did not exit within %v and was killed", p.Name, grace)
	}
	if p.Err != nil && sig != syscall.SIGKILL {
		return at, fmt.Errorf("%s exited with %w; %s", p.Name, p.Err, p.LastWords())
	}
	return at, nil
}

// signalAndWait sends sig and reports whether the child exits within the grace period. If the period expires, the child
// is killed. Signalling a child that has just exited is safe, because os.Process never signals a reused pid. In that
// case p.Err holds the exit status.
func (p *Process) signalAndWait(sig syscall.Signal, grace time.Duration) bool {
	_ = p.Cmd.Process.Signal(sig)
	select {
	case <-p.Exited:
		return true
	case <-time.After(grace):
	}
	_ = p.Cmd.Process.Kill()
	<-p.Exited
	return false
}

// stderrMax is the number of bytes that are kept from the end of a child's stderr, for error messages.
const stderrMax = 4 << 10

// Launch starts a child in its own process group, so that Ctrl-C on a terminal reaches only the lab, which then stops
// its children cleanly. The child receives SIGTERM if the lab is killed. Setting cmd.SysProcAttr overrides both
// behaviors. The child's stderr is captured, and is also copied to cmd.Stderr if that is set.
func Launch(name string, cmd *exec.Cmd) (*Process, error) {
	p := &Process{Name: name, Cmd: cmd, stderr: &tail{}, Exited: make(chan struct{})}
	cmd.Stderr = io.MultiWriter(p.stderr, cmp.Or(cmd.Stderr, io.Discard))
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM})
	cmd.WaitDelay = cmp.Or(cmd.WaitDelay, time.Second) // a grandchild may hold stderr open
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("%w %s: %w", ErrStart, name, err)
	}
	go p.reap()
	return p, nil
}

// reap waits for the child to exit and kills the rest of its process group. It signals the group before reaping the
// child, so that the pid cannot have been reused.
func (p *Process) reap() {
	defer close(p.Exited)
	pid := p.Cmd.Process.Pid
	awaitExit(pid)
	_ = syscall.Kill(-pid, syscall.SIGKILL) // usually fails because no process is left
	err := p.Cmd.Wait()
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil
	}
	p.Err = err
}

// awaitExit waits until a child has exited, without reaping it.
func awaitExit(pid int) {
	for {
		if err := unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil); !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// Stop sends SIGTERM to the child, and kills its process group if the grace period expires. It is idempotent. It
// returns the child's exit error, or nil if the SIGTERM terminated the child.
func (p *Process) Stop(grace time.Duration) error {
	if p.Ended() {
		return p.Err
	}
	if !p.signalAndWait(syscall.SIGTERM, grace) {
		return fmt.Errorf("%s did not stop within %v and was killed", p.Name, grace)
	}
	var exit *exec.ExitError
	if errors.As(p.Err, &exit) {
		if st, ok := exit.Sys().(syscall.WaitStatus); ok && st.Signaled() && st.Signal() == syscall.SIGTERM {
			return nil
		}
	}
	return p.Err
}

// LastWords formats the end of the child's stderr for an error message.
func (p *Process) LastWords() string {
	text := strings.TrimSpace(p.stderr.String())
	if text == "" {
		return "no output on stderr"
	}
	return "stderr: " + text
}

// tail is a writer that keeps the last stderrMax bytes. It is safe for concurrent use.
type tail struct {
	mu  sync.Mutex
	buf []byte // guarded by mu
}

var _ io.Writer = (*tail)(nil)

// Write appends to the buffer, keeping only the last stderrMax bytes. It never fails.
func (t *tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf = append(t.buf, b...)
	if extra := len(t.buf) - stderrMax; extra > 0 {
		t.buf = append(t.buf[:0], t.buf[extra:]...)
	}
	return len(b), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(bytes.ToValidUTF8(t.buf, []byte("?")))
}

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

// Monotonic returns the current CLOCK_MONOTONIC time in ns. All processes of the machine share this clock, and it
// cannot be set (clock_gettime(2)).
func Monotonic() int64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic("BUG: no monotonic clock: " + err.Error()) // every Linux that Go supports has this clock
	}
	return ts.Nano()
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
