package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"

	"dyno/bench"
	"dyno/bench/record"
	"dyno/cmd/internal/exitcode"
	"dyno/cmd/internal/fleet"

	"github.com/spf13/cobra"
)

// newUnpackCommand returns `dyno unpack`.
func newUnpackCommand() *cobra.Command {
	var result loadResultFlags
	cmd := &cobra.Command{
		Use:   "unpack --out DIR",
		Short: "Save the result of a command with --kubernetes from the log of its Job",
		Long: `Read the log of dyno load, compare or maxrate on Kubernetes from standard input, print it, and save the
result directory that it contains. The exit code is that of the command, or 69 if the log contains no complete result.`,
		Example: "  kubectl logs --follow job/dyno-load | dyno unpack --out load-result",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if result.out == "" {
				return usageError("want --out DIR, the directory for the result")
			}
			if err := ensureWritable(result.out); err != nil {
				return err
			}
			signal.Reset(shutdownSignals()...) // the context cannot interrupt a read of standard input
			code, err := fleet.Unpack(cmd.InOrStdin(), cmd.OutOrStdout(), result.out)
			if err != nil {
				return exitcode.Wrap(exitcode.Unavailable, err)
			}
			if files, _ := os.ReadDir(result.out); len(files) > 0 { // the log names the directory in the pod
				fmt.Fprintln(cmd.ErrOrStderr(), "saved the result in", result.out)
			}
			if code != 0 {
				return exitcode.Errorf(code, "the command exited with code %d", code)
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&result.out, "out", "", "directory for the result")
	removeStaleOutputFirst(cmd, func() error {
		if _, err := record.Open(result.out); err != nil || result.out == "" { // the files may be the user's own
			return result.removeStaleOutput()
		}
		return errors.Join(result.removeStaleOutput(), record.Forget(result.out, labFiles...))
	})
	return cmd
}

// labFiles lists the files in the result of a comparison or a search. An old verdict must not outlive a failed unpack.
var labFiles = []string{bench.VerdictFile, bench.SummaryFile, bench.JUnitFile, record.RunFile, record.BenchFile,
	record.ReportFile, "ledger.jsonl", "response.hlog"}

// resultDir returns the directory to which the command has written its result, or "" if it has written none.
func resultDir(cmd *cobra.Command) string {
	if cmd.Flag("results") == nil {
		return flagValue(cmd, "out")
	}
	root := flagValue(cmd, "results") // the root is new, so it has at most one result
	if found, _ := fs.Glob(os.DirFS(root), "*/"+record.RunFile); len(found) > 0 {
		return filepath.Join(root, filepath.Dir(found[len(found)-1]))
	}
	return ""
}

// packResult prints the result directory of a command that ended with err, and returns err.
func packResult(cmd *cobra.Command, err error) error {
	code := 0
	if err != nil {
		code = exitCode(err, nil)
	}
	packErr := fleet.Pack(cmd.OutOrStdout(), resultDir(cmd), code)
	return errors.Join(err, exitcode.Wrap(exitcode.Unavailable, packErr))
}
