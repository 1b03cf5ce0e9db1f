package vfs

import (
	"errors"
	"syscall"
)

var (
	// ErrLocked means that the lock is already held, by this process or by another process.
	ErrLocked = errors.New("vfs: the lock is already held")
	// ErrPowerCut is returned for every modification of a Mem after Freeze or PowerCut.
	ErrPowerCut = errors.New("vfs: the power is cut")
)

// NoDescriptor reports whether err means that the process or the system has too many open files. Such an error is
// temporary and does not indicate a disk failure.
func NoDescriptor(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}
