package login

import (
	"crypto/tls"
	"fmt"

	"dyno/internal/textfile"
)

// TLS configures the trusted CAs and the client certificate. Setting any field enables TLS.
type TLS struct {
	Enable bool   // enables TLS with the system's CAs if no other field is set
	CA     string // PEM file of the CAs to trust instead of the system's CAs
	// Cert and Key are the PEM files of the client certificate and its key. Set both or neither. They may be the same
	// file.
	Cert, Key  string
	ServerName string // name to verify in broker certificates instead of the broker's address
}

// On reports whether TLS is enabled.
func (t *TLS) On() bool { return *t != TLS{} }

// Load reads the certificate files and returns the TLS configuration.
func (t *TLS) Load() (*tls.Config, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: t.ServerName}
	if t.CA != "" {
		pool, err := textfile.Certificates(t.CA)
		if err != nil {
			return nil, fmt.Errorf("failed to load the TLS CA: %w", err)
		}
		cfg.RootCAs = pool
	}
	if t.Cert != "" {
		pair, err := textfile.KeyPair(t.Cert, t.Key)
		if err != nil {
			return nil, fmt.Errorf("failed to load the TLS client certificate: %w", err)
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	return cfg, nil
}
