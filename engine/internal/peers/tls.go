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

// Dial connects to the peer port of another node. If plaintext is allowed, it connects again without TLS to a node that
// closes the connection during the handshake, as a node without TLS does.
func (p *Peers) Dial(ctx context.Context, addr string) (net.Conn, error) {
	nc, err := p.cfg.Network.Dial(ctx, addr)
	if err != nil || p.cfg.TLS == nil {
		return nc, err
	}
	config := p.cfg.TLS
	if host, _, err := net.SplitHostPort(addr); err == nil && config.ServerName == "" {
		config = config.Clone()
		config.ServerName = host
	}
	c := tlsconn.Client(nc, config)
	if err = c.HandshakeContext(ctx); err == nil {
		return c, nil
	}
	_ = nc.Close()
	if p.cfg.Plaintext && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)) {
		return p.cfg.Network.Dial(ctx, addr)
	}
	return nil, err
}

// secure returns the connection from which a peer's protocol is read. The argument holds the first bytes of an incoming
// connection. The result is nil if the connection lacks TLS although TLS is required.
func (c *Config) secure(first *peeked) net.Conn {
	switch {
	case c.TLS != nil && first.left[0] == tlsHandshake:
		return tlsconn.Server(first, c.TLS)
	case c.TLS == nil || c.Plaintext:
		return first
	}
	return nil
}
