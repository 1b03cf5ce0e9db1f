package backup

import (
	"errors"
	"fmt"
)

var (
	// ErrUsage means that the caller's arguments are invalid.
	ErrUsage = errors.New("usage")
	// ErrDamaged means that an object of the backup is missing, truncated or modified.
	ErrDamaged = errors.New("the backup is damaged")
	// errMissing means that the backup location has no object with the given name.
	errMissing = errors.New("the object is missing")
	// errChecksum means that the content of an object does not match its SHA-256.
	errChecksum = errors.New("checksum mismatch")
)

// Damage describes an object that is missing, truncated or modified. It matches ErrDamaged.
type Damage struct {
	Object string // the object's name in the backup location
	Cause  error
}

func (d *Damage) Error() string { return fmt.Sprintf("%v: %s: %v", ErrDamaged, d.Object, d.Cause) }
func (d *Damage) Unwrap() error { return ErrDamaged }

// usageError matches ErrUsage without adding "usage" to the message.
type usageError struct{ error }

func (usageError) Is(target error) bool { return target == ErrUsage }
func (m usageError) Unwrap() error      { return m.error }

func usage(format string, args ...any) error { return usageError{fmt.Errorf(format, args...)} }
