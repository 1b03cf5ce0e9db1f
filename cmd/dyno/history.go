//go:build linux

package main

import (
	"fmt"

	"dyno/bench"
	"dyno/cmd/internal/exitcode"

	"github.com/spf13/cobra"
)

const historyLong = `Show how performance changed from commit to commit. Each commit was compared with one reference
commit on the same machine at the same time, so a slower machine does not appear as a slower commit. Small regressions
that each pass the gate add up and become visible in the history.

The command prints each metric's latest ratio to the reference and the commits at which it changed, and writes
history.html. With --add, it first compares a commit with the reference, like dyno compare --long or --micro, and
appends a line to history.jsonl. The file REFERENCE names the reference commit.
With --check latency, the comparison runs in simulated time, against the commit in REFERENCE-latency.`

const historyExamples = `  dyno history
  dyno history --add --micro                # on main, after each merge
  dyno history --add --micro --head main~3  # add a commit that was skipped`

// newHistoryCommand returns `dyno history`.
func newHistoryCommand() *cobra.Command {
	var fl compareFlags
	var root, check string
	var add bool
	cmd := &cobra.Command{
		Use:     "history [--add]",
		Short:   "Show how performance changed from commit to commit",
		Long:    historyLong,
		Example: historyExamples,
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkLimits(cmd); err != nil {
				return err
			}
			if check == checkLatency && fl.cfg.Micro {
				return usageError("--micro applies only to the time check: omit --check latency")
			}
			if add {
				if err := labOptions(cmd, &fl.opt); err != nil {
					return exitcode.Wrap(exitcode.Usage, err)
				}
				record := bench.RecordHistory
				if check == checkLatency {
					record = bench.RecordLatencyHistory
				}
				if _, err := record(cmd.Context(), fl.opt, fl.cfg, root); err != nil {
					return compareError(err)
				}
			}
			return labError(showHistory(cmd, root))
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.BoolVar(&add, "add", false, "compare a commit with the reference first, and add it to the history")
	f.StringVar(&fl.cfg.Head, "head", "", "commit to add (default HEAD, which needs a clean working tree)")
	f.BoolVar(&fl.cfg.Micro, "micro", false, "with --add: compare the CPU time of microbenchmarks, without brokers")
	addCheckFlag(cmd, &check, "check to run with --add (default time)", "latency", "time")
	f.StringVar(&root, "root", "results", "directory of REFERENCE, history.jsonl and history.html")
	addLimitFlags(cmd, &fl.cfg.Limits)
	addLabFlags(cmd, &fl.opt)
	removeStaleOutputFirst(cmd, func() error { return fl.removeVerdictIf(add && check != checkLatency) })
	return cmd
}

// showHistory prints the performance history that is stored in the directory root, and writes it as an HTML page.
func showHistory(cmd *cobra.Command, root string) error {
	lines, err := bench.ReadHistory(root)
	if err != nil {
		return err
	}
	if len(lines) == 0 {
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "no history yet: run `dyno history --add` in a checkout of dyno\n")
		return err
	}
	trends := bench.Trends(lines)
	if err := bench.WriteTrends(cmd.OutOrStdout(), trends); err != nil {
		return err
	}
	behind := bench.Behind(lines)
	for _, line := range behind {
		if _, err := fmt.Fprintln(cmd.OutOrStdout(), line); err != nil {
			return err
		}
	}
	path, err := bench.WriteHistoryPage(root, trends, behind)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), path)
	return err
}
