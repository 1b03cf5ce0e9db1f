package main

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"dyno/bench"
	"dyno/cmd/internal/exitcode"
	"dyno/internal/textfile"
	"dyno/loadgen"
)

// exitAbort is the exit code that makes `git bisect run` stop. Package exitcode has the codes that all commands share.
const exitAbort = 128

// loggedError is an error that the command has already written to its log, so it is not printed again.
type loggedError struct{ error }

func (e loggedError) Unwrap() error { return e.error }

// oneLine formats err as a single line. Joined errors would otherwise span several lines. The error may quote a
// broker or an agent, so control characters are replaced.
func oneLine(err error) string {
	lines := strings.FieldsFunc(err.Error(), func(r rune) bool { return r == '\n' || r == '\r' })
	return textfile.Printable(strings.Join(lines, "; "))
}

// exitCode returns the exit code for err. An error without a code, such as an error from cobra, counts as a usage
// error. `git bisect run` reads exit codes 1 to 127 as a verdict on the commit, so a usage error in
// `dyno bisect --step` becomes exitAbort.
func exitCode(err error, args []string) int {
	code := cmp.Or(exitcode.Of(err), exitcode.Usage)
	bisectStep := len(args) > 0 && args[0] == "bisect" && slices.Contains(args, "--step")
	if code == exitcode.Usage && bisectStep {
		return exitAbort
	}
	return code
}

// loadError returns the error and the exit code of a load. The outcome is nil if the load has no result. err is the
// error of such a load, or else the error of saving the result.
func loadError(outcome *bench.LoadOutcome, err error) error {
	code := exitcode.Unavailable
	if outcome == nil && errors.Is(err, loadgen.ErrUsage) {
		code = exitcode.Usage
	} else if outcome != nil {
		if v := outcome.Verdict(); v.ExitCode != 0 {
			if err == nil || v.ExitCode == exitcode.Violation {
				code = v.ExitCode
			}
			err = errors.Join(errors.New(v.Headline), err)
		}
	}
	return exitcode.Wrap(code, err)
}
