//go:build linux

package main

import (
	"errors"
	"fmt"
	"syscall"

	"dyno/cmd/internal/exitcode"
	"dyno/engine"
	"dyno/engine/ids"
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

// errRemoved ends a node that an operator has removed. Its exit code tells a supervisor not to restart the node.
var errRemoved = usageError("it was removed from the cluster")

// failureError returns the error of a node that has stopped by itself after it had started.
func failureError(node ids.NodeID, cause error) error {
	if errors.Is(cause, engine.ErrStranger) {
		return fmt.Errorf("node %d has stopped: %w", node, errRemoved)
	}
	return nodeError(fmt.Errorf("node %d failed: %w", node, cause))
}
