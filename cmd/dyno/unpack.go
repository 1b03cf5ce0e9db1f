package main

import (
	"errors"
	"os/signal"

	"dyno/cmd/internal/exitcode"
	"dyno/cmd/internal/fleet"

	"github.com/spf13/cobra"
)

// newUnpackCommand returns `dyno unpack`.
func newUnpackCommand() *cobra.Command {
	var result loadResultFlags
	cmd := &cobra.Command{
		Use:   "unpack --out DIR",
		Short: "Save the result of `dyno load --kubernetes` from the log of its Job",
		Long: `Read the log of a load on Kubernetes from standard input, print it, and save the result directory that
it contains. The exit code is the exit code of the load, or 69 if the log contains no complete result.`,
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
			if err == nil && code != 0 {
				return exitcode.Errorf(code, "the load exited with code %d; its result is in %s", code, result.out)
			}
			return exitcode.Wrap(exitcode.Unavailable, err)
		},
	}
	cmd.Flags().StringVar(&result.out, "out", "", "directory for the result")
	removeStaleOutputFirst(cmd, result.removeStaleOutput)
	return cmd
}

// packResult prints the result directory of a load that ended with err, and returns err.
func packResult(cmd *cobra.Command, err error) error {
	code := 0
	if err != nil {
		code = exitCode(err, nil)
	}
	packErr := fleet.Pack(cmd.OutOrStdout(), cmd.Flag("out").Value.String(), code)
	return errors.Join(err, exitcode.Wrap(exitcode.Unavailable, packErr))
}
