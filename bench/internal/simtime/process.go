package simtime

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"dyno/bench/internal/simtime/probe/wire"
)

// Probe runs a job on one commit. A fault of the commit is no error, but a wire.Outcome with a failure.
type Probe func(context.Context, wire.Job) (wire.Outcome, error)

// Neither limit counts the time that a probe waits for a core, so a busy machine does not cause a failure.
const (
	cpuMax    = time.Minute      // the largest workload needs about ten seconds
	idleMax   = 20 * time.Second // only the workloads of wire.RealTime wait, for a few seconds
	pollEvery = 100 * time.Millisecond
)

// These texts begin two kinds of failures.
const crashes, spins = "it crashes", "it spins"

// coverWarning is what Go prints at the start of a program with coverage counters.
const coverWarning = "warning: GOCOVERDIR not set, no coverage data emitted\n"

// program is a built probe.
type program struct {
	argv            []string
	cpuMax, idleMax time.Duration
	env             []string
}

// probeSettings returns the probe's value of GODEBUG. Without AVX-512, checksums run the same statements on all
// processors.
func probeSettings() string {
	const profile = "memprofilerate=1,profstackdepth=12"
	if runtime.GOARCH == "amd64" {
		return profile + ",cpu.avx512f=off"
	}
	return profile
}

func (p *program) run(ctx context.Context, job wire.Job) (o wire.Outcome, err error) {
	encoded, _ := json.Marshal(job) // cannot fail
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, p.argv[0], p.argv[1:]...)
	// A garbage collection would be scheduled by real time, so it runs only if a commit allocates without end.
	cmd.Env = append([]string{"GOMAXPROCS=1", "GOGC=off", "GOMEMLIMIT=3GiB", "TZ=UTC",
		"GODEBUG=" + probeSettings(), wire.JobVariable + "=" + string(encoded)}, p.env...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return o, fmt.Errorf("start the probe: %w", err)
	}
	stopped, err := p.supervise(cmd)
	switch first, _, _ := strings.Cut(strings.TrimPrefix(stderr.String(), coverWarning), "\n"); {
	case ctx.Err() != nil:
		return o, ctx.Err()
	case stopped != "":
		o.Failure = stopped + culprit(stderr.String())
	case err != nil && !cmd.ProcessState.Exited():
		return o, fmt.Errorf("the probe was killed, probably for lack of memory: %w", err)
	case err != nil:
		o.Failure = fmt.Sprintf("%s with %.200q%s", crashes, first, culprit(stderr.String()))
	default: // the commit may have printed lines of its own
		out := bytes.TrimSpace(stdout.Bytes())
		if err := json.Unmarshal(out[bytes.LastIndexByte(out, '\n')+1:], &o); err != nil {
			o.Failure = "it exits without a result"
		}
	}
	return o, nil
}

// supervise waits for a probe. If the probe exceeds a limit, supervise makes it exit with its stacks, and says why.
func (p *program) supervise(cmd *exec.Cmd) (stopped string, err error) {
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	var idle time.Duration
	for stopped == "" {
		select {
		case err := <-exited:
			return "", err
		case <-tick.C:
		}
		cpu, asleep := usage(cmd.Process.Pid)
		if asleep {
			idle += pollEvery
		}
		if cpu > p.cpuMax {
			stopped = fmt.Sprintf("%s for over %v of CPU time", spins, p.cpuMax)
		} else if idle > p.idleMax {
			stopped = "it blocks outside of simulated time"
		}
	}
	_ = cmd.Process.Signal(syscall.SIGQUIT) // fails only if the probe has exited
	defer time.AfterFunc(5*time.Second, func() { _ = cmd.Process.Kill() }).Stop()
	return stopped, <-exited
}

// usage returns the CPU time of a process, and whether all its threads are asleep.
func usage(pid int) (cpu time.Duration, asleep bool) {
	threads, err := procfs.AllThreads(pid)
	asleep = err == nil
	for _, t := range threads {
		stat, _ := t.Stat() // the thread may have exited
		cpu += time.Duration(stat.CPUTime() * float64(time.Second))
		asleep = asleep && stat.State == "S"
	}
	return cpu, asleep
}

var engineFrame = regexp.MustCompile(`(?m)^dyno/(?:\S*/)?(\S+)\(`)

// culprit finds a goroutine that keeps the simulated clock from advancing in a dump of stacks, and names its innermost
// function of the engine.
func culprit(dump string) string {
	for stack := range strings.SplitSeq(dump, "\n\n") {
		header, _, _ := strings.Cut(stack, "\n")
		if strings.Contains(header, "(durable)") || strings.Contains(header, "Mutex") {
			continue
		}
		if found := engineFrame.FindStringSubmatch(stack); found != nil {
			return " in " + found[1]
		}
	}
	return ""
}
