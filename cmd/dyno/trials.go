//go:build linux

package main

import (
	"cmp"
	"fmt"

	"dyno/bench"
	"dyno/cmd/internal/exitcode"

	"github.com/spf13/cobra"
)

const trialsLong = `Show the error rates of dyno compare and dyno gate. A trial is a full comparison with a known
answer. If a trial compares a commit with itself, a FAIL is a false alarm. If it compares the commit with a build that
has an injected fault, a PASS is a miss.

Without flags, the command prints the outcomes of all recorded trials. With --count, it first runs more trials
and appends a line for each to trials.jsonl. A trial takes as long as dyno compare. After
Ctrl-C, the same command resumes and loses at most a few minutes.

With --resample, nothing is measured. The command assembles about 20 simulated comparisons per second from the recorded
runs of earlier trials. To count misses, it makes each metric in turn worse by the fraction --worse. With
--from, the runs come from one recorded comparison of a cluster with itself (dyno compare --a X --b X).`

const trialsExamples = `  dyno trials
  dyno trials --count 20 --micro                               # look for false alarms
  dyno trials --count 20 --micro --mutant spin-record:300      # look for misses
  dyno trials --resample 1000 --micro --taken 0.3              # as on a busy machine
  dyno trials --resample 1000 --worse 0.1 --from results/local/ID`

// newTrialsCommand returns `dyno trials`.
func newTrialsCommand() *cobra.Command {
	var fl compareFlags
	var root, from string
	var count, resample int
	var taken, worse float64
	cmd := &cobra.Command{
		Use:     "trials [--count N]",
		Short:   "Show the error rates of comparisons: false alarms and misses",
		Long:    trialsLong,
		Example: trialsExamples,
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cmp.Or(noZeros(cmd, "count", "resample"), checkLimits(cmd)); err != nil {
				return err
			}
			if count < 0 {
				return usageError("--count %d: want 1 or more", count)
			}
			if fl.cfg.Config != "" && count == 0 {
				return usageError("--config applies only when running trials: add --count")
			}
			if err := checkSettings(fl.cfg.Config); err != nil {
				return err
			}
			if err := checkResampling(cmd, resample); err != nil {
				return err
			}
			if resample != 0 {
				takenInRange := taken >= 0 && taken < 1
				worseInRange := worse > 0 && worse < 1
				sharesInRange := takenInRange && worseInRange
				if resample < 0 || count > 0 || !sharesInRange {
					return usageError(
						"--resample N needs N above 0, no --count, and --taken and --worse between 0 and 1")
				}
				if from != "" {
					return labError(bench.ResampleResult(cmd.Context(), cmd.OutOrStdout(), from, fl.blocks, worse,
						resample))
				}
				return labError(bench.ResampleTrials(cmd.Context(), cmd.OutOrStdout(), root, fl.cfg.Micro, taken, worse,
					resample))
			}
			return runTrials(cmd, &fl, root, count)
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.IntVar(&count, "count", 0, "number of trials to run")
	f.IntVar(&resample, "resample", 0,
		"number of comparisons to sample from recorded blocks of runs; nothing is measured")
	f.Float64Var(&taken, "taken", 0,
		"with --resample: use only blocks of runs in which other processes took at least this share of the CPU")
	f.Float64Var(&worse, "worse", 0.05, "with --resample: fraction by which a metric is degraded")
	f.StringVar(&from, "from", "",
		"with --resample: result directory of a comparison of clusters to draw the runs from")
	f.IntVar(&fl.blocks, "blocks", 0, "with --from: number of blocks per comparison (default depends on the noise)")
	f.StringVar(&fl.cfg.Head, "head", "", "commit to test (default HEAD, which needs a clean working tree)")
	f.BoolVar(&fl.cfg.Micro, "micro", false, "measure the CPU time of microbenchmarks, without brokers")
	f.StringVar(&fl.cfg.Mutant, "mutant", "", "fault to inject, NAME or NAME:SIZE (see docs/gate.md)")
	f.StringVar(&fl.cfg.Metric, "metric", "", "base the verdict only on this metric, such as produce_cpu (default all)")
	f.StringVar(&root, "root", "results", "directory of trials.jsonl")
	addLongFlag(cmd, &fl.cfg.Long)
	addConfigFlag(cmd, &fl.cfg.Config)
	addLimitFlags(cmd, &fl.cfg.Limits)
	addLabFlags(cmd, &fl.opt)
	removeStaleOutputFirst(cmd, func() error { return fl.removeVerdictIf(count > 0) })
	return cmd
}

// checkResampling rejects the flags that would have no effect with or without --resample and --from.
func checkResampling(cmd *cobra.Command, resample int) error {
	given := cmd.Flags().Changed
	conflictsWithFrom := given("taken") || given("micro") || given("metric")
	switch {
	case resample == 0 && (given("taken") || given("worse")):
		return usageError("--taken and --worse apply only to resampling: add --resample")
	case given("from") && (resample == 0 || conflictsWithFrom):
		return usageError("--from needs --resample, and cannot be combined with --taken, --micro or --metric")
	case resample != 0 && given("long"):
		return usageError("--long applies only when running trials: resampling uses the form of the latest trial")
	case given("blocks") && !given("from"):
		return usageError("--blocks applies only to the trials of a recorded comparison: add --from")
	}
	return nil
}

// runTrials runs the given number of trials, and then prints the outcomes of all recorded trials.
func runTrials(cmd *cobra.Command, fl *compareFlags, root string, count int) error {
	if count > 0 {
		if err := labOptions(cmd, &fl.opt); err != nil {
			return exitcode.Wrap(exitcode.Usage, err)
		}
		if err := bench.RunTrials(cmd.Context(), fl.opt, fl.cfg, root, count); err != nil {
			return compareError(err)
		}
	}
	return labError(showTrials(cmd, root))
}

// showTrials prints the outcomes of the trials that are stored in the directory root.
func showTrials(cmd *cobra.Command, root string) error {
	lines, err := bench.ReadTrials(root)
	if err != nil {
		return err
	}
	if len(lines) == 0 {
		_, err := fmt.Fprintln(cmd.OutOrStdout(), "no trials yet: run `dyno trials --count 1` in a checkout of dyno")
		return err
	}
	return bench.WriteTrials(cmd.OutOrStdout(), lines)
}
