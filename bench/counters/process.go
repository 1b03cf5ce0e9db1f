package counters

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
)

// ErrReplay means that the child process that runs the replay workload failed.
var ErrReplay = errors.New("the replay failed")

// ErrWorkload means that the replay ran, but the broker crashed, hung or gave a wrong answer. It wraps ErrReplay.
var ErrWorkload = fmt.Errorf("%w: the broker did not complete the workload", ErrReplay)

// FailurePrefix starts the line of a replay's error output that gives the reason for ErrWorkload.
const FailurePrefix = "replay: "

// Run executes the given command and returns the counters that it prints. The command must call replay.Main. Run blocks
// for several seconds. Cancelling ctx kills the process. Errors: ErrReplay, ErrWorkload, ErrSet, ctx.Err().
func Run(ctx context.Context, command []string) (*Set, error) {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	// Override the runtime's debug settings, because tracing and checks change allocation and scheduling.
	cmd.Env = append(os.Environ(), "GODEBUG=", "GOGC=off", "GOMEMLIMIT=off", "GOTRACEBACK=single")
	err := cmd.Run()
	if ctx.Err() != nil {
		return nil, ctx.Err() // the cancellation killed the process
	}
	if err != nil {
		for line := range bytes.Lines(stderr.Bytes()) {
			if reason, ok := bytes.CutPrefix(line, []byte(FailurePrefix)); ok {
				return nil, fmt.Errorf("%w: %s", ErrWorkload, bytes.TrimSpace(reason))
			}
		}
		if reason := describeCrash(stderr.String()); reason != "" {
			return nil, fmt.Errorf("%w: %s", ErrWorkload, reason)
		}
		return nil, fmt.Errorf("%w: %w: %s", ErrReplay, err, bytes.TrimSpace(stderr.Next(stderrBytesMax)))
	}
	return Read(&out)
}

// describeCrash returns the first line of a panic or a fatal error, and the innermost function of dyno. It returns ""
// if the process did not crash, or if the machine ran out of memory or threads.
func describeCrash(stderr string) string {
	m := regexp.MustCompile(`(?m)^((?:panic|fatal error): .*)(?s:.*?^dyno/(\S+)\()?`).FindStringSubmatch(stderr)
	if m == nil || regexp.MustCompile(`^fatal error: .*(memory|newosproc)`).MatchString(m[1]) {
		return ""
	}
	return strings.TrimSuffix(fmt.Sprintf("it crashes with %.200q in %s", m[1], m[2]), " in ") +
		"; dyno replay prints the stack"
}

// Repeat runs the replay workload the given number of times and merges the counters; see Run and Merge.
func Repeat(ctx context.Context, command []string, times int) (*Set, []Unequal, error) {
	sets := make([]*Set, times)
	for i := range sets {
		var err error
		if sets[i], err = Run(ctx, command); err != nil {
			return nil, nil, err
		}
	}
	return Merge(sets)
}

// stderrBytesMax limits how much of the process's error output is kept. The rest is usually goroutine stacks.
const stderrBytesMax = 1000
