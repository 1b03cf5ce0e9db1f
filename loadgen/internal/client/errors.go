package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
)

// ErrUnreachable means that no broker responded, or that the topic could not be used.
var ErrUnreachable = errors.New("cannot reach the cluster")

// ErrUsage means that the user's settings are invalid.
var ErrUsage = errors.New("usage")

// ErrIncomplete means that the records could not be read to their end.
var ErrIncomplete = errors.New("reading incomplete")

// isTimeout reports whether err is a timeout or a cancellation, which does not reveal the underlying cause.
func isTimeout(err error) bool {
	if isContextError(err) {
		return true
	}
	var network net.Error
	return errors.As(err, &network) && network.Timeout()
}

// isContextError reports whether err means that a context was cancelled or has expired.
func isContextError(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// isTransient reports whether a retry may succeed, as when a broker is restarting or the cluster is not ready.
func isTransient(err error) bool {
	if answered, ok := errors.AsType[*kerr.Error](err); ok {
		return answered.Retriable
	}
	return isTimeout(err) || errors.As(err, new(*os.SyscallError))
}

// HandshakeError means that a broker is reachable, but the connection fails because of TLS, authentication or the
// protocol.
type HandshakeError struct{ error }

// Unwrap returns the cause.
func (m HandshakeError) Unwrap() error { return m.error }

// refusal is an error returned by the cluster. It matches ErrUnreachable, because the topic cannot be used, but its
// message contains only the cluster's error.
type refusal struct{ err error }

func (r refusal) Error() string        { return r.err.Error() }
func (r refusal) Is(target error) bool { return target == ErrUnreachable }
func (r refusal) Unwrap() error        { return r.err }

// Refusal returns an error that matches ErrUnreachable, but has only the text of err.
func Refusal(err error) error { return refusal{err} }

// topicError wraps the error of a failed topic operation. The optional last argument is the broker's error message.
func topicError(what string, err error, words ...string) error {
	if _, ok := errors.AsType[*kerr.Error](err); !ok {
		return fmt.Errorf("%w: %s: %w", ErrUnreachable, what, err)
	}
	if said := cmp.Or(words...); said != "" {
		return refusal{fmt.Errorf("the cluster rejected the request: %s: %w (%s)", what, err, said)}
	}
	return refusal{fmt.Errorf("the cluster rejected the request: %s: %w", what, err)}
}

// errorKindsMax limits the number of distinct error messages that the type Errors stores. Further messages are counted
// as "other".
const errorKindsMax = 16

// Errors counts how often each error message has occurred.
type Errors struct {
	mu     sync.Mutex
	counts map[string]int64 // guarded by mu
	first  string           // guarded by mu
}

// Note counts an error.
func (l *Errors) Note(err error) { l.Add(err.Error(), 1) }

// Add adds n to the count of an error message.
func (l *Errors) Add(msg string, n int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts == nil {
		l.counts, l.first = map[string]int64{}, msg
	}
	if _, ok := l.counts[msg]; !ok && len(l.counts) >= errorKindsMax {
		msg = "other"
	}
	l.counts[msg] += n
}

// Snapshot returns a copy of the error counts, and the first error message.
func (l *Errors) Snapshot() (map[string]int64, string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.counts), l.first
}

// addCode counts a message that names an error code. There are few codes, so errorKindsMax does not apply.
func (l *Errors) addCode(msg string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts == nil {
		l.counts, l.first = map[string]int64{}, msg
	}
	l.counts[msg]++
}
