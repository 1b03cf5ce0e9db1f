package main

import (
	"errors"
	"fmt"
	"text/tabwriter"

	"dyno/bench"
	"dyno/bench/record"

	"github.com/spf13/cobra"
)

// newReportCommand is `dyno report`.
func newReportCommand() *cobra.Command {
	var against, svg, chart string
	cmd := &cobra.Command{
		Use:   "report [DIR]",
		Short: "Draw a result's report.html again, or list the results",
		Long: `Draw report.html of the result in DIR again: its answer, whether records are safe, whether its speed can be compared with
other days, and every figure behind that. With --against: also what differs from another result, in settings, machine and CPU time.
With --svg: write a chart of throughput over time to a file of its own instead, for light and dark pages.
Without DIR: list the results below results and results/local with their figures, oldest first, draw the reports that are missing,
and write the same list with links to results/local/index.html, and results/INDEX.jsonl anew.`,
		Example: `  dyno report
  dyno report results/local/20261123.01-produce
  dyno report results/local/20261123.02-produce --against results/local/20261123.01-produce
  dyno report results/local/20261123.02-produce --svg throughput.svg`,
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
					return usageError("--against needs the result to draw: dyno report DIR --against OTHER")
				}
				return reportError(listResults(cmd))
			}
			path, err := bench.WriteReportAgainst(args[0], against)
			return printPath(cmd, path, err)
		},
	}
	cmd.Flags().StringVar(&against, "against", "", "directory of another result to show the differences from")
	cmd.Flags().StringVar(&svg, "svg", "", "write a chart of throughput over time to this SVG file")
	cmd.Flags().StringVar(&chart, "chart", "", "with --svg: the row of an experiment to draw (default the first)")
	return cmd
}

// printPath prints the path of a file that was drawn from a result, or returns the error of drawing it.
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
	switch {
	case err == nil:
		return nil
	case errors.Is(err, record.ErrNotResult), errors.Is(err, bench.ErrNoChart):
		return &exitError{exitUsage, err}
	}
	return &exitError{exitUnavailable, err}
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
	if len(all) > 0 {
		fmt.Fprintln(t, "result\tverdict\trecords/s\tp99\tworse by\twhat it says")
	}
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
	if len(all) == 0 {
		fmt.Fprintln(t, noResults)
		return t.Flush()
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
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "with links: %s\n", index)
	return err
}
