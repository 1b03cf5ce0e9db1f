package main

import (
	"fmt"

	"dyno/cmd/internal/exitcode"

	"github.com/spf13/cobra"
)

// usageError returns an error about invalid flags or arguments.
func usageError(format string, args ...any) error {
	return exitcode.Errorf(exitcode.Usage, format, args...)
}

func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		got := fmt.Sprintf(", got %q", args[0])
		if cmd.Flags().Changed("sasl") { // the argument may be part of a password, so do not print it
			got = ""
		}
		return usageError("%s takes flags only%s; see: %s --help", cmd.CommandPath(), got, cmd.CommandPath())
	}
	return nil
}

// noZeros rejects an explicit zero for the named flags, because a zero in a configuration struct means "use the
// default".
func noZeros(cmd *cobra.Command, names ...string) error {
	for _, name := range names {
		if f := cmd.Flags().Lookup(name); f.Changed && (f.Value.String() == "0" || f.Value.String() == "0s") {
			return usageError("--%s %s: want more than 0", name, f.Value)
		}
	}
	return nil
}
