//go:build linux

package main

import (
	"errors"
	"fmt"
	"syscall"

	"dyno/engine"
	"dyno/internal/exitcode"
	"dyno/wal/vfs"
)

// nodeError attaches an exit code to an error from the engine, and appends advice for the user of the command. An error
// that already has an exit code is returned unchanged.
func nodeError(err error) error {
	switch {
	case exitcode.Of(err) != 0:
		return err
	case errors.Is(err, engine.ErrConfig), errors.Is(err, engine.ErrStranger): // a restart would not help
		return exitcode.Wrap(exitcode.Usage, err)
	case errors.Is(err, syscall.EADDRINUSE):
		err = fmt.Errorf("%w; stop the process that uses the port, or choose another port", err)
	case errors.Is(err, vfs.ErrLocked):
		err = fmt.Errorf("%w; stop the dyno process that uses this directory first", err)
	}
	return exitcode.Wrap(exitcode.Unavailable, err)
}
