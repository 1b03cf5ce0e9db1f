package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"dyno/internal/proc"
	"dyno/internal/textfile"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// Shell is a user's shell command. Values reach the command only as environment variables and arguments, so they are
// never parsed as shell code.
type Shell struct {
	Script string   // run by sh -e
	Args   []string // the script's positional parameters
	Dir    string   // working directory; default is that of this process
	Env    []string // the complete environment
	Log    string   // absolute path of the file that receives the output
	// Detach lets the processes that the script leaves in the background outlive a call of Run, unless Run is
	// cancelled.
	Detach bool
}

// launcher redirects the output, starts a watchdog, and then becomes the user's script. The watchdog reads from a pipe.
// If this process is killed, the kernel closes the pipe, and the watchdog kills the script's process group.
const launcher = `exec 3<&0 </dev/null >"$0" 2>&1
{ read -r _ <&3 || kill -KILL 0; } &
exec sh -e -c "$@" 3<&-`

const (
	// familyGrace is how long the processes of a Family may take to exit after SIGTERM. It is short, because their data
	// is not needed any more.
	familyGrace = 3 * time.Second
	// outputBytesMax is the number of bytes from the end of a command's output that an error message includes.
	outputBytesMax = 2 << 10
)

// Family is a running Shell together with the processes that it started: all members of its session, and their
// descendants. Start starts a goroutine that waits for the shell, and Stop waits for that goroutine. The methods must
// not be called concurrently.
type Family struct {
	exited   chan struct{} // closed once the shell itself has exited
	cmd      *exec.Cmd
	log      string
	watchdog io.Writer
	seen     map[int]uint64 // the start time of each member so far, by pid; a member remains one if its parent exits
}

// Start starts the command in a new session, so that Ctrl-C on a terminal does not reach it. The callback is called
// once the shell has exited. The caller must call Stop. Error: ErrStart.
func (s Shell) Start(onExit func()) (*Family, error) {
	cmd := exec.Command("sh", append([]string{"-c", launcher, s.Log, s.Script, "sh"}, s.Args...)...)
	cmd.Dir = s.Dir
	cmd.Env = s.Env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	watchdog, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("%w a shell: %w", ErrStart, err)
	}
	f := &Family{exited: make(chan struct{}), cmd: cmd, log: s.Log, watchdog: watchdog, seen: map[int]uint64{}}
	go func() {
		defer close(f.exited)
		proc.AwaitExit(cmd.Process.Pid) // the shell is reaped last, so its pid identifies the session until then
		onExit()
	}()
	return f, nil
}

// Run runs the command until it exits or ctx ends. If the command fails, the error includes the end of its output.
func (s Shell) Run(ctx context.Context) error {
	f, err := s.Start(func() {})
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return errors.Join(context.Cause(ctx), f.Stop())
	case <-f.exited:
	}
	if s.Detach {
		_, _ = io.WriteString(f.watchdog, "\n") // fails only if the watchdog is already gone
		_ = f.cmd.Wait()                        // the exit status is in ProcessState
	} else if err := f.Stop(); err != nil {
		return err
	}
	if !f.cmd.ProcessState.Success() {
		return errors.New(f.Failure())
	}
	return nil
}

// members returns the processes of the family, including those that have exited but have not been reaped.
func (f *Family) members() (found []procfs.ProcStat) {
	all, _ := procfs.AllProcs() // the lab cannot be opened without /proc
	children, member := map[int][]procfs.ProcStat{}, map[int]bool{}
	var add func(procfs.ProcStat)
	add = func(s procfs.ProcStat) {
		if !member[s.PID] {
			member[s.PID] = true
			f.seen[s.PID] = s.Starttime
			found = append(found, s)
			for _, child := range children[s.PID] {
				add(child)
			}
		}
	}
	var roots []procfs.ProcStat
	for _, p := range all {
		s, err := p.Stat()
		if err != nil {
			continue // the process has just exited
		}
		children[s.PPID] = append(children[s.PPID], s)
		if started, ok := f.seen[s.PID]; s.Session == f.cmd.Process.Pid || ok && started == s.Starttime {
			roots = append(roots, s)
		}
	}
	for _, s := range roots {
		add(s)
	}
	return found
}

// CPU returns the CPU seconds that the family has used, including those of the children that a member has reaped.
func (f *Family) CPU() float64 { return CPUWithChildren(f.members()) }

// CPUWithChildren returns the CPU seconds of the processes, and of the children that they have reaped.
func CPUWithChildren(processes []procfs.ProcStat) (seconds float64) {
	const ticksPerSecond = 100 // USER_HZ; see proc_pid_stat(5)
	for _, s := range processes {
		own, _ := cpuClock(s.PID)
		seconds += cmp.Or(own, s.CPUTime()) + float64(s.CSTime+s.CUTime)/ticksPerSecond
	}
	return seconds
}

// Stop sends SIGTERM to the family, kills the processes that remain after familyGrace, and waits until all are gone. It
// is idempotent. It returns an error only if a process could not be killed.
func (f *Family) Stop() error {
	if f.cmd.ProcessState != nil {
		return nil
	}
	tick, begun := time.NewTicker(pollInterval), time.Now()
	defer tick.Stop()
	for asked := map[int]bool{}; ; <-tick.C {
		alive := 0
		for _, s := range f.members() {
			if s.State == "Z" && s.NumThreads <= 1 {
				continue
			}
			// A signal fails if the process has just exited, or if it belongs to another user.
			if time.Since(begun) > familyGrace {
				_ = unix.Kill(s.PID, unix.SIGKILL)
			} else if !asked[s.PID] {
				_ = unix.Kill(s.PID, unix.SIGTERM)
			}
			asked[s.PID], alive = true, s.PID
		}
		if alive == 0 {
			break
		}
		if time.Since(begun) > stopTimeout {
			return fmt.Errorf("stop process %d: it is still running after %v", alive, stopTimeout)
		}
	}
	<-f.exited
	_ = f.cmd.Wait() // the exit status is in ProcessState
	return nil
}

// Failure describes the shell's exit status and the end of the output. It must be called after Stop.
func (f *Family) Failure() string { return f.cmd.ProcessState.String() + "; " + f.LastWords() }

// LastWords formats the end of the family's output for an error message.
func (f *Family) LastWords() string {
	file, err := os.Open(f.log)
	if err != nil {
		return "no output"
	}
	defer file.Close()
	_, _ = file.Seek(-outputBytesMax, io.SeekEnd) // fails if the file is shorter
	end, _ := io.ReadAll(io.LimitReader(file, outputBytesMax))
	if text := strings.TrimSpace(textfile.Printable(string(end))); text != "" {
		return "its output ends with: " + text
	}
	return "no output"
}
