package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/dialer"
)

// DialAny checks that at least one broker accepts a TCP connection, so that a wrong address fails quickly and clearly.
func DialAny(ctx context.Context, brokers []string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	errs := make(chan error, len(brokers))
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, b := range brokers {
		wg.Go(func() {
			conn, err := dialer.From(ctx)(ctx, "tcp", b)
			if err == nil {
				err = conn.Close()
			}
			errs <- err
		})
	}
	var all []string
	for range brokers {
		err := <-errs
		if err == nil {
			cancel()
			return nil
		}
		all = append(all, err.Error())
	}
	return fmt.Errorf("%w: %s", ErrUnreachable, strings.Join(all, "; "))
}

// Unreachable returns the addresses that accept no TCP connection within the timeout.
func Unreachable(ctx context.Context, addresses []string, timeout time.Duration) []string {
	list := slices.Clone(addresses)
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() {
			if DialAny(ctx, []string{address}, timeout) == nil {
				list[i] = ""
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(list, func(address string) bool { return address == "" })
}

// Ping sends one request, and explains a failure. DialAny must have succeeded.
func Ping(ctx context.Context, cl *kgo.Client, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	switch err := cl.Ping(ctx); {
	case err == nil:
		return nil
	case isTimeout(err):
		return topicError("connect", silenceError(err))
	default:
		return topicError("connect", handshakeError(err))
	}
}

func handshakeError(err error) error {
	if err == io.EOF { // io.EOF is the only client error that needs an explanation
		err = errors.New("a broker closed the connection during authentication: are the user, the password " +
			"and the TLS settings right?")
	}
	return HandshakeError{err}
}

func silenceError(timeout error) error {
	return fmt.Errorf("a broker accepts connections but does not respond; do the TLS and SASL settings match "+
		"the broker's? (%w)", timeout)
}
