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
	// ErrBusy means another lab runs on this machine, or the machine is too
	// busy for a run that is meant to be recorded.
	ErrBusy = errors.New("the machine is busy")
	// ErrNoSpace means the disk cannot hold the run, before or during it.
	ErrNoSpace = errors.New("not enough disk space")
	// ErrStart means a process of the run could not be started or did not
	// become ready.
	ErrStart = errors.New("could not start")
	// ErrViolation means the system under test broke a promise: a record was
	// lost, duplicated, reordered or corrupted.
	ErrViolation = errors.New("a promise was broken")
	// ErrInvalid means the run ended but says nothing about the system: the
	// generator or the machine was the bottleneck, or the system fell silent.
	ErrInvalid = errors.New("the run is not valid")
	// ErrUsage means the request itself is wrong.
	ErrUsage = errors.New("usage")
)

// Process is a child that the lab owns. Its reaper goroutine is started by
// launch and ends when the child has been reaped; stop waits for that.
type Process struct {
	Name   string
	Cmd    *exec.Cmd
	stderr *tail
	Exited chan struct{} // capacity 0; closed by the reaper once err is set
	Err    error         // how the child ended; read after exited is closed
	Asked  bool          // the lab has had it end; owner: who calls end
}

func (p *Process) Ended() bool {
	select {
	case <-p.Exited:
		return true
	default:
		return false
	}
}

// End sends the child a signal that ends it, at the moment returned, and waits
// until it has. An end by SIGKILL is none of an error, any other must be in order.
// What does not end within grace is killed.
func (p *Process) End(sig syscall.Signal, grace time.Duration) (at int64, err error) {
	if p.Ended() {
		return 0, fmt.Errorf("%s has ended by itself (%v); %s", p.Name, p.Err, p.LastWords())
	}
	p.Asked, at = true, Monotonic()
	if !p.endsBy(sig, grace) {
		return at, fmt.Errorf("%s did not end within %v and was killed", p.Name, grace)
	}
	if p.Err != nil && sig != syscall.SIGKILL {
		return at, fmt.Errorf("%s ended with %w; %s", p.Name, p.Err, p.LastWords())
	}
	return at, nil
}

// endsBy sends a signal and waits for the end; what does not end within grace is killed. One
// that has just ended by itself shows in Err: os.Process never signals a stranger.
func (p *Process) endsBy(sig syscall.Signal, grace time.Duration) bool {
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

// stderrMax is how much of a child's last words is kept for an error message.
const stderrMax = 4 << 10

// Launch starts a child in a process group of its own, so that Ctrl-C on a
// terminal reaches the lab alone and the lab ends its children in order. The
// child gets SIGTERM should the lab itself be killed, unless cmd has other attributes.
// What it says on stderr also goes where cmd has it go.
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

// reap waits for the child and ends what is left of its group. The group is
// signalled while the dead child still holds its number, so that the number
// cannot belong to anybody else.
func (p *Process) reap() {
	defer close(p.Exited)
	pid := p.Cmd.Process.Pid
	for {
		err := unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			break
		}
	}
	_ = syscall.Kill(-pid, syscall.SIGKILL) // nobody left is the usual case
	err := p.Cmd.Wait()
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil
	}
	p.Err = err
}

// Stop asks the child to end, waits up to grace, then kills its group. It is
// idempotent and returns how the child ended; an end by our own signal is none.
func (p *Process) Stop(grace time.Duration) error {
	if p.Ended() {
		return p.Err
	}
	if !p.endsBy(syscall.SIGTERM, grace) {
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

// LastWords is what the child said on stderr, as one indented block.
func (p *Process) LastWords() string {
	text := strings.TrimSpace(p.stderr.String())
	if text == "" {
		return "it said nothing on stderr"
	}
	return "its last words: " + text
}

// tail keeps the end of what is written to it. Safe for concurrent use.
type tail struct {
	mu  sync.Mutex
	buf []byte // guarded by mu
}

var _ io.Writer = (*tail)(nil)

// Write never fails.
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

// Usage is what a process has consumed since it started.
type Usage struct {
	Cpu        float64 // seconds, user and system
	RssBytes   int64
	StartTicks uint64 // names the process together with its pid
	Ended      bool   // and nobody has waited for it yet
}

// ReadUsage reads /proc/pid; fs.ErrNotExist or ESRCH once the process is gone.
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

// cpuClock reads the CPU-time clock of a process, of all its threads, those that
// have ended among them: the same as in its stat file, but in ns instead of ticks
// of 10 ms. Source: clock_getcpuclockid(3), whose C library makes the number so.
func cpuClock(pid int) (seconds float64, ok bool) {
	const wholeProcess = 2 // CPUCLOCK_SCHED, of a process
	var ts unix.Timespec
	if unix.ClockGettime(int32(^pid)<<3|wholeProcess, &ts) != nil {
		return 0, false
	}
	return time.Duration(ts.Nano()).Seconds(), true
}

// Monotonic is now in ns on the clock that all processes of this machine share
// and nobody sets (clock_gettime(2), CLOCK_MONOTONIC).
func Monotonic() int64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic("BUG: no monotonic clock: " + err.Error()) // on any Linux Go runs on
	}
	return ts.Nano()
}

// PriorityNice is the priority of a generator that keeps a schedule (nice values, lower is
// sooner). It shares the processors with what it loads; on a machine of its own nobody
// would keep it waiting.
const PriorityNice = -10

// Prioritize gives PriorityNice to a process that Launch has started: to all of its group, and
// so to all threads, of which PRIO_PROCESS would take one; those that they start have it too.
// Error: unix.EACCES or EPERM where that is not allowed.
func Prioritize(pid int) error {
	if err := unix.Setpriority(unix.PRIO_PGRP, pid, PriorityNice); err != nil {
		return fmt.Errorf("urge: %w", err)
	}
	return nil
}
