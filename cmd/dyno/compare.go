//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"

	"dyno/bench"
	"dyno/bench/gate"
	"dyno/bench/paired"

	"github.com/spf13/cobra"
)

const compareLong = `Say whether one commit is slower than another. Both are built and run side by side, in random order:
three brokers of each under the same load, below and past their WAL budget, or with --micro parts of
one process of each. A block is two runs of each commit; the verdict comes from ten or more blocks.

It takes 21 to 36 minutes and 14 GiB of disk, with --micro 3 to 8 minutes and 2 GiB, and says
beforehand how long. Ctrl-C loses a few minutes at most: the same command goes on from there.

It prints each metric of both commits, by how much head is worse, and as the last line the verdict.
After a FAIL, or with --attribute, it measures twelve more blocks with CPU profiles, which takes as
long again, and names the functions that got slower. docs/compare.md says how it measures.
Exit codes: 0 PASS, 1 FAIL, 2 INCONCLUSIVE, 3 UNMEASURABLE, 64 wrong usage, or it could not run.`

const compareExamples = `  dyno compare --base main                       # the commit checked out against main
  dyno compare --base HEAD~1 --micro             # the last commit, in minutes
  dyno compare --base v1.2 --head v1.3 --blocks 24`

// compareFlags are those of every comparison.
type compareFlags struct {
	cfg    bench.CompareConfig
	opt    bench.Options
	blocks int
}

// newCompareCommand is `dyno compare`.
func newCompareCommand() *cobra.Command {
	var fl compareFlags
	cmd := &cobra.Command{
		Use:     "compare --base REV [--head REV]",
		Short:   "Say whether one commit is slower than another",
		Long:    compareLong,
		Example: compareExamples,
		Args:    onlyFlags,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := noZeros(cmd, "blocks"); err != nil {
				return err
			}
			if fl.blocks > 0 {
				fl.cfg.Looks = []int{fl.blocks}
			}
			return compareCommits(cmd, &fl)
		},
	}
	cmd.Flags().SortFlags = false
	addCommitFlags(cmd, &fl, "required")
	cmd.Flags().IntVar(&fl.blocks, "blocks", 0, "blocks to measure, four runs each; more show smaller changes "+
		"(default as many as the noise needs: 10 to 17, with --micro 12 to 20)")
	addCompareFlags(cmd, &fl)
	forgets(cmd, func() error { return fl.forgetIf(true) })
	return cmd
}

func addCommitFlags(cmd *cobra.Command, fl *compareFlags, need string) {
	cmd.Flags().StringVar(&fl.cfg.Base, "base", "", "commit to compare with; "+need)
	cmd.Flags().StringVar(&fl.cfg.Head, "head", "", "commit to judge (default the one checked out, of a tree without changes)")
}

// onlyFlags refuses arguments of a command to which commits are named by flags.
func onlyFlags(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return usageError("%q is no flag: name a commit as in: %s --base %s", args[0], cmd.CommandPath(), args[0])
	}
	return nil
}

func addCompareFlags(cmd *cobra.Command, fl *compareFlags) {
	f := cmd.Flags()
	f.BoolVar(&fl.cfg.Micro, "micro", false, "measure the CPU time of parts of one process, without brokers: in minutes, and with less noise")
	f.DurationVar(&fl.cfg.Window, "window", 0, "measured part of a run at the fixed rate (default 4s)")
	f.DurationVar(&fl.cfg.Warmup, "warmup", 0, "load before each measured part (default 3s)")
	addConfigFlag(cmd, &fl.cfg.Config)
	f.Uint64Var(&fl.cfg.Seed, "seed", 0, "seed of the random order (default drawn, and printed)")
	addLimitFlags(cmd, &fl.cfg.Limits)
	f.StringVar(&fl.cfg.Metric, "metric", "", "the one metric that decides, such as records_per_s (default all)")
	f.StringVar(&fl.cfg.Attribute, "attribute", bench.AttributeFail, "when to profile and name the functions that got slower: fail, always or never")
	f.Lookup("attribute").NoOptDefVal = bench.AttributeAlways
	f.StringVar(&fl.cfg.Mutant, "mutant", "", "build head with this planted fault, NAME or NAME:SIZE, to see it found (see docs/gate.md)")
	f.BoolVar(&fl.cfg.Force, "force", false, "go on with a comparison that another machine began")
	f.BoolVar(&fl.cfg.Anyway, "anyway", false, "measure also if both commits make the same program")
	addLabFlags(cmd, &fl.opt)
}

func addConfigFlag(cmd *cobra.Command, file *string) {
	cmd.Flags().StringVar(file, "config", "", "file with settings of all brokers, as dyno up --config takes it; not with --micro")
}

// checkSettings refuses a file that no node of this program would start with, or that no
// result could state, before anything is built.
func checkSettings(file string) error {
	if file == "" {
		return nil
	}
	_, err := bench.ReadSettings(file)
	if err == nil {
		_, err = (&upFlags{config: file}).settings()
	}
	return err
}

// addLimitFlags adds what the machine may do to a block.
func addLimitFlags(cmd *cobra.Command, limits *paired.Limits) {
	f := cmd.Flags()
	f.Float64Var(&limits.Steal, "steal-max", 0, "measure a block again if the hypervisor took more than this share of the CPU time, such as 0.05 "+
		"(default no limit)")
	f.Float64Var(&limits.Foreign, "foreign-max", 0, "the same for what other programs took (default no limit)")
	f.Float64Var(&limits.Memory, "memory-max", 0, "the same for the share of the time that programs waited for memory (default no limit)")
}

// checkLimits refuses what is no share of a whole.
func checkLimits(cmd *cobra.Command) error {
	for _, name := range []string{"steal-max", "foreign-max", "memory-max"} {
		share, err := cmd.Flags().GetFloat64(name)
		if f := cmd.Flags().Lookup(name); err != nil || f.Changed && !(share > 0 && share <= 1) {
			return usageError("--%s %s: want a share above 0 and up to 1: 0.05 is 5 %%", name, f.Value)
		}
	}
	return nil
}

// compareCommits runs a comparison and gives its verdict an exit code.
func compareCommits(cmd *cobra.Command, fl *compareFlags) error {
	if err := noZeros(cmd, "window", "warmup", "seed"); err != nil {
		return err
	}
	if err := checkLimits(cmd); err != nil {
		return err
	}
	if err := checkSettings(fl.cfg.Config); err != nil {
		return err
	}
	if err := labOptions(cmd, &fl.opt); err != nil {
		return &exitError{exitUsage, err}
	}
	v, err := bench.Compare(cmd.Context(), fl.opt, fl.cfg)
	if err != nil {
		return compareError(err)
	}
	if v.Verdict == gate.Pass {
		return nil
	}
	return &exitError{v.Verdict.Exit(), fmt.Errorf("%s: %s", v.Verdict, v.Text)}
}

// compareError gives a comparison that could not run its one exit code: the lower
// ones are verdicts.
func compareError(err error) error {
	var left *bench.Interrupted
	switch {
	case errors.Is(err, context.Canceled) && errors.As(err, &left):
		err = fmt.Errorf("interrupted; every process was stopped, nothing that was built is left, and %s", left.Left())
	case errors.Is(err, context.Canceled):
		err = errors.New("interrupted; every process was stopped, nothing that was built is left, and the comparison under way had measured nothing yet")
	}
	return &exitError{exitUsage, err}
}
