package main

import (
	"cmp"
	"errors"
	"fmt"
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
	if code == exitcode.Usage && len(args) > 0 && args[0] == "bisect" && slices.Contains(args, "--step") {
		return exitAbort
	}
	return code
}

// exitSLO is the exit code of a load that missed a limit of --slo.
const exitSLO = 4

// loadError returns the error and the exit code of a load. The cases are in the order of their precedence.
func loadError(outcome *bench.LoadOutcome, err error) error {
	switch {
	case outcome.Violation != "":
		return exitcode.Wrap(exitcode.Violation, errors.Join(fmt.Errorf("violation: %s", outcome.Violation), err))
	case errors.Is(err, loadgen.ErrUsage):
		return exitcode.Wrap(exitcode.Usage, err)
	case err != nil:
		return exitcode.Wrap(exitcode.Unavailable, err)
	case outcome.Missed() != "":
		return exitcode.Errorf(exitSLO, "SLO missed: %s", outcome.Missed())
	}
	return nil
}
