package main

import (
	"errors"
	"fmt"
	"text/tabwriter"

	"dyno/bench"
	"dyno/bench/record"
	"dyno/cmd/internal/exitcode"

	"github.com/spf13/cobra"
)

// newReportCommand returns `dyno report`.
func newReportCommand() *cobra.Command {
	var against, svg, chart string
	cmd := &cobra.Command{
		Use:   "report [DIR]",
		Short: "Regenerate the report.html of a result, or list the results",
		Long: `Regenerate report.html for the result in DIR. The report shows the conclusion, whether all records were
verified, whether the speed is comparable with runs on other days, and all underlying measurements.
With --against, it also shows how the settings, the machine and the CPU time differ from another result.
With --svg, a chart of throughput over time is written instead. The chart is legible on light and dark backgrounds.
For the experiments rwlock and batching, the chart shows the throughput of each produce path.
DIR can also be a directory of "dyno load --out". Its bench.txt, junit.xml and summary.md are then regenerated too,
--against shows two loads in the same charts, and --svg draws the timeline of the load with its events.
Without DIR, list the results in results and results/local, oldest first, and generate any missing reports. The list is
also written to results/local/index.html, with links, and results/INDEX.jsonl is rebuilt.`,
		Example: `  dyno report
  dyno report results/local/20261123.01-produce
  dyno report results/local/20261123.02-produce --against results/local/20261123.01-produce
  dyno report results/local/20261123.02-produce --svg throughput.svg
  dyno report after-upgrade --against before-upgrade
  dyno report after-upgrade --svg latency.svg --chart percentiles`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if svg != "" || chart != "" {
				if svg == "" || against != "" || len(args) == 0 {
					return usageError("a chart needs one result and a file: dyno report DIR --svg FILE [--chart NAME]")
				}
				return printPath(cmd, svg, bench.WriteChart(args[0], chart, svg))
			}
			if len(args) == 0 {
				if against != "" {
					return usageError("--against needs a result directory: dyno report DIR --against OTHER")
				}
				return reportError(listResults(cmd))
			}
			path, err := bench.WriteReportAgainst(args[0], against)
			return printPath(cmd, path, err)
		},
	}
	cmd.Flags().StringVar(&against, "against", "", "directory of another result to compare with")
	cmd.Flags().StringVar(&svg, "svg", "", "write a chart of throughput over time to this SVG file")
	cmd.Flags().StringVar(&chart, "chart", "",
		"with --svg: a scenario (default the first), or for a load timeline (default) or percentiles")
	return cmd
}

// printPath prints the path of a generated file. If generating the file failed with the error err, printPath returns
// that error and prints nothing.
func printPath(cmd *cobra.Command, path string, err error) error {
	if errors.Is(err, record.ErrNotResult) {
		err = fmt.Errorf("%w: `dyno report` lists the results", err)
	}
	if err != nil {
		return reportError(err)
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), path)
	return err
}

func reportError(err error) error {
	if errors.Is(err, record.ErrNotResult) || errors.Is(err, bench.ErrNoChart) {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	return exitcode.Wrap(exitcode.Unavailable, err)
}

func listResults(cmd *cobra.Command) error {
	t := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
	var all []record.Entry
	for _, root := range []string{"results", "results/local"} {
		entries, err := record.List(root)
		if err != nil {
			return err
		}
		all = append(all, entries...)
	}
	if len(all) == 0 {
		fmt.Fprintln(t, noResults)
		return t.Flush()
	}
	fmt.Fprintln(t, "result\tverdict\trecords/s\tp99\tworse by\tsummary")
	for _, e := range all {
		var b bench.Brief
		if e.Err == nil {
			b, e.Err = bench.BriefOf(e)
		}
		if e.Err != nil {
			fmt.Fprintf(t, "%s\tunreadable\t\t\t\t%v\n", e.Path, e.Err)
			continue
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", e.Path, b.Verdict, b.Rate, b.P99, b.Worse, b.Text)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if err := record.WriteIndex("results"); err != nil {
		return err
	}
	history, err := bench.ReadHistory("results")
	if err != nil {
		return err
	}
	index, err := bench.WriteIndex("results/local", all, bench.Trends(history))
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "HTML index: %s\n", index)
	return err
}
