package engine

import (
	"context"
	"net"
	"os"
	"sync"
	"syscall"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc/test/bufconn"
)

// memNetwork connects nodes and clients in memory, so that a test can run in a synctest bubble.
type memNetwork struct{ listeners sync.Map } // address → *bufconn.Listener, while it is open

type memListener struct {
	*bufconn.Listener
	addr   net.Addr
	forget func()
}

func (l memListener) Addr() net.Addr { return l.addr }

// Close also removes the listener from the network, because bufconn allocates both buffers of a connection before it
// refuses the connection.
func (l memListener) Close() error {
	l.forget()
	return l.Listener.Close()
}

// Listen implements Network.
func (m *memNetwork) Listen(addr string) (net.Listener, error) {
	tcp, err := net.ResolveTCPAddr("tcp", addr)
	l := bufconn.Listen(128 << 10)
	m.listeners.Store(addr, l)
	return memListener{l, tcp, func() { m.listeners.CompareAndDelete(addr, l) }}, err
}

// Dial implements Network.
func (m *memNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if l, ok := m.listeners.Load(addr); ok {
		if c, err := l.(*bufconn.Listener).DialContext(ctx); err == nil || ctx.Err() != nil {
			return c, err
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
}

// use makes a node use the network.
func (m *memNetwork) use(cfg *Config) { cfg.Network = m }

// dialer makes a client use the network.
func (m *memNetwork) dialer() kgo.Opt {
	return kgo.Dialer(m.dial)
}

func (m *memNetwork) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	return m.Dial(ctx, addr)
}

// Accept reports a closed listener with the error of package net.
func (l memListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, net.ErrClosed
	}
	return c, nil
}
