package main

import (
	"errors"
	"fmt"
	"os"

	"dyno/bench/record"
	"dyno/internal/exitcode"
	"dyno/loadgen"

	"github.com/spf13/cobra"
)

// loadResultFlags holds the flags of `dyno load` that decide how the result is printed, saved and judged.
type loadResultFlags struct {
	out  string
	json bool
}

func (fl *loadResultFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&fl.out, "out", "",
		"directory for the histograms, the time series, and the result in JSON and Prometheus format")
	f.BoolVar(&fl.json, "json", false, "print one JSON object (dyno.load/1) on standard output")
}

// removeStaleOutput removes the files of an earlier load run from the --out directory.
func (fl *loadResultFlags) removeStaleOutput() error {
	if fl.out == "" {
		return nil
	}
	return record.Forget(fl.out, loadgen.Files()...)
}

// run runs the load generator and reports the result.
func (fl *loadResultFlags) run(cmd *cobra.Command, cfg loadgen.Config, generate generator) error {
	if fl.out != "" {
		if err := ensureWritable(fl.out); err != nil {
			return exitcode.Wrap(exitcode.Usage, err)
		}
	}
	report, done := loadgen.NewProgress(cmd.ErrOrStderr(), stderrIsTerminal())
	cfg.Progress = report
	cfg.Events = true
	r, err := generate(cmd.Context(), cfg)
	done()
	var werr error
	if r != nil {
		werr = writeLoad(cmd, r, fl)
		if v := r.Violation(); v != "" { // a violated guarantee takes precedence over all other errors
			return exitcode.Wrap(exitcode.Violation, errors.Join(fmt.Errorf("violation: %s", v), err, werr))
		}
		if missing := r.Incomplete(); missing != "" {
			err = errors.Join(err,
				fmt.Errorf("%s; add --consumers, lower the rate, or increase the retention", missing))
		}
	}
	if errors.Is(err, loadgen.ErrUsage) {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	return exitcode.Wrap(exitcode.Unavailable, errors.Join(err, werr))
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

// writeLoad prints the result before it writes the files, so that a full disk does not lose the verdict.
func writeLoad(cmd *cobra.Command, r *loadgen.Result, fl *loadResultFlags) error {
	err := printLoad(cmd, r, fl)
	if fl.out != "" {
		err = errors.Join(err, r.WriteDir(fl.out))
	}
	return err
}

func printLoad(cmd *cobra.Command, r *loadgen.Result, fl *loadResultFlags) error {
	if !fl.json {
		return r.WriteText(cmd.OutOrStdout())
	}
	raw, err := r.JSON()
	if err == nil {
		_, err = cmd.OutOrStdout().Write(raw)
	}
	return err
}
