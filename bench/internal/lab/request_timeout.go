package lab

import (
	"context"
	"errors"
	"net"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// requestTimeoutOpts returns the options with which one producer gives up a request after the timeout. The broker gets
// half of that time to answer. The options exclude TLS.
func requestTimeoutOpts(timeout time.Duration, dial dialFunc) []kgo.Opt {
	b := &reconnectBackoff{dial: dial, pause: timeout / 2, until: map[string]time.Time{}}
	return []kgo.Opt{kgo.ProduceRequestTimeout(timeout / 2), kgo.RequestTimeoutOverhead(timeout / 2),
		kgo.WithHooks(b), kgo.Dialer(b.connect)}
}

// reconnectBackoff refuses to connect to a broker for a while after a request to that broker has timed out. All
// requests to a frozen broker then fail together. Otherwise franz-go waits for two handshakes for each queued request,
// one after the other, before the partitions can move to their new leaders.
type reconnectBackoff struct {
	dial  dialFunc
	pause time.Duration

	mu    sync.Mutex
	until map[string]time.Time // by the address of the broker
}

// OnBrokerRead implements kgo.HookBrokerRead.
func (b *reconnectBackoff) OnBrokerRead(m kgo.BrokerMetadata, _ int16, _ int, _, _ time.Duration, err error) {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.until[net.JoinHostPort(m.Host, strconv.Itoa(int(m.Port)))] = time.Now().Add(b.pause)
	}
}

func (b *reconnectBackoff) connect(ctx context.Context, network, address string) (net.Conn, error) {
	b.mu.Lock()
	until := b.until[address]
	b.mu.Unlock()
	if time.Now().Before(until) {
		return nil, &net.OpError{Op: "dial", Net: network, Err: errors.New("a request to the broker has timed out")}
	}
	return b.dial(ctx, network, address)
}
