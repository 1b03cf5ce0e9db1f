package benchmark

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
	"dyno/bench/record"
)

// The last phase of a run measures the throughput after the WAL has exceeded its disk budget. The phase starts fresh
// brokers with a small budget, because filling the default budget would take minutes. Unlike in the other phases, the
// clusters of base and head do not take turns. If they did, the idle cluster would reclaim its WAL on the same disk
// while the other cluster was being measured.
const (
	pastBudgetWAL    = 64 << 20
	pastBudgetWarmup = time.Second
	pastBudgetWindow = 3 * time.Second

	// PastBudgetBlock is roughly how much longer a block of four runs takes if the runs also exceed the WAL budget.
	PastBudgetBlock = 35 * time.Second
)

// exitUnavailable is the exit code of a dyno process that lacks a resource, such as a free port. This code does not
// mean that dyno rejected the settings.
const exitUnavailable = 69

// ErrNoPastBudget means that a commit lacks the settings or metrics for measuring throughput after the WAL has reached
// its size budget.
var ErrNoPastBudget = errors.New("cannot be measured past its WAL budget")

func pastBudgetStorage() lab.Storage {
	return lab.NewStorage(pastBudgetWAL, process.DefaultNodes, process.DefaultPartitions, process.DefaultNodes)
}

// pastBudgetTrial returns a saturating load that exceeds the WAL budget. The brokers use a new directory below dir.
func (m *Macro) pastBudgetTrial(p *Program, dir, name string, spec lab.LoadSpec) (*lab.Trial, error) {
	return m.storageTrial(pastBudgetStorage(), p, dir, name, spec)
}

// storageTrial is like pastBudgetTrial, with the given sizes.
func (m *Macro) storageTrial(storage lab.Storage, p *Program, dir, name string, spec lab.LoadSpec) (*lab.Trial, error) {
	small := *m
	small.settings = "" // PastBudget adds the settings.
	dir = filepath.Join(dir, "past-budget")
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	// Do not check whether the load generator is the bottleneck. That check would invalidate the faster commit's runs.
	t, err := small.Trial(p, dir, name+", past the WAL budget", lab.LoadSpec{Warmup: pastBudgetWarmup,
		Window: pastBudgetWindow, Seed: spec.Seed, Probe: -1})
	if err != nil {
		return nil, err
	}
	t.SkipDiskRate = true
	return t, t.PastBudget(storage, m.settings)
}

// CheckPastBudget starts a program's brokers with a small WAL size budget. It checks that the brokers export the
// metrics for WAL reclaim and retention. Error: ErrNoPastBudget.
func (m *Macro) CheckPastBudget(ctx context.Context, p *Program, dir string) error {
	t, err := m.pastBudgetTrial(p, dir, "check", lab.LoadSpec{})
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

// runPastBudget measures throughput after the WAL has exceeded its size budget, and adds the values to the outcome. The
// caller must have checked that the run's other phases are valid.
func (m *Macro) runPastBudget(ctx context.Context, r Run, programOf func(int) (string, error),
	out *paired.Outcome) error {
	r.pastBudget = true
	start := time.Now()
	phase, err := m.withCluster(ctx, r, programOf, func(ctx context.Context, u *underTest) error {
		if err := m.produce(ctx, u); err != nil || u.rep.Status != record.OK {
			return err
		}
		values := u.rep.Values
		if why := conclusion.NotSteadyState(values); why != "" {
			u.rep.Status, u.rep.Problem = record.Invalid, why
		}
		if unchecked := values[conclusion.ValueUnchecked]; unchecked > 0 {
			m.lab.CautionOnce("past the WAL budget, retention deleted some records before they were verified")
		}
		u.rep.Values = map[string]float64{ValueSustained: values["throughput"]}
		if traffic, ok := values[conclusion.ValueDiskTraffic]; ok {
			u.rep.Values[conclusion.ValueDiskTraffic] = traffic
		}
		return nil
	})
	if err != nil {
		return err
	}
	out.Seconds += time.Since(start).Seconds()
	if phase.Program != out.Program {
		out.Program = "several"
	}
	if phase.Status != paired.OK {
		out.Status, out.Problem = phase.Status, "past the WAL budget: "+phase.Problem
		return nil
	}
	maps.Copy(out.Values, phase.Values)
	return nil
}
