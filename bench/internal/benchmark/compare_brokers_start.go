package benchmark

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
)

// UpFlags are the flags of `dyno up` that process.StartCluster uses.
var UpFlags = []string{"--nodes", "--data", "--kafka-port", "--json"}

func (m *Macro) Check(ctx context.Context, p *Program, _ string) error {
	out, err := exec.CommandContext(ctx, p.Path, "up", "--help").CombinedOutput()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("%w: this commit does not support `dyno up` (%v): choose a later commit", process.ErrUsage,
			err)
	}
	need := UpFlags
	if m.Settings != "" {
		need = append(need[:len(need):len(need)], "--config")
	}
	for _, flag := range need {
		if !strings.Contains(string(out), flag) {
			return fmt.Errorf("%w: `dyno up` does not support %s, which the benchmark needs: choose a later commit",
				process.ErrUsage, flag)
		}
	}
	return nil
}

// plainTrial describes brokers that are started from the executable p. The directory dir must exist.
func (m *Macro) plainTrial(p *Program, dir, name string) *lab.Trial {
	return &lab.Trial{Lab: m.lab, Http: m.http, Dyno: []string{p.Path}, Name: name, Nodes: process.DefaultNodes,
		Dir: filepath.Join(dir, "cluster"), Spec: lab.LoadSpec{Partitions: process.DefaultPartitions,
			RF: process.DefaultNodes, Acks: "all", SizeBytes: macroRecordBytes}}
}

// trial adds the user's settings, which it writes to dir.
func (m *Macro) trial(p *Program, dir, name string) (t *lab.Trial, err error) {
	t = m.plainTrial(p, dir, name)
	if m.Settings != "" {
		t.Up, err = process.SettingsArgs(dir, m.Settings)
	}
	return t, err
}

// smallBudgetTrial is like trial, with a WAL budget that a few seconds of load exceed. It uses a directory below dir.
func (m *Macro) smallBudgetTrial(p *Program, dir, name string) (*lab.Trial, error) {
	dir = filepath.Join(dir, "past-budget")
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	t := m.plainTrial(p, dir, name+", past the WAL budget")
	return t, t.PastBudget(smallStorage(), m.Settings)
}

// CheckPastBudget starts a program's brokers with a small WAL size budget. It checks that the brokers export the
// metrics for WAL reclaim and retention. Error: ErrNoPastBudget.
func (m *Macro) CheckPastBudget(ctx context.Context, p *Program, dir string) error {
	t, err := m.smallBudgetTrial(p, dir, "check")
	if err != nil {
		return err
	}
	err = t.WithCluster(ctx, func(ctx context.Context, c *process.Cluster) error {
		total, err := c.Sample(ctx, m.http)
		if err != nil {
			return err
		}
		if err := total.Seen.Need(lab.MetricReclaimed, lab.MetricFreed); err != nil {
			return fmt.Errorf("%w: %w", ErrNoPastBudget, err)
		}
		return nil
	})
	var exit *exec.ExitError
	if errors.Is(err, process.ErrStart) && errors.As(err, &exit) && exit.ExitCode() != exitUnavailable {
		// The brokers' stderr may contain local paths, so it is printed but not stored in the result.
		fmt.Fprintln(m.lab.Opt.Err, "caution:", err)
		return fmt.Errorf("%w: the brokers fail to start with a small WAL budget and retention limit", ErrNoPastBudget)
	}
	return err
}

// exitUnavailable is the exit code of a dyno process that lacks a resource, such as a free port. This code does not
// mean that dyno rejected the settings.
const exitUnavailable = 69

// ErrNoPastBudget means that a commit lacks the settings or metrics for measuring throughput after the WAL has reached
// its size budget.
var ErrNoPastBudget = errors.New("cannot be measured past its WAL budget")

// BadHead is an error that is specific to the head commit: the commit does not build, does not support the benchmark,
// or has brokers that do not start.
type BadHead struct{ Err error }

func (e *BadHead) Error() string { return e.Err.Error() }
func (e *BadHead) Unwrap() error { return e.Err }

// oneProgram returns the hash of the executable that all brokers run, or "several" if they differ.
func oneProgram(c *process.Cluster, programOf func(int) (string, error)) (one string, err error) {
	for i, n := range c.Nodes {
		hash, err := programOf(n.PID)
		if err != nil {
			return "", err
		}
		if i > 0 && hash != one {
			return "several", nil
		}
		one = hash
	}
	return one, nil
}
