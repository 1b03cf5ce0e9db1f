//go:build linux

package main

import (
	"cmp"
	"fmt"
	"strings"

	"dyno/bench"

	"github.com/spf13/cobra"
)

const experimentLong = `Measure the cost of a design choice in a log or a broker. The experiments are:

%s
An experiment compares several configurations in turn, with fresh processes and data for each repetition, and
reads back everything that it wrote. Most take 15 minutes; rwlock takes 40, and batching 80. --quick is a
smoke test that takes a minute. After an interruption, the same command resumes.

The experiment sustained is different. It consists of scenarios that each run for several minutes.
All scenarios together take three hours and 50 GB of disk, and need Java and KAFKA_HOME. You can run the scenarios one
by one with --only, and combine their results with --with. The experiments compaction, security and transactions are
shorter, but work in the same way.

The experiment disk gives each broker a disk with 20MB/s,3000iops, or with the limits of --disk, and needs root. It
includes Apache Kafka if KAFKA_HOME is set. Its scenarios are ingest, partitions, beside, cold and commits; add -1
or -3 to a scenario to select the number of nodes.

The experiment faults takes 80 minutes, or 35 with --only dyno. It needs root for all faults but kill and freeze,
includes Apache Kafka if KAFKA_HOME is set, and says what it leaves out. Its faults are kill, freeze,
slow-disk-follower, slow-disk-leader, slow-link-follower, slow-link-leader, one-way-link, broken-link, catch-up and
catch-up-leader. --only takes a fault, a system (dyno or kafka), or both, as in kill/dyno.

The experiment age takes an hour for each system, or the time of --duration, and 32 to 54 GB of disk. It includes Apache
Kafka if KAFKA_HOME is set, unless you pass --only dyno.

The command prints a table, the expected and the actual outcome, and the path of an HTML report. A missed
expectation is a valid result, so the exit code is still 0.
Exit codes: 0 success, 1 the data read back differs from the data written, 64 usage error, 69 could not run.`

const experimentExamples = `  dyno experiment transport --quick           # a smoke test, in a minute
  dyno experiment batching --only headline    # only the key configurations, in about ten minutes
  dyno experiment recovery
  dyno experiment age --only dyno --duration 2h   # three nodes in 512 MiB each, with restarts
  sudo dyno experiment disk --only ingest-1 --disk 20MB/s,3000iops,2ms   # producers on a slow network volume
  sudo dyno experiment faults --only slow-disk-leader/dyno --repetitions 1   # one fault, in 80 seconds
  dyno experiment sustained --only three-nodes                    # one scenario: dyno and Kafka, 10 minutes each
  dyno experiment sustained --only everyday,saturated             # everyday loads beside Apache Kafka, in two hours
  dyno experiment sustained --with results/local/A,results/local/B  # combine the scenarios of two results`

// newExperimentCommand returns `dyno experiment`.
func newExperimentCommand() *cobra.Command {
	var cfg bench.ExperimentConfig
	var opt bench.Options
	var listNames bool
	names := bench.Experiments()
	var list strings.Builder
	for _, name := range names {
		fmt.Fprintf(&list, "  %-18s %s\n", name, bench.Purpose(name))
	}
	cmd := &cobra.Command{
		Use:       "experiment NAME | --list",
		Short:     "Measure the cost of a design choice in a log or a broker",
		Long:      fmt.Sprintf(experimentLong, list.String()),
		Example:   experimentExamples,
		ValidArgs: names,
		Args: func(cmd *cobra.Command, args []string) error {
			if listNames {
				return noArgs(cmd, args)
			}
			if len(args) != 1 {
				return usageError("name one experiment, as in: dyno experiment %s --quick; the experiments are %s",
					names[0], strings.Join(names, ", "))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if listNames {
				_, err := fmt.Fprintln(cmd.OutOrStdout(), strings.Join(names, "\n"))
				return err
			}
			if err := noZeros(cmd, "seed", "repetitions", "duration"); err != nil {
				return err
			}
			if err := labOptions(cmd, &opt); err != nil {
				return err
			}
			cfg.Peers = cmp.Or(cfg.Peers, peersProgram(&opt))
			cfg.Dyno[0] = cmp.Or(cfg.Dyno[0], opt.Child[0])
			if cfg.Quick && opt.Record {
				return usageError("a --quick run draws no conclusion and cannot be recorded: omit --quick or --record")
			}
			_, err := bench.RunExperiment(cmd.Context(), args[0], opt, cfg)
			return labError(err)
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.BoolVar(&listNames, "list", false, "print the names of the experiments, one per line, and run nothing")
	f.BoolVar(&cfg.Quick, "quick", false, "smoke test with tiny sizes and few repetitions; draws no conclusion")
	f.StringSliceVar(&cfg.Only, "only", nil,
		"configurations to run, each given by its name or the first part of its name, such as peers,commit "+
			"(default all)")
	f.IntVar(&cfg.Repetitions, "repetitions", 0,
		"repetitions of the main configurations (default 3 to 10, depending on the experiment)")
	f.DurationVar(&cfg.Duration, "duration", 0,
		"for sustained, age, disk and faults: length of each load or fault (default 10s to 1h)")
	f.StringSliceVar(&cfg.With, "with", nil,
		"for sustained and faults: directories of earlier results to include; only --only is then measured")
	cfg.Dyno = make([]string, 1)
	f.StringVar(&cfg.Dyno[0], "dyno", "", "dyno binary to measure (default the running binary)")
	f.StringVar(&cfg.BaseDyno, "base-dyno", "",
		"for sustained: an earlier dyno binary; adds the scenarios that compare with it, which --only base selects")
	f.StringVar(&cfg.Peers, "peers", "", "path of dyno-peers, which runs the other systems (default next to dyno)")
	f.Uint64Var(&cfg.Seed, "seed", 1, "seed for the order of the runs and for the payloads")
	addDiskFlag(cmd, &opt)
	addLabFlags(cmd, &opt)
	return cmd
}
