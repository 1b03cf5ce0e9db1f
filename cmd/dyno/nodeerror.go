//go:build linux

package main

import (
	"errors"
	"fmt"
	"syscall"

	"dyno/engine"
	"dyno/wal/vfs"
)

// nodeError gives an error of the engine its exit code, and the way out where
// the engine cannot know it.
func nodeError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, engine.ErrConfig), errors.Is(err, engine.ErrStranger): // another start would not help
		return &exitError{exitUsage, err}
	case errors.Is(err, syscall.EADDRINUSE):
		err = fmt.Errorf("%w; stop the process that has the port, or choose another port", err)
	case errors.Is(err, vfs.ErrLocked):
		err = fmt.Errorf("%w; stop the dyno that uses this directory first", err)
	}
	return &exitError{exitUnavailable, err}
}
