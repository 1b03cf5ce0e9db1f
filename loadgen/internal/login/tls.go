package login

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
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

	packed *sealed // set by Unpack; replaces the files
}

// certificates holds the contents of the files of a TLS, converted to unencrypted PEM.
type certificates struct {
	CAs   []byte   // empty selects the system's CAs
	Pairs [][]byte // each is a client's certificate chain and its key
}

// On reports whether TLS is enabled.
func (t *TLS) On() bool { return *t != TLS{} }

// Load reads the certificate files and returns the TLS configuration.
func (t *TLS) Load() (*tls.Config, error) {
	c, err := t.read()
	if err != nil {
		return nil, err
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: t.ServerName}
	if t.CA != "" {
		cfg.RootCAs = x509.NewCertPool()
		cfg.RootCAs.AppendCertsFromPEM(c.CAs)
	}
	for _, text := range c.Pairs {
		pair, err := tls.X509KeyPair(text, text)
		if err != nil {
			return nil, fmt.Errorf("failed to load the TLS client certificate: %w", err)
		}
		cfg.Certificates = append(cfg.Certificates, pair)
	}
	return cfg, nil
}

// read reads and checks the CAs and the client certificate.
func (t *TLS) read() (c certificates, err error) {
	if t.packed != nil {
		return t.packed.Certificates, nil
	}
	if t.CA != "" {
		if c.CAs, err = t.readCAs(); err != nil {
			return c, fmt.Errorf("failed to load the TLS CA: %w", err)
		}
	}
	if t.Cert != "" {
		if c.Pairs, err = t.readPairs(); err != nil {
			return c, fmt.Errorf("failed to load the TLS client certificate: %w", err)
		}
	}
	return c, nil
}

// readCAs returns only the certificates of t.CA. A private key in the same file must not reach other machines.
func (t *TLS) readCAs() ([]byte, error) {
	text, err := textfile.ReadPEM(t.CA)
	if err != nil {
		return nil, err
	}
	var cas []byte
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			cas = append(cas, pem.EncodeToMemory(block)...)
		}
	}
	if !x509.NewCertPool().AppendCertsFromPEM(cas) {
		return nil, fmt.Errorf("%s contains no PEM certificate", t.CA)
	}
	return cas, nil
}

func (t *TLS) readPairs() ([][]byte, error) {
	pair, err := textfile.KeyPair(t.Cert, t.Key)
	if err != nil {
		return nil, err
	}
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
	for _, der := range pair.Certificate {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return [][]byte{text}, err
}
