package engine

import (
	"crypto/tls"
	"crypto/x509"

	"dyno/internal/tlsconn"
)

// MutualTLS returns a configuration for Config.PeerTLS. Each node presents the certificate in pair, and requires the
// peer's certificate to be signed by an authority in pool. Host names are not verified, because nodes change their
// addresses. The transport's handshake checks the node id instead.
func MutualTLS(pair tls.Certificate, pool *x509.CertPool) *tls.Config {
	c := tlsconn.Mutual(func() (*tls.Certificate, *x509.CertPool) { return &pair, pool })
	c.Certificates = []tls.Certificate{pair}
	c.ClientCAs = pool
	c.RootCAs = pool
	return c
}
