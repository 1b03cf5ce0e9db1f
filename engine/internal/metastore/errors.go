package metastore

import (
	"errors"
	"fmt"
	"slices"

	"dyno/engine/admin"
	"dyno/engine/metadata"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
)

// errPeerStopped means that the node that received a request is stopping.
var errPeerStopped = errors.New("the controller is stopping")

// ErrorKind pairs an error with the admin.Kind that represents the error in a response to another node.
type ErrorKind struct {
	Err  error
	Kind admin.Kind
}

// proposalErrors maps the errors of a Raft proposal to their kinds. Encoding and decoding both use the first match.
var proposalErrors = []ErrorKind{
	{replica.ErrNotLeader, admin.NotLeader},
	{replica.ErrOverloaded, admin.Overloaded},
	{replica.ErrDropped, admin.Overloaded},
	{replica.ErrTimeout, admin.Timeout},
	{replica.ErrStopped, admin.Stopped},
	{replica.ErrDamaged, admin.Stopped}, // the sender retries with the next controller
	{replica.ErrDiskFull, admin.DiskFull},
	{multiraft.ErrTooLarge, admin.TooLarge},
}

// StartingError returns the error for a request that arrives while the node is still starting. The sender retries.
func (s *Store) StartingError() error {
	return &admin.Error{Kind: admin.NotLeader, Text: fmt.Sprintf("node %d is starting", s.Node)}
}

// EncodeError converts err, which may be nil, to a response for another node. It recognizes the errors of the metadata,
// the errors of a Raft proposal, and any additional errors that the caller passes.
func (s *Store) EncodeError(err error, more ...ErrorKind) error {
	if err == nil {
		return nil
	}
	if code := metadata.CodeOf(err); code != 0 {
		return &admin.Error{Kind: admin.Refused, Code: int(code), Text: err.Error()}
	}
	for _, k := range slices.Concat(proposalErrors, more) {
		if errors.Is(err, k.Err) {
			out := &admin.Error{Kind: k.Kind, Text: err.Error()}
			if k.Kind == admin.NotLeader {
				out.Leader = s.Controller()
			}
			return out
		}
	}
	return err
}

// DecodeError reverses EncodeError, so that errors.Is works on the response of another node.
func DecodeError(err error, more ...ErrorKind) error {
	remote, ok := errors.AsType[*admin.Error](err)
	switch {
	case !ok:
		return err
	case remote.Kind == admin.Refused:
		return WithText(metadata.Code(remote.Code).Err(), remote.Text)
	case remote.Kind == admin.Stopped:
		return fmt.Errorf("%w: %s", errPeerStopped, remote.Text)
	}
	for _, k := range slices.Concat(proposalErrors, more) {
		if remote.Kind == k.Kind {
			return WithText(k.Err, remote.Text)
		}
	}
	return err
}

// WithText returns an error that wraps err, but whose message is only the given text.
func WithText(err error, text string) error { return &textError{text, err} }

type textError struct {
	text string
	err  error
}

func (e *textError) Error() string { return e.text }
func (e *textError) Unwrap() error { return e.err }
