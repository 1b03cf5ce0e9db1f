package login

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// TLS configures the trusted CAs and the client certificate. Setting any field enables TLS.
type TLS struct {
	Enable bool // enables TLS with the system's CAs if no other field is set
	// CA locates the CAs to trust instead of the system's CAs: a PEM, DER, JKS or PKCS #12 file, or a directory of such
	// files. The value properties:KEY selects the PEM text of a setting in Properties.
	CA string
	// Cert and Key locate the client certificate and its key, in the same way as CA. Set both or neither. For a key
	// store, both are the same file.
	Cert, Key  string
	ServerName string // name to verify in broker certificates instead of the broker's address
	// AnyName accepts a broker certificate for any host name, unless ServerName is set. The certificate must still be
	// signed by a trusted CA.
	AnyName bool `json:",omitempty"`
	// Properties is the client.properties file that contains the passwords of CA, Cert and Key, or their PEM text.
	Properties string `json:",omitempty"`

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
	if t.AnyName && t.ServerName == "" { // crypto/tls can only skip both checks, so verifyChain repeats one of them
		cfg.InsecureSkipVerify, cfg.VerifyConnection = true, verifyChain(cfg.RootCAs)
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

// verifyChain returns a check that one of the CAs signed the broker's certificate. nil selects the system's CAs.
func verifyChain(roots *x509.CertPool) func(tls.ConnectionState) error {
	return func(state tls.ConnectionState) error {
		opts := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
		for _, cert := range state.PeerCertificates[1:] { // on a client, the list is never empty
			opts.Intermediates.AddCert(cert)
		}
		_, err := state.PeerCertificates[0].Verify(opts)
		return err
	}
}

// read reads and checks the CAs and the client certificate.
func (t *TLS) read() (c certificates, err error) {
	if t.packed != nil {
		return t.packed.Certificates, nil
	}
	p := new(properties)
	if t.Properties != "" {
		if p, err = readProperties(t.Properties); err != nil {
			return c, err
		}
	}
	if t.CA != "" {
		if c.CAs, err = readCAs(t.CA, p); err != nil {
			return c, fmt.Errorf("failed to load the TLS CA: %w", err)
		}
	}
	if t.Cert != "" {
		if c.Pairs, err = readPairs(t.Cert, t.Key, p); err != nil {
			return c, fmt.Errorf("failed to load the TLS client certificate: %w", err)
		}
	}
	return c, nil
}

// readCAs returns only the certificates at a location. A private key in the same file must not reach other machines.
func readCAs(location string, p *properties) ([]byte, error) {
	var found store
	var err error
	if entries, notDir := os.ReadDir(location); notDir == nil {
		found = readCADirectory(location, entries)
	} else if found, err = readStore(location, passwords{p, trustStorePassword, ""}); err != nil {
		return nil, err
	}
	if len(found.certs) == 0 {
		return nil, fmt.Errorf("%s contains no PEM certificate and is no key store with a certificate", location)
	}
	return encodeCertificates(found.certs), nil
}

// caFileBytesMax is the size above which a file in a directory of CAs is skipped.
const caFileBytesMax = 4 << 20

// readCADirectory collects the certificates in a directory. Like OpenSSL, it ignores the files that it cannot use.
func readCADirectory(dir string, entries []fs.DirEntry) (all store) {
	for _, entry := range entries {
		path := filepath.Join(dir, entry.Name())
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() > caFileBytesMax {
			continue
		}
		found, _ := readStore(path, passwords{from: new(properties)})
		for _, cert := range found.certs {
			if !slices.ContainsFunc(all.certs, cert.Equal) { // OpenSSL links each file under a second name
				all.certs = append(all.certs, cert)
			}
		}
	}
	return all
}

// readPairs returns each key at keyLocation together with its certificate chain from certLocation.
func readPairs(certLocation, keyLocation string, p *properties) (pairs [][]byte, err error) {
	keys, err := readStore(keyLocation, passwords{p, keyStorePassword, keyPassword})
	certs := keys
	if err == nil && certLocation != keyLocation {
		certs, err = readStore(certLocation, passwords{p, keyStorePassword, ""})
	}
	switch {
	case err != nil:
		return nil, err
	case len(keys.keys) == 0:
		return nil, fmt.Errorf("%s contains no private key", keyLocation)
	case len(certs.certs) == 0:
		return nil, fmt.Errorf("%s contains no certificate", certLocation)
	}
	for _, key := range keys.keys {
		pair, err := encodePair(key, certs.certs)
		if err != nil {
			return nil, fmt.Errorf("certificate %s, key %s: %w", certLocation, keyLocation, err)
		}
		pairs = append(pairs, pair)
	}
	return pairs, nil
}

// readStore reads and decodes the file or the setting at a location.
func readStore(location string, with passwords) (s store, err error) {
	var raw []byte
	if key, inline := strings.CutPrefix(location, fromProperties); inline {
		raw = []byte(with.from.first(key))
	} else if strings.Contains(location, "-----BEGIN") { // the error of ReadFile would print the key
		return s, errors.New("want the name of a file, not PEM text")
	} else if raw, err = os.ReadFile(location); err != nil {
		return s, err
	}
	if err = s.decode(raw, with); err != nil {
		s, err = store{}, fmt.Errorf("%s: %w", location, err)
	}
	return s, cmp.Or(with.from.err, err) // an unresolved password is the cause of a wrong password
}
