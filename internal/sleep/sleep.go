// Package sleep provides a sleep that a context can cancel, and a mutex whose holder may sleep.
package sleep

import (
	"context"
	"time"

	"dyno/internal/waits"
)

// For waits until d has passed or ctx has ended. It returns false if ctx has ended.
func For(ctx context.Context, d time.Duration) bool {
	if d > 0 { // under testing/synctest, timers that expire at once can crash the race detector
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// Mutex is a lock whose holder may wait for a timer, directly or through another goroutine such as the WAL's flusher.
// Unlike a sync.Mutex, it lets the clock of testing/synctest advance while another goroutine waits for the lock.
type Mutex chan struct{}

// NewMutex returns an unlocked Mutex.
func NewMutex() Mutex { return make(Mutex, 1) }

// Lock waits until the mutex is free, and takes it.
func (m Mutex) Lock() {
	m <- struct{}{}
	waits.Locked(m, true)
}

// TryLock takes the mutex if it is free, and reports whether it did.
func (m Mutex) TryLock() bool {
	select {
	case m <- struct{}{}:
		waits.Locked(m, false)
		return true
	default:
		return false
	}
}

// LockUnless is like Lock, but gives up and returns the context's error when ctx ends.
func (m Mutex) LockUnless(ctx context.Context) error {
	select {
	case m <- struct{}{}:
		waits.Locked(m, true)
		if ctx.Err() != nil {
			m.Unlock()
			return ctx.Err()
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Unlock releases the mutex.
func (m Mutex) Unlock() {
	waits.Unlocked(m)
	<-m
}
