//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"

	"dyno/bench"
	"dyno/bench/bisect"
	"dyno/cmd/internal/exitcode"

	"github.com/spf13/cobra"
)

// Exit codes of `dyno bisect`. According to git-bisect(1), `git bisect run` treats 0 as good, 125 as skip, codes above
// 127 as abort, and all other codes as bad.
const (
	exitBad  = 1
	exitSkip = 125
)

const bisectLong = `Find the commit that caused a regression between --base, which is good, and --head, which is bad.

The search first looks for a counter that increased, which takes a build and a few seconds per commit. It then looks
for a latency that rose in simulated time, which takes about as long once the metric is known.
If neither rose, it runs dyno compare for each commit that it tests.
Each step halves the range, so 100 commits need about seven steps. The working tree is not modified. A commit
that does not build is skipped. An inconclusive comparison is repeated up to two times, each time with twice the runs.
In the repository of another broker or proxy, the search compares speed as dyno.yaml describes; see dyno init --help.

With --disk or --experiment, the search only runs dyno compare. With --experiment, one configuration of dyno experiment
is the load, and --metric names one of its figures. A step then takes 18 runs of that scenario, or 30 if the commit is
bad. The load and the disks come from the running dyno, so the commits may be older than the experiment. A commit whose
brokers cannot run the scenario is skipped.

The command prints each step, and finally the first bad commit.
Exit codes: 0 one commit was found, 125 several candidates remain or head is not measurably worse,
64 usage error or could not run.

With --step, the command tests only --head and exits with a code for git bisect run: 0 good, 1 bad, 125 skip this
commit, 128 could not run (aborts the bisection). Add --metric, so that every step judges the same metric.`

const bisectExamples = `  dyno bisect --base v1.2 --head main
  dyno bisect --base v1.2 --check counters --metric three/produce/fsyncs
  dyno bisect --base v1.2 --metric keyed.end-to-end.p99
  dyno bisect --base v1.2 --micro --metric produce_cpu
  dyno bisect --base v1.2 --experiment sustained --only low-rate --duration 30s --metric write_amplification
  sudo dyno bisect --base v1.2 --experiment disk --only ingest-1/dyno-75 --disk 20MB/s,queue --metric response_p99
  sudo dyno bisect --base v1.2 --disk 20MB/s --metric sustained_p99_ms
  git bisect start main v1.2 && git bisect run bin/dyno bisect --step --base v1.2 --metric records_per_s`

// newBisectCommand returns `dyno bisect`.
func newBisectCommand() *cobra.Command {
	var cfg bench.BisectConfig
	var opt bench.Options
	var step bool
	cmd := &cobra.Command{
		Use:     "bisect --base REV [--head REV]",
		Short:   "Find the commit that caused a regression",
		Long:    bisectLong,
		Example: bisectExamples,
		Args:    onlyFlags,
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := cmp.Or(noZeros(cmd, "blocks", "window"), checkLimits(cmd))
			if err == nil {
				err = labOptions(cmd, &opt)
			}
			if err == nil {
				err = cmp.Or(checkSettings(cfg.Config), findProject(cmd, &cfg.Project))
			}
			if step {
				return bisectStep(cmd, opt, cfg, err)
			}
			if err != nil {
				return exitcode.Wrap(exitcode.Usage, err)
			}
			return bisectError(bench.Bisect(cmd.Context(), opt, cfg))
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.StringVar(&cfg.Base, "base", "", "a good commit; required")
	f.StringVar(&cfg.Head, "head", "", "a later, bad commit (default HEAD)")
	addProjectFlag(cmd, &cfg.Project)
	addCheckFlag(cmd, &cfg.Lane, "check to run (default each in turn)", "counters", "latency", "time")
	f.StringVar(&cfg.Metric, "metric", "", "counter or metric to track (default the first that is worse in --head)")
	f.IntVar(&cfg.Blocks, "blocks", 0,
		"initial number of blocks of four long runs per commit (default short runs until it is clear, "+
			"12 with --micro, 9 with --experiment)")
	f.BoolVar(&cfg.Micro, "micro", false, "compare the CPU time of microbenchmarks, without brokers")
	addConfigFlag(cmd, &cfg.Config)
	addWindowFlag(cmd, &cfg.Window)
	addScenarioFlags(cmd, &cfg.Scenario.Experiment, &cfg.Scenario.Only)
	addDiskFlag(cmd, &opt)
	f.BoolVar(&step, "step", false, "test only --head, with the exit codes of git bisect run")
	addLimitFlags(cmd, &cfg.Limits)
	addLabFlags(cmd, &opt)
	return cmd
}

// bisectError converts the outcome of a bisection to an error with an exit code.
func bisectError(res *bench.BisectResult, err error) error {
	switch {
	case errors.Is(err, bench.ErrNotWorse):
		return exitcode.Wrap(exitSkip, err)
	case err != nil:
		return compareError(err)
	case len(res.Candidates) > 1:
		return exitcode.Errorf(exitSkip, "%d candidates for the first bad commit remain: some could not be tested",
			len(res.Candidates))
	}
	return nil
}

// bisectStep tests one commit for `git bisect run`. The argument err is the result of validating the flags. If err is
// not nil, bisectStep aborts the bisection without testing the commit.
func bisectStep(cmd *cobra.Command, opt bench.Options, cfg bench.BisectConfig, err error) error {
	var j bench.Judged
	if err == nil {
		j, err = bench.BisectStep(cmd.Context(), opt, cfg)
	}
	if err != nil {
		return exitcode.Wrap(exitAbort, err)
	}
	fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\n", j.Answer, j.Text)
	switch j.Answer {
	case bisect.Good:
		return nil
	case bisect.Bad:
		return exitcode.Wrap(exitBad, errors.New("bad: "+j.Text))
	}
	return exitcode.Errorf(exitSkip, "%s: %s", j.Answer, j.Text)
}
