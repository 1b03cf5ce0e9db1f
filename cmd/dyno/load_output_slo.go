package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"dyno/bench"
	"dyno/bench/record"
	"dyno/cmd/internal/exitcode"
	"dyno/loadgen"

	"github.com/spf13/cobra"
)

// loadResultFlags holds the flags of `dyno load` that decide how the result is printed, saved and judged.
type loadResultFlags struct {
	out  string
	json bool

	stopAfter time.Duration
	metrics   string
}

func (fl *loadResultFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&fl.out, "out", "",
		"directory for report.html, summary.md, junit.xml, bench.txt, the histograms and the time series")
	f.DurationVar(&fl.stopAfter, "slo-stop-after", 0,
		"end the load early, and keep its result, once a limit of --slo has been missed in every second for this long")
	f.StringVar(&fl.metrics, "metrics", "",
		"serve Prometheus metrics during the load on this host:port, or on this port of the loopback interface")
	f.BoolVar(&fl.json, "json", false, "print one JSON object (dyno.load/1) on standard output")
}

// removeStaleOutput removes the files of an earlier load run from the --out directory.
func (fl *loadResultFlags) removeStaleOutput() error {
	if fl.out == "" {
		return nil
	}
	return record.Forget(fl.out, bench.LoadFiles()...)
}

// limits parses --slo, and rejects a limit that the load cannot measure.
func (fl *loadResultFlags) limits(cmd *cobra.Command, cfg *loadgen.Config) (limits []bench.LoadLimit, _ error) {
	if cmd.Flags().Changed("slo") && cmd.Flags().Lookup("read").Value.String() == "true" {
		return nil, usageError("--read sends nothing: omit --slo, or follow live traffic with --producers 0")
	}
	texts := cfg.Limits
	if cmd.Flags().Changed("slo-stop-after") && (len(texts) == 0 || fl.stopAfter < time.Second) {
		return nil, usageError("--slo-stop-after %v: want at least 1s, and a limit such as --slo p99=50ms",
			fl.stopAfter)
	}
	for _, list := range texts {
		for text := range strings.SplitSeq(list, ",") {
			limit, err := bench.ParseLoadLimit(text, cfg)
			if err != nil {
				return nil, exitcode.Wrap(exitcode.Usage, err)
			}
			limits = append(limits, limit)
		}
	}
	return limits, nil
}

// run runs the load generator and reports the result.
func (fl *loadResultFlags) run(cmd *cobra.Command, cfg loadgen.Config, generate generator) error {
	limits, err := fl.limits(cmd, &cfg)
	if err != nil {
		return err
	}
	if fl.out != "" {
		if err := ensureWritable(fl.out); err != nil {
			return exitcode.Wrap(exitcode.Usage, err)
		}
	}
	if fl.stopAfter > 0 {
		cfg.Watch = bench.GuardLoad(limits, fl.stopAfter)
	}
	if fl.metrics != "" {
		metrics, err := loadgen.ServeMetrics(fl.metrics)
		if err != nil {
			return exitcode.Wrap(exitcode.Usage, err)
		}
		defer func() { _ = metrics.Close() }() // the result does not depend on the last scrape
		fmt.Fprintln(cmd.ErrOrStderr(), "metrics:", metrics.URL())
		cfg.Watch = observed(metrics, cfg.Watch)
	}
	report, done := loadgen.NewProgress(cmd.ErrOrStderr(), stderrIsTerminal())
	cfg.Progress = report
	cfg.Events = true
	r, err := generate(cmd.Context(), cfg)
	done()
	if r == nil {
		return loadError(nil, err)
	}
	if v := r.Detail.Verification; r.Incomplete() != "" && v.Compacted+v.Pending == 0 {
		more := "add --consumers"
		if cfg.Consumers > 0 {
			more = "raise --consumers"
		}
		err = errors.Join(err, fmt.Errorf("%s; %s, lower the rate, or increase the retention", r.Incomplete(), more))
	}
	outcome := bench.JudgeLoad(r, limits, err)
	// The result is printed before the files are written, so that a full disk does not lose the verdict.
	err = fl.print(cmd, r, outcome)
	if fl.out != "" {
		err = errors.Join(err, bench.WriteLoad(fl.out, r, outcome))
	}
	return loadError(outcome, err)
}

// observed returns a function for loadgen.Config.Watch that updates the metrics, and then calls guard unless it is nil.
func observed(metrics *loadgen.Metrics, guard func(*loadgen.Second) string) func(*loadgen.Second) string {
	return func(sec *loadgen.Second) string {
		metrics.Observe(sec)
		if guard == nil {
			return ""
		}
		return guard(sec)
	}
}

// ensureWritable creates dir and checks that it is writable. Otherwise a bad directory would be noticed only at the end
// of the run, when the results are saved.
func ensureWritable(dir string) error {
	err := os.MkdirAll(dir, 0o755)
	if err != nil {
		return usageError("--out: %v", err)
	}
	f, err := os.CreateTemp(dir, ".probe-*")
	if err != nil {
		return usageError("--out: %v", err)
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

func (fl *loadResultFlags) print(cmd *cobra.Command, r *loadgen.Result, outcome *bench.LoadOutcome) error {
	if !fl.json {
		err := cmp.Or(r.WriteText(cmd.OutOrStdout()), outcome.WriteLimits(cmd.OutOrStdout()))
		if v := outcome.Verdict(); err == nil && v.ExitCode == 0 { // any other verdict is the command's error
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "\nOK: %s\n", v.Headline)
		}
		return err
	}
	raw, err := r.JSON()
	if err == nil {
		_, err = cmd.OutOrStdout().Write(raw)
	}
	return err
}
