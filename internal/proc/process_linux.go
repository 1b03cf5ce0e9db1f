package proc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Process is a child process. Launch starts a goroutine that reaps the child, and Stop waits for that goroutine.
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

// signalledExit plus the number of a signal is the exit code of a JVM that has shut down cleanly after that signal.
const signalledExit = 128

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
	if p.Err != nil && sig != syscall.SIGKILL && p.Cmd.ProcessState.ExitCode() != signalledExit+int(sig) {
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

// Launch starts a child in its own process group, so that Ctrl-C on a terminal reaches only the parent, which then
// stops its children cleanly. The child receives SIGTERM if the parent is killed. Setting cmd.SysProcAttr overrides
// both behaviors. The child's stderr is captured, and is also copied to cmd.Stderr if that is set.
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
	AwaitExit(pid)
	_ = syscall.Kill(-pid, syscall.SIGKILL) // usually fails because no process is left
	err := p.Cmd.Wait()
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil
	}
	p.Err = err
}

// AwaitExit waits until a child has exited, without reaping it.
func AwaitExit(pid int) {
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
	if exit, ok := errors.AsType[*exec.ExitError](p.Err); ok {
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

// Monotonic returns the current CLOCK_MONOTONIC time in ns. All processes of the machine share this clock, and it
// cannot be set (clock_gettime(2)).
func Monotonic() int64 {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic("BUG: no monotonic clock: " + err.Error()) // every Linux that Go supports has this clock
	}
	return ts.Nano()
}

// Lines is a writer that calls OnLine for each line that ends in a newline, without that newline.
type Lines struct {
	OnLine func(line string)
	rest   string
}

func (l *Lines) Write(b []byte) (int, error) {
	lines := strings.Split(l.rest+string(b), "\n")
	l.rest = lines[len(lines)-1]
	for _, line := range lines[:len(lines)-1] {
		l.OnLine(line)
	}
	return len(b), nil
}

// StartTimeout is the time that the nodes of a cluster have to become ready.
const StartTimeout = 60 * time.Second

// Up launches a command such as `dyno up --json`, which prints the addresses of its nodes once all are ready. Up
// decodes that line into addresses. After an error, the command is no longer running.
func Up(ctx context.Context, cmd *exec.Cmd, addresses any) (*Process, error) {
	ready, first := make(chan string, 1), sync.Once{}
	cmd.Stdout = &Lines{OnLine: func(line string) { first.Do(func() { ready <- line }) }}
	p, err := Launch("the broker", cmd)
	if err != nil {
		return nil, err
	}
	select {
	case line := <-ready:
		var head struct {
			Bootstrap string
			Nodes     []any
		}
		listsNodes := json.Unmarshal([]byte(line), &head) == nil && head.Bootstrap != "" && len(head.Nodes) > 0
		if listsNodes && json.Unmarshal([]byte(line), addresses) == nil {
			return p, nil
		}
		err = fmt.Errorf("%w the broker: expected the listen addresses on stdout, got %.80q", ErrStart, line)
	case <-p.Exited:
		exit := cmp.Or(p.Err, errors.New("exit status 0"))
		return nil, fmt.Errorf("%w the broker (%w); %s", ErrStart, exit, p.LastWords())
	case <-time.After(StartTimeout):
		err = fmt.Errorf("%w the broker: not ready after %v; %s", ErrStart, StartTimeout, p.LastWords())
	case <-ctx.Done():
		err = ctx.Err()
	}
	return nil, errors.Join(err, p.Stop(StartTimeout/2))
}
