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
// connection. The result is nil if the connection lacks TLS although TLS is required.
func (c *Config) secure(first *peeked) net.Conn {
	switch {
	case c.TLS != nil && first.left[0] == tlsHandshake && string(first.left) != greetingMagic:
		return tlsconn.Server(first, c.TLS)
	case c.TLS == nil || c.Plaintext:
		return first
	}
	return nil
}
