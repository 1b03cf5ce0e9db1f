// Package exitcode attaches an exit code of the dyno command to an error. The packages that implement the commands use
// it to classify a failure where they detect it. Only cmd/dyno ends the process.
//
// Attaching a code changes neither the text of an error nor the result of errors.Is and errors.As. If an error has
// several codes, the outermost code applies.
package exitcode

import (
	"errors"
	"fmt"
)

// The exit codes that all commands share. Usage and Unavailable come from sysexits.h.
const (
	Violation   = 1  // the system under test or the checked data is faulty
	Usage       = 64 // the flags or the configuration are invalid
	Unavailable = 69 // the command could not reach a cluster or could not run
)

type codedError struct {
	error
	code int
}

func (e *codedError) Unwrap() error { return e.error }

// Wrap attaches code to err. It returns nil if err is nil.
func Wrap(code int, err error) error {
	if err == nil {
		return nil
	}
	return &codedError{err, code}
}

// Errorf is like fmt.Errorf, and attaches code to the error.
func Errorf(code int, format string, args ...any) error {
	return Wrap(code, fmt.Errorf(format, args...))
}

// Of returns the code that is attached to err, or 0 if there is none.
func Of(err error) int {
	if e, ok := errors.AsType[*codedError](err); ok {
		return e.code
	}
	return 0
}
