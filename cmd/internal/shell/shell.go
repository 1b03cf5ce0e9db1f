// Package shell runs the commands that a user gives for the faults of a load.
//
// A command may leave a process behind on purpose, such as a restarted broker. Such a process must survive dyno, so the
// commands run in their own sessions, and write to a relay that outlives dyno instead of to a pipe that would break.
package shell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// keptBytes is how much of the end of a command's output is kept.
	keptBytes = 2 << 10
	// outputMax stops a command that prints without end, because it would take CPU time from the load.
	outputMax = 16 << 20
	// stopGrace is the time between SIGTERM and SIGKILL.
	stopGrace = 2 * time.Second
	// outputGrace is how long the output may stay open after the command has ended.
	outputGrace = 500 * time.Millisecond
)

// A service manager may signal all processes of dyno at once, so the relay and a waiting trigger ignore signals.
const (
	// relay copies descriptor 3 to its output. Once nobody reads that output, it discards the rest.
	relay = `trap "" TERM INT HUP; { cat; exec cat >/dev/null; } <&3 &`
	// trigger runs its argument after a line of input. If dyno is killed, the input ends, which has the same effect.
	trigger = `trap "" TERM INT HUP; read -r _; trap - TERM INT HUP; exec sh -c "$1" </dev/null`
	// tether runs its argument at once. If its input ends without a line, dyno was killed, and so is the command.
	tether = `exec 3<&0; (read -r _ <&3 || kill -KILL 0 &) >/dev/null 2>&1; exec sh -c "$1" </dev/null 3<&-`
)

var errEndless = fmt.Errorf("it printed more than %d MiB, and was stopped", outputMax>>20)

// Check returns an error if this machine has no shell, or if the command is not valid shell syntax.
func Check(ctx context.Context, command string) error {
	out, err := exec.CommandContext(ctx, "sh", "-n", "-c", command).CombinedOutput()
	if err != nil && len(out) > 0 {
		return errors.New(strings.TrimSpace(string(out)))
	}
	return err
}

// Armed is a command that runs exactly once: when Run is called, or else when this process ends, even by SIGKILL.
type Armed struct {
	cmd      *exec.Cmd
	input    io.WriteCloser
	tethered bool
	output   *os.File
	timeout  time.Duration

	once sync.Once
	last string
	err  error
}

// Arm prepares a command that may run for the given time.
func Arm(command string, timeout time.Duration) (*Armed, error) {
	return start(trigger, command, timeout)
}

func start(script, command string, timeout time.Duration, variables ...string) (*Armed, error) {
	output, input, err := startRelay()
	if err != nil {
		return nil, fmt.Errorf("failed to start a shell: %w", err)
	}
	defer input.Close()
	a := &Armed{cmd: detached(script, "sh", command), output: output, tethered: script == tether, timeout: timeout}
	a.cmd.Stdout, a.cmd.Stderr = input, input
	a.cmd.Env = append(os.Environ(), variables...)
	from, to, err := os.Pipe()
	if err == nil {
		defer from.Close()
		a.cmd.Stdin, a.input = from, to
		if err = a.cmd.Start(); err != nil {
			_ = to.Close() // nothing was written
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("failed to start a shell: %w", err), output.Close())
	}
	return a, nil
}

// Run runs a command at once; see Armed.Run. The command is stopped if this process is killed meanwhile. The
// variables, each of the form NAME=VALUE, are added to its environment.
func Run(ctx context.Context, command string, timeout time.Duration, variables ...string) (output string, _ error) {
	a, err := start(tether, command, timeout, variables...)
	if err != nil {
		return "", err
	}
	return a.Run(ctx)
}

func detached(script string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(context.Background(), "sh", append([]string{"-c", script}, args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C must reach only dyno
	return cmd
}

// startRelay returns both ends of a new relay, which ends with its last writer.
func startRelay() (output, input *os.File, err error) {
	from, input, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	defer from.Close()
	output, to, err := os.Pipe()
	if err != nil {
		return nil, nil, errors.Join(err, input.Close())
	}
	defer to.Close()
	cmd := detached(relay)
	cmd.Stdout, cmd.ExtraFiles = to, []*os.File{from}
	if err := cmd.Run(); err != nil {
		return nil, nil, errors.Join(err, input.Close(), output.Close())
	}
	return output, input, nil
}

// Run runs the command, and returns the end of its output. If ctx ends or the timeout passes, it stops the command with
// all its processes. Further calls return the same result.
func (a *Armed) Run(ctx context.Context) (output string, _ error) {
	a.once.Do(func() { a.last, a.err = a.run(ctx) })
	return a.last, a.err
}

func (a *Armed) run(ctx context.Context) (output string, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, a.timeout,
		fmt.Errorf("it ran for longer than %v (--at-timeout), and was stopped", a.timeout))
	defer cancel()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var wg sync.WaitGroup
	wg.Go(func() { output = readEnd(a.output, func() { stop(errEndless) }) })
	var exit error
	exited := make(chan struct{})
	release := func() { // Errors only mean that the shell has ended.
		_, _ = io.WriteString(a.input, "\n")
		_ = a.input.Close()
	}
	if a.tethered {
		defer release()
	} else {
		release()
	}
	wg.Go(func() { exit = a.cmd.Wait(); close(exited) })
	select {
	case <-exited:
		err = exit
	case <-ctx.Done():
		err = context.Cause(ctx)
		_ = syscall.Kill(-a.cmd.Process.Pid, syscall.SIGTERM) // the processes may have ended
		select {
		case <-exited:
		case <-time.After(stopGrace):
		}
		_ = syscall.Kill(-a.cmd.Process.Pid, syscall.SIGKILL)
	}
	_ = a.output.SetReadDeadline(time.Now().Add(outputGrace)) // a pipe supports deadlines
	wg.Wait()
	return output, errors.Join(err, a.output.Close())
}

// readEnd reads until an error, and returns the last bytes. It calls the callback instead of reading past outputMax.
func readEnd(r io.Reader, tooMuch func()) string {
	var last []byte
	buffer := make([]byte, 64<<10)
	for total := 0; ; {
		n, err := r.Read(buffer)
		last = append(last, buffer[max(0, n-keptBytes):n]...)
		last = last[max(0, len(last)-keptBytes):]
		total += n
		if total > outputMax {
			tooMuch()
		} else if err == nil {
			continue
		}
		return strings.ToValidUTF8(strings.TrimSpace(string(last)), "")
	}
}
