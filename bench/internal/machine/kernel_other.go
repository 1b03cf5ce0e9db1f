//go:build !linux

package machine

import (
	"errors"
	"os"
)

// The lab runs only on Linux. These stubs let the package compile on other systems, where results can still be read.

func allocate(*os.File, int64) error { return errors.ErrUnsupported }

func datasync(f *os.File) error { return f.Sync() }

func syncFS(f *os.File) error { return f.Sync() }

func memoryMiB() int64 { return 0 }
