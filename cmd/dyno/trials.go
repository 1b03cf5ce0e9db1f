//go:build linux

package main

import (
	"fmt"

	"dyno/bench"

	"github.com/spf13/cobra"
)

const trialsLong = `Show how often dyno compare and dyno gate err. A trial is a whole comparison whose right answer is known:
of a commit with itself, where a FAIL is a false alarm, or with a planted fault, where a PASS is a miss.

Without flags it prints at once how all recorded trials ended. With --count it first runs more of them,
each 21 to 36 minutes, with --micro 3 to 8, and adds a line for each to trials.jsonl. Ctrl-C loses a few
minutes at most: the same command goes on from there.

With --resample it measures nothing: it draws comparisons at random from the recorded blocks of earlier
trials, 20 a second, and makes one metric after the other worse by --worse.`

const trialsExamples = `  dyno trials
  dyno trials --count 20 --micro                               # look for false alarms
  dyno trials --count 20 --micro --mutant spin-record:300      # look for misses
  dyno trials --resample 1000 --micro --taken 0.3              # as on a busy machine`

// newTrialsCommand is `dyno trials`.
func newTrialsCommand() *cobra.Command {
	var fl compareFlags
	var root string
	var count, resample int
	var taken, worse float64
	cmd := &cobra.Command{
		Use:     "trials [--count N]",
		Short:   "Show how often a comparison errs: false alarms and misses",
		Long:    trialsLong,
		Example: trialsExamples,
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := noZeros(cmd, "count", "resample"); err != nil {
				return err
			}
			if err := checkLimits(cmd); err != nil {
				return err
			}
			if count < 0 {
				return usageError("--count %d: want 1 or more", count)
			}
			if fl.cfg.Config != "" && count == 0 {
				return usageError("--config is for trials that are run: add --count")
			}
			if err := checkSettings(fl.cfg.Config); err != nil {
				return err
			}
			if resample == 0 && (cmd.Flags().Changed("taken") || cmd.Flags().Changed("worse")) {
				return usageError("--taken and --worse are for comparisons that are drawn: add --resample")
			}
			if resample != 0 {
				if resample < 0 || count > 0 || !(taken >= 0 && taken < 1) || !(worse > 0 && worse < 1) {
					return usageError("--resample N draws comparisons from recorded blocks: " +
						"N above 0, without --count, and --taken and --worse between 0 and 1")
				}
				return labError(bench.ResampleTrials(cmd.Context(), cmd.OutOrStdout(), root, fl.cfg.Micro, taken, worse, resample))
			}
			if count > 0 {
				if err := labOptions(cmd, &fl.opt); err != nil {
					return &exitError{exitUsage, err}
				}
				if err := bench.RunTrials(cmd.Context(), fl.opt, fl.cfg, root, count); err != nil {
					return compareError(err)
				}
			}
			return labError(showTrials(cmd, root))
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.IntVar(&count, "count", 0, "trials to run")
	f.IntVar(&resample, "resample", 0, "comparisons to draw from recorded blocks; nothing is measured")
	f.Float64Var(&taken, "taken", 0, "with --resample: only from blocks in which other work took at least this share of the CPU time")
	f.Float64Var(&worse, "worse", 0.05, "with --resample: by how much a metric is made worse, as a fraction")
	f.StringVar(&fl.cfg.Head, "head", "", "commit to try with (default the one checked out, of a tree without changes)")
	f.BoolVar(&fl.cfg.Micro, "micro", false, "measure the CPU time of parts of one process, without brokers")
	f.StringVar(&fl.cfg.Mutant, "mutant", "", "fault to plant, NAME or NAME:SIZE (see docs/gate.md)")
	f.StringVar(&fl.cfg.Metric, "metric", "", "the one metric that decides, such as produce_cpu (default all)")
	f.StringVar(&root, "root", "results", "directory of trials.jsonl")
	addConfigFlag(cmd, &fl.cfg.Config)
	addLimitFlags(cmd, &fl.cfg.Limits)
	addLabFlags(cmd, &fl.opt)
	forgets(cmd, func() error { return fl.forgetIf(count > 0) })
	return cmd
}

// showTrials prints the counts of the trials below root.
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
