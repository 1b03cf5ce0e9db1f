package engine

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
)

// MutualTLS returns a configuration for Config.PeerTLS. Each node presents the certificate in pair, and requires the
// peer's certificate to be signed by an authority in pool. Host names are not verified, because nodes change their
// addresses. The transport's handshake checks the node id instead.
func MutualTLS(pair tls.Certificate, pool *x509.CertPool) *tls.Config {
	verify := func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 {
			return errors.New("the peer presented no certificate")
		}
		rest := x509.NewCertPool()
		for _, c := range s.PeerCertificates[1:] {
			rest.AddCert(c)
		}
		_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{
			Roots: pool, Intermediates: rest, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
		})
		return err
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair},
		ClientAuth: tls.RequireAnyClientCert, ClientCAs: pool, RootCAs: pool,
		InsecureSkipVerify: true, VerifyConnection: verify, // verify checks everything except the host name
	}
}
