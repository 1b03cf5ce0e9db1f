package peers

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"

	"dyno/internal/tlsconn"
)

// tlsHandshake is the first byte of a TLS connection (RFC 8446 section 5.1).
const tlsHandshake = 22

// connect connects to the peer port of another node. If plaintext is allowed, it connects again without TLS to a node
// that closes the connection during the handshake, as a node without TLS does.
func (c *Config) connect(ctx context.Context, addr string) (net.Conn, error) {
	nc, err := c.Network.Dial(ctx, addr)
	if err != nil || c.TLS == nil {
		return nc, err
	}
	config := c.TLS
	if host, _, err := net.SplitHostPort(addr); err == nil && config.ServerName == "" {
		config = config.Clone()
		config.ServerName = host
	}
	secured := tlsconn.Client(nc, config)
	if err = secured.HandshakeContext(ctx); err == nil {
		secured.Follow(c.Trust, nil)
		return secured, nil
	}
	_ = nc.Close()
	if c.Plaintext && closedByPeer(err) {
		return c.Network.Dial(ctx, addr)
	}
	return nil, err
}

func closedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// secure returns the connection from which a peer's protocol is read. The argument holds the first bytes of an incoming
// connection.
func (c *Config) secure(first *peeked) (*peeked, error) {
	switch {
	case c.TLS != nil && first.left[0] == tlsHandshake && string(first.left) != greetingMagic:
		return c.acceptTLS(first)
	case c.TLS == nil || c.Plaintext:
		return first, nil
	}
	return nil, errors.New("the connection does not use TLS")
}

// refusedBytesMax limits what is read and discarded from a peer whose certificate has been refused.
const refusedBytesMax = 4 * greetingBytesMax

func (c *Config) acceptTLS(nc net.Conn) (*peeked, error) {
	secured := tlsconn.Server(nc, c.TLS)
	p, err := peek(secured)
	if err == nil {
		secured.Follow(c.Trust, nil)
		return p, nil
	}
	if c.Trust.LogRefusal(nc.RemoteAddr().String(), err) != nil {
		// In TLS 1.3, the peer writes its greeting before it reads our alert. If we closed first, that write could
		// fail, and the peer would not learn the reason. The connection's deadline limits the wait.
		_, _ = io.CopyN(io.Discard, nc, refusedBytesMax)
	}
	return nil, err
}
