//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"

	"dyno/bench"
	"dyno/bench/record"
	"dyno/cmd/internal/exitcode"

	"github.com/spf13/cobra"
)

const benchLong = `Measure this dyno in its steady state. Each repetition starts fresh brokers and fills them until WAL
reclaim and retention are both active. It then measures three loads: the full load, a medium load at half of that rate,
and a light load of 500 records/s, or a tenth of the full rate if that is less. A consumer verifies every record. To
finish in 3 minutes, the benchmark scales down the WAL budget, segment.bytes and the retention interval. Each node
retains at least three times its WAL budget.

The command prints the rate, the response times and the share of the cores for each load, and the change since the last
result with the same settings on this machine. The HTML report has all other measurements. The result and its report go
to results/local unless --record is given.

The suite "peers" compares only dyno's WAL with the logs of etcd and HashiCorp, like dyno experiment fsync --only peers.
Of the measurement flags, this suite accepts only --repetitions (default 10) and --seed.
Exit codes: 0 success, 1 a record was lost, duplicated, reordered or corrupted, 64 usage error,
69 could not run or produced no usable result.`

const benchExamples = `  dyno bench
  dyno bench --full-size   # the default WAL budget for 10 minutes, on 45 GiB of disk
  dyno bench --burst       # empty brokers, below their WAL budget
  sudo dyno bench --disk 125MB/s,3000iops,2ms   # each broker on a disk like a cloud volume
  dyno bench peers
  dyno bench --repetitions 5 --profile
  dyno bench --nodes 1 --partitions 1 --producers 4
  dyno bench --record`

// newBenchCommand returns `dyno bench`.
func newBenchCommand() *cobra.Command {
	var cfg bench.SuiteConfig
	var opt bench.Options
	var budgetMiB int32
	cmd := &cobra.Command{
		Use:       "bench [suite]",
		Short:     "Benchmark dyno: start brokers, apply load, verify every record, and write a report",
		Long:      benchLong,
		Example:   benchExamples,
		ValidArgs: []string{"produce", "peers"},
		Args: func(_ *cobra.Command, args []string) error {
			unknownSuite := len(args) == 1 && args[0] != "produce" && args[0] != "peers"
			if len(args) > 1 || unknownSuite {
				return usageError("unknown suite %q: want produce or peers", args[len(args)-1])
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := noZeros(cmd, "nodes", "partitions", "producers", "size", "repetitions", "window", "warmup",
				"seed", "half-window", "wal-budget"); err != nil {
				return err
			}
			if err := labOptions(cmd, &opt); err != nil {
				return err
			}
			if len(args) == 1 && args[0] == "peers" {
				of, err := peersConfig(cmd, &cfg, &opt)
				if err != nil {
					return err
				}
				_, err = bench.RunExperiment(cmd.Context(), "fsync", opt, of)
				return labError(err)
			}
			cfg.Dyno[0] = cmp.Or(cfg.Dyno[0], opt.Child[0])
			if !cmd.Flags().Changed("repetitions") {
				cfg.Repetitions = 0 // Zero selects the default, which depends on --full-size.
			}
			cfg.WALBudget = int64(budgetMiB) << 20
			_, err := bench.RunSuite(cmd.Context(), opt, cfg)
			return labError(err)
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.IntVar(&cfg.Nodes, "nodes", 3, "number of brokers, each in its own process")
	f.IntVar(&cfg.Partitions, "partitions", 8, "number of partitions")
	f.IntVar(&cfg.Producers, "producers", 2, "number of producers")
	f.IntVar(&cfg.RecordBytes, "size", 1024, "size of a record value in bytes")
	f.IntVar(&cfg.Repetitions, "repetitions", 3, "number of repetitions; --full-size defaults to 1")
	f.DurationVar(&cfg.Window, "window", 0,
		"measurement window of one repetition (default 15s, 5s with --burst, 10m with --full-size)")
	f.DurationVar(&cfg.HalfWindow, "half-window", 0,
		"window of the medium and the light load (default --window if given, else 5s, or 1m with --full-size)")
	f.DurationVar(&cfg.Warmup, "warmup", 0, "warm-up before each window, halved for the light load (default 2s)")
	f.Int32Var(&budgetMiB, "wal-budget", 0,
		"WAL budget of each node in MiB (default 512, less with more than 3 nodes, 4096 with --full-size)")
	f.BoolVar(&cfg.FullSize, "full-size", false, "do not scale down the WAL budget, and measure for 10 minutes")
	f.BoolVar(&cfg.Burst, "burst", false, "measure empty brokers with default settings instead of the steady state")
	f.Uint64Var(&cfg.Seed, "seed", 1, "seed of the first repetition")
	f.BoolVar(&cfg.Profile, "profile", false, "add a profiled repetition; its measurements are discarded")
	cfg.Dyno = make([]string, 1)
	f.StringVar(&cfg.Dyno[0], "dyno", "", "dyno binary to measure (default the running binary)")
	addDiskFlag(cmd, &opt)
	addLabFlags(cmd, &opt)
	cmd.AddCommand(newBenchChildCommand(), newBenchProbeCommand())
	return cmd
}

// peersConfig returns the experiment configuration for the benchmark suite "peers". That suite measures log
// implementations without a cluster, so the flags that describe a cluster or its workload are rejected.
func peersConfig(cmd *cobra.Command, cfg *bench.SuiteConfig, opt *bench.Options) (bench.ExperimentConfig, error) {
	out := bench.ExperimentConfig{Only: []string{"peers"}, Peers: peersProgram(opt), Seed: cfg.Seed}
	for _, name := range []string{"nodes", "partitions", "producers", "size", "window", "warmup", "profile", "dyno",
		"half-window", "wal-budget", "full-size", "burst"} {
		if cmd.Flags().Changed(name) {
			return out, usageError("--%s applies only to the suite produce: peers compares logs without a cluster",
				name)
		}
	}
	if cmd.Flags().Changed("repetitions") {
		out.Repetitions = cfg.Repetitions
	}
	return out, nil
}

func addLabFlags(cmd *cobra.Command, opt *bench.Options) {
	f := cmd.Flags()
	f.BoolVar(&opt.Record, "record", false, "write a result to be committed to the repository; needs an idle machine")
	f.StringVar(&opt.Results, "results", "",
		"root of result directories (default results/local, or results with --record)")
	f.StringVar(&opt.Data, "data", "",
		"directory for the temporary data of brokers and logs (default the results root)")
	f.BoolVar(&opt.PlainProgress, "plain-progress", false,
		"without a terminal, print the progress as a few lines of text instead of JSON lines")
}

func addDiskFlag(cmd *cobra.Command, opt *bench.Options) {
	cmd.Flags().Var(&opt.Disk, "disk", "give each broker a disk of its own with these limits, such as "+
		"125MB/s,3000iops,2ms (also called cloud); each part is optional; with a latency or the word queue, reads "+
		"and writes share the limits; needs root")
}

// labOptions sets the benchmark options that depend on this process: the path of its executable, and its output
// streams.
func labOptions(cmd *cobra.Command, opt *bench.Options) error {
	exe, err := os.Executable()
	if err != nil {
		return exitcode.Errorf(exitcode.Unavailable, "failed to find the dyno binary: %w", err)
	}
	opt.Child = []string{exe, "bench", "child"}
	opt.Out, opt.Err = cmd.OutOrStdout(), cmd.ErrOrStderr()
	opt.Terminal = stderrIsTerminal()
	return exitcode.Wrap(exitcode.Usage, opt.CheckDisk())
}

// peersProgram returns the path of the dyno-peers binary, which `make build-peers` puts next to the dyno binary.
func peersProgram(opt *bench.Options) string {
	return filepath.Join(filepath.Dir(opt.Child[0]), "dyno-peers")
}

// labError attaches an exit code to an error of package bench.
func labError(err error) error {
	var left *bench.Interrupted
	switch {
	case errors.Is(err, bench.ErrViolation):
		return exitcode.Wrap(exitcode.Violation, err)
	case errors.Is(err, bench.ErrUsage), errors.Is(err, record.ErrNotResult):
		return exitcode.Wrap(exitcode.Usage, err)
	case errors.Is(err, context.Canceled) && errors.As(err, &left):
		return exitcode.Errorf(exitcode.Unavailable, "interrupted; all processes were stopped, and %s", left.Left())
	case errors.Is(err, context.Canceled):
		return exitcode.Errorf(exitcode.Unavailable, "interrupted; all processes were stopped and nothing was recorded")
	}
	return exitcode.Wrap(exitcode.Unavailable, err)
}

// newBenchChildCommand returns the hidden command that `dyno bench` and `dyno experiment` run in a child process for
// each measurement. The child communicates only with its parent process.
func newBenchChildCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "child",
		Short:  "Serve one measurement request from the parent process on standard input",
		Hidden: true,
		Args:   noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return exitcode.Wrap(exitcode.Unavailable, bench.ServeChild(cmd.Context(), cmd.OutOrStdout()))
		},
	}
}

// newBenchProbeCommand returns the hidden command that runs beside each broker in a comparison of images.
func newBenchProbeCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "probe",
		Short:  "Report the CPU time and the commit of the broker in this pod",
		Hidden: true,
		Args:   noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return exitcode.Wrap(exitcode.Unavailable, bench.ServeProbe(cmd.Context()))
		},
	}
}
