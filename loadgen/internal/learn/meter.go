package learn

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"dyno/internal/sleep"
)

var errBudget = errors.New("the limit of --max-bytes is reached")

// meter counts the bytes that all connections receive, and fails every read beyond a limit.
type meter struct {
	rate  float64 // bytes per second
	began time.Time

	mu       sync.Mutex // guards the remaining fields
	limit    int64
	used     int64
	reserved int64 // by reads in progress
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// wrap returns a dial function whose connections are metered.
func (m *meter) wrap(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if m.left() <= 0 {
			return nil, errBudget
		}
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &meteredConn{conn, m}, nil
	}
}

func (m *meter) received() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.used
}

func (m *meter) left() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.limit - m.used
}

// restrict allows only n more bytes until the returned function is called.
func (m *meter) restrict(n int64) (lift func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	whole := m.limit
	m.limit = min(whole, m.used+n)
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.limit = whole
	}
}

// pace waits until the bytes received so far are within the rate. Waiting inside a read would cause request timeouts.
func (m *meter) pace(ctx context.Context) error {
	due := time.Duration(min(float64(m.received())/m.rate, 1e9) * float64(time.Second))
	if wait := due - time.Since(m.began); wait > 0 {
		sleep.For(ctx, wait)
	}
	return ctx.Err()
}

type meteredConn struct {
	net.Conn
	m *meter
}

// readMax limits one read, so that a read in progress reserves little of the limit.
const readMax = 16 << 10

// Read implements net.Conn.
func (c *meteredConn) Read(p []byte) (int, error) {
	m := c.m
	m.mu.Lock()
	may := max(min(int64(len(p)), readMax, m.limit-m.used-m.reserved), 0)
	m.reserved += may
	m.mu.Unlock()
	if may == 0 && len(p) > 0 {
		return 0, errBudget
	}
	n, err := c.Conn.Read(p[:may])
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reserved, m.used = m.reserved-may, m.used+int64(n)
	return n, err
}
