//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dyno/bench"
	"dyno/bench/gate"
	"dyno/bench/paired"
	"dyno/cmd/internal/exitcode"
	"dyno/cmd/internal/nodeconfig"

	"github.com/spf13/cobra"
)

const compareLong = `Decide whether one commit, running cluster or image is slower than another. The output says how
much worse each metric is, and ends with the verdict. A block is two runs of each side in random order, and blocks are
measured until the verdict is clear. docs/methods.md describes the method.

Two commits (--base, docs/compare.md): the default comparison loads three brokers of each commit, before and after their
WAL reaches its size limit. After a FAIL, profiled runs name the functions that became slower. Without --head, the head
is the working tree, which stays unchanged. --record accepts no uncommitted changes. After Ctrl-C, the same command
resumes. For the commits of another broker or proxy, see dyno init --help.

  comparison  finds a regression of  on two cores      free disk
  default     10 %                   4 to 10 minutes   8 GiB
  --long      5 %                    13 to 30 minutes  8 GiB
  --micro     5 %, only of CPU time  3 to 7 minutes    2 GiB

A scenario (--experiment, --only, --metric): one configuration of dyno experiment is the load, and one of its figures
decides. A verdict takes 18 or 36 runs of the scenario, and 12 more to confirm a regression. It names no functions.

Two running clusters (--a and --b, docs/compare-clusters.md): is B slower than A? The command lists their unequal
settings, creates a topic on each, loads each until it is steady, measures with A against A as a control, and deletes
the topics. The clusters may be live, so the load needs a rate or --saturate.

Two images (--a-image, --b-image and --kubernetes, docs/compare-images.md): the command prints a manifest that deploys
the brokers of both images on the same machines, and compares them, by default within 20 minutes.

Exit codes: 0 PASS, 1 FAIL, 2 INCONCLUSIVE, 3 UNMEASURABLE, 64 usage error or could not run.`

const compareExamples = `  dyno compare --base main                       # the working tree against main
  dyno compare --base HEAD~1 --micro             # the last commit, in minutes
  dyno compare --base v1.2 --head v1.3 --blocks 24
  dyno compare --base main --workload shop.yaml  # under your own load
  sudo dyno compare --base main --disk cloud     # each broker on a disk with 125MB/s,3000iops,2ms
  dyno compare --base v1.2 --experiment sustained --only low-rate --duration 30s --metric write_amplification
  sudo dyno compare --base v1.2 --experiment disk --only ingest-1/dyno-75 --disk 20MB/s,queue --metric response_p99
  dyno compare --a old:9092 --b new:9092 --workload shop.yaml --rate 3x
  dyno compare --a-config old.properties --b-config new.properties --saturate
  dyno compare --a host:9092 --switch ./set-flush.sh --rate 20000
  dyno compare --a old:9092 --b new:9092 --rate 5000 --settle 30s
  dyno compare --a old:9092 --b new:9092 --saturate --agents-ssh lab-1,lab-2
  dyno compare --a-image example.com/dyno:1 --b-image example.com/dyno:2 --rate 50k --agents 3 --kubernetes`

// compareFlags holds the flags of the commands that compare commits.
type compareFlags struct {
	cfg    bench.CompareConfig
	opt    bench.Options
	blocks int
	agents agentFlags // only dyno compare has these flags
}

// comparesClusters reports whether a flag was given that selects a comparison of clusters. The flags --workload and
// --rate do not count if the comparison of commits has taken them.
func (fl *compareFlags) comparesClusters(given func(name string) bool) bool {
	return slices.ContainsFunc(clusterPairNames, func(name string) bool {
		switch name {
		case "workload":
			return given(name) && fl.cfg.Workload == ""
		case "rate":
			return given(name) && fl.cfg.Rate == ""
		}
		return given(name)
	})
}

// newCompareCommand returns `dyno compare`.
func newCompareCommand() *cobra.Command {
	var fl compareFlags
	var clusters clusterPairFlags
	cmd := &cobra.Command{
		Use:     "compare (--base REV [--head REV] | --a BROKERS --b BROKERS | --a-image IMAGE --b-image IMAGE)",
		Short:   "Decide whether one commit, cluster or image is slower than another",
		Long:    compareLong,
		Example: compareExamples,
		Args:    onlyFlags,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := noZeros(cmd, "blocks"); err != nil {
				return err
			}
			var err error
			given := cmd.Flags().Changed
			if given("base") {
				fl.cfg.Workload = clusters.workload
				if given("rate") {
					fl.cfg.Rate = cmp.Or(cmd.Flag("rate").Value.String(), "0")
				}
			}
			if fl.comparesClusters(given) {
				fl.cfg.Clusters, err = &clusters.cfg, clusters.apply(cmd, &fl.agents)
			} else {
				err = findProject(cmd, &fl.cfg.Project)
			}
			if err != nil {
				return err
			}
			if fl.blocks > 0 {
				fl.cfg.Looks = []int{fl.blocks}
			}
			if fl.agents.kubernetes {
				return clusters.printManifest(cmd, &fl)
			}
			return fl.agents.lend(cmd, &fl.opt, func() error { return compareCommits(cmd, &fl) })
		},
	}
	cmd.Flags().SortFlags = false
	addCommitFlags(cmd, &fl, "required unless clusters or images are compared")
	cmd.Flags().IntVar(&fl.blocks, "blocks", 0,
		"fixed number of blocks, four long runs each; more detect smaller changes (default depends on the noise)")
	addCompareFlags(cmd, &fl)
	addScenarioFlags(cmd, &fl.cfg.Scenario.Experiment, &fl.cfg.Scenario.Only)
	clusters.add(cmd)
	fl.agents.add(cmd)
	removeStaleOutputFirst(cmd, func() error { return fl.removeVerdictIf(!fl.agents.kubernetes) })
	return cmd
}

func addCommitFlags(cmd *cobra.Command, fl *compareFlags, need string) {
	cmd.Flags().StringVar(&fl.cfg.Base, "base", "", "commit to compare with; "+need)
	cmd.Flags().StringVar(&fl.cfg.Head, "head", "", "commit to test (default HEAD with the uncommitted changes)")
	fl.cfg.WorkingTree = true
	addProjectFlag(cmd, &fl.cfg.Project)
}

// onlyFlags rejects positional arguments of a command that takes its commits as flags.
func onlyFlags(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return usageError("unexpected argument %q; to name a commit, use: %s --base %[1]s", args[0], cmd.CommandPath())
	}
	return nil
}

func addCompareFlags(cmd *cobra.Command, fl *compareFlags) {
	f := cmd.Flags()
	f.BoolVar(&fl.cfg.Micro, "micro", false,
		"measure the CPU time of microbenchmarks, without brokers: faster and less noisy")
	addLongFlag(cmd, &fl.cfg.Long)
	addWindowFlag(cmd, &fl.cfg.Window)
	f.DurationVar(&fl.cfg.Warmup, "warmup", 0, "warm-up after the brokers start (default 1s to 3s)")
	addConfigFlag(cmd, &fl.cfg.Config)
	f.Uint64Var(&fl.cfg.Seed, "seed", 0, "seed for the order of the runs (default random, and printed)")
	addLimitFlags(cmd, &fl.cfg.Limits)
	f.StringVar(&fl.cfg.Metric, "metric", "",
		"base the verdict only on this metric, such as records_per_s (default all)")
	f.StringVar(&fl.cfg.Attribute, "attribute", bench.AttributeFail,
		"when to profile to find the functions that became slower: fail, always or never")
	f.Lookup("attribute").NoOptDefVal = bench.AttributeAlways
	f.StringVar(&fl.cfg.Mutant, "mutant", "",
		"inject a fault into the head commit to test its detection, NAME or NAME:SIZE (see docs/gate.md)")
	addRenamedFlag(cmd, &fl.cfg.Force, "allow-other-machine", "force",
		"resume a comparison that was started on another machine")
	addRenamedFlag(cmd, &fl.cfg.Anyway, "allow-same-build", "anyway",
		"measure even if both commits build the same executable")
	addDiskFlag(cmd, &fl.opt)
	addLabFlags(cmd, &fl.opt)
}

// addScenarioFlags adds the flags that make a scenario of an experiment the load. The command must have the flag
// --window, whose alias --duration is the name that dyno experiment uses.
func addScenarioFlags(cmd *cobra.Command, experiment, only *string) {
	f := cmd.Flags()
	f.StringVar(experiment, "experiment", "",
		"use a scenario of this experiment as the load; needs --metric with one of its figures")
	f.StringVar(only, "only", "", "with --experiment: the configuration to run, such as low-rate or ingest-1/dyno-75")
	f.Lookup("window").Usage += "; with --experiment, the length of each load"
}

// addRenamedFlag adds a boolean flag, and a hidden flag with its old name that sets the same variable.
func addRenamedFlag(cmd *cobra.Command, to *bool, name, old, usage string) {
	cmd.Flags().BoolVar(to, name, false, usage+" [or --"+old+"]")
	cmd.Flags().BoolVar(to, old, false, usage)
	cmd.Flag(old).Hidden = true
}

func addLongFlag(cmd *cobra.Command, long *bool) {
	cmd.Flags().BoolVar(long, "long", false, "use long runs and narrower thresholds, to find smaller regressions")
}

func addWindowFlag(cmd *cobra.Command, window *time.Duration) {
	cmd.Flags().DurationVar(window, "window", 0,
		"measurement window of a fixed-rate run (default 500ms, or 4s in long runs)")
}

func addConfigFlag(cmd *cobra.Command, file *string) {
	cmd.Flags().StringVar(file, "config", "",
		"settings file for all brokers, as for dyno up --config; cannot be used with --micro")
}

// checkSettings validates the --config file before anything is built. The file must be a valid node configuration for
// this version of dyno, and its settings must be safe to publish in a result file.
func checkSettings(file string) error {
	if file == "" {
		return nil
	}
	if _, err := bench.ReadSettings(file); err != nil {
		return err
	}
	f, err := nodeconfig.Read(file)
	if err != nil {
		return err
	}
	return f.Validate()
}

// addLimitFlags adds the flags that limit interference from other work on the machine. If the interference exceeds a
// limit, the affected block of benchmark runs is repeated.
func addLimitFlags(cmd *cobra.Command, limits *paired.Limits) {
	f := cmd.Flags()
	f.Float64Var(&limits.Steal, "steal-max", 0,
		"repeat a block of runs if the hypervisor took more than this share of the CPU time, such as 0.05 "+
			"(default no limit)")
	f.Float64Var(&limits.Foreign, "foreign-max", 0,
		"repeat a block of runs if other processes took more than this share of the CPU time (default no limit)")
	f.Float64Var(&limits.Memory, "memory-max", 0,
		"repeat a block of runs if memory stalls exceeded this share of the time (default no limit)")
}

// checkLimits rejects an interference limit outside (0, 1].
func checkLimits(cmd *cobra.Command) error {
	for _, name := range []string{"steal-max", "foreign-max", "memory-max"} {
		share, err := cmd.Flags().GetFloat64(name)
		f := cmd.Flags().Lookup(name)
		inRange := share > 0 && share <= 1
		if err != nil || f.Changed && !inRange {
			return usageError("--%s %s: want a share above 0 and up to 1: 0.05 is 5 %%", name, f.Value)
		}
	}
	return nil
}

// compareCommits compares two commits or clusters. If the verdict is not PASS, it returns an error with the
// verdict's exit code.
func compareCommits(cmd *cobra.Command, fl *compareFlags) error {
	if err := cmp.Or(noZeros(cmd, "window", "warmup", "seed"), checkLimits(cmd)); err != nil {
		return err
	}
	if err := checkSettings(fl.cfg.Config); err != nil {
		return err
	}
	if err := labOptions(cmd, &fl.opt); err != nil {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	v, err := bench.Compare(cmd.Context(), fl.opt, fl.cfg)
	if err != nil && fl.cfg.Clusters != nil {
		return exitcode.Wrap(exitcode.Usage, err) // the error says what was kept
	}
	if err != nil {
		return compareError(err)
	}
	if fl.opt.CheckOnly || v.Verdict == gate.Pass {
		return nil
	}
	return exitcode.Errorf(v.Verdict.Exit(), "%s: %s", v.Verdict, v.Text)
}

// compareError attaches exit code 64 to the error of a comparison that could not run. Exit codes 0 to 3 are reserved
// for verdicts.
func compareError(err error) error {
	var left *bench.Interrupted
	switch {
	case errors.Is(err, context.Canceled) && errors.As(err, &left):
		err = fmt.Errorf("interrupted; all processes were stopped, all builds were removed, and %s", left.Left())
	case errors.Is(err, context.Canceled):
		err = errors.New(
			"interrupted; all processes were stopped, all builds were removed, and nothing had been measured yet")
	}
	return exitcode.Wrap(exitcode.Usage, err)
}

// removeVerdictIf removes the stored verdict of the previous comparison if this run will compare commits.
func (fl *compareFlags) removeVerdictIf(compares bool) error {
	if !compares {
		return nil
	}
	return bench.ForgetVerdict(fl.opt)
}
