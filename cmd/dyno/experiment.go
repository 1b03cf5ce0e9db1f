//go:build linux

package main

import (
	"fmt"
	"strings"

	"dyno/bench"

	"github.com/spf13/cobra"
)

const experimentLong = `Measure what a design choice of a log or a broker costs. There are these experiments:

%s
Each compares several configurations in turn, with fresh processes and fresh data for each repetition, and
reads back everything that was written. Most take a quarter of an hour, rwlock and batching an hour each;
with --quick a minute, to see that it runs. After an interruption the same command goes on.

sustained is different: each of its rows runs once, for minutes, and all of them take 80 minutes and 50 GB of
disk. Run the rows one by one with --only, and combine their results with --with. It needs Java and KAFKA_HOME.

It prints a table, what was expected and what came out, and the path of an HTML report. An expectation that
is not met is an answer, too: the exit code stays 0.
Exit codes: 0 it ran, 1 a log or a cluster did not give back what it took, 64 wrong usage, 69 could not run.`

const experimentExamples = `  dyno experiment transport --quick           # does it run here? a minute
  dyno experiment batching --only headline    # what the answer rests on, in some ten minutes
  dyno experiment recovery
  dyno experiment sustained --only three-nodes                    # one row: dyno and Apache Kafka, 10 minutes each
  dyno experiment sustained --with results/local/A,results/local/B  # one result from the rows of two`

// newExperimentCommand is `dyno experiment`.
func newExperimentCommand() *cobra.Command {
	var cfg bench.ExperimentConfig
	var opt bench.Options
	names := bench.Experiments()
	var list strings.Builder
	for _, name := range names {
		fmt.Fprintf(&list, "  %-18s %s\n", name, bench.Purpose(name))
	}
	cmd := &cobra.Command{
		Use:       "experiment NAME",
		Short:     "Answer a question about logs and brokers by measuring",
		Long:      fmt.Sprintf(experimentLong, list.String()),
		Example:   experimentExamples,
		ValidArgs: names,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return usageError("name one experiment, as in: dyno experiment %s --quick; there are %s",
					names[0], strings.Join(names, ", "))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := noZeros(cmd, "seed", "repetitions", "duration"); err != nil {
				return err
			}
			if err := labOptions(cmd, &opt); err != nil {
				return err
			}
			if cfg.Peers == "" {
				cfg.Peers = peersProgram(&opt)
			}
			if cfg.Dyno[0] == "" {
				cfg.Dyno[0] = opt.Child[0]
			}
			if cfg.Quick && opt.Record {
				return usageError("--quick concludes nothing, so it cannot be recorded: leave out one of --quick and --record")
			}
			_, err := bench.RunExperiment(cmd.Context(), args[0], opt, cfg)
			return labError(err)
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.BoolVar(&cfg.Quick, "quick", false, "tiny sizes and few repetitions, to see that it runs; concludes nothing")
	f.StringSliceVar(&cfg.Only, "only", nil,
		"configurations to run, by their names or the first part of them, such as peers,commit (default all)")
	f.IntVar(&cfg.Repetitions, "repetitions", 0, "repetitions of the configurations that the answer rests on (default the experiment's own, 3 to 10)")
	f.DurationVar(&cfg.Duration, "duration", 0, "sustained: length of each load (default 10m or 3m, by row)")
	f.StringSliceVar(&cfg.With, "with", nil,
		"sustained: directories of earlier results to include; only what --only names is then measured")
	cfg.Dyno = make([]string, 1)
	f.StringVar(&cfg.Dyno[0], "dyno", "", "dyno program whose brokers are measured (default this one)")
	f.StringVar(&cfg.Peers, "peers", "", "the dyno-peers program, which runs what dyno is compared with (default beside dyno)")
	f.Uint64Var(&cfg.Seed, "seed", 1, "seed of the random order and of the payloads")
	addLabFlags(cmd, &opt)
	return cmd
}
