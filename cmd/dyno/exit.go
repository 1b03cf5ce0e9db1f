package main

import (
	"fmt"
	"strings"

	"dyno/cmd/internal/exitcode"
	"dyno/internal/textfile"

	"github.com/spf13/cobra"
)

// exitAbort is the exit code that makes `git bisect run` stop. Package exitcode has the codes that all commands share.
const exitAbort = 128

// usageError returns an error about invalid flags or arguments.
func usageError(format string, args ...any) error {
	return exitcode.Errorf(exitcode.Usage, format, args...)
}

// loggedError is an error that the command has already written to its log, so it is not printed again.
type loggedError struct{ error }

func (e loggedError) Unwrap() error { return e.error }

// oneLine formats err as a single line. Joined errors would otherwise span several lines. The error may quote a
// broker or an agent, so control characters are replaced.
func oneLine(err error) string {
	lines := strings.FieldsFunc(err.Error(), func(r rune) bool { return r == '\n' || r == '\r' })
	return textfile.Printable(strings.Join(lines, "; "))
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
