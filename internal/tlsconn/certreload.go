package tlsconn

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"dyno/internal/textfile"
)

// checkInterval is the shortest time between two checks of whether the files have changed.
const checkInterval = time.Second

// Files holds a certificate, its key and optionally the CAs that sign the certificates of the other side. A handshake
// reloads the PEM files if they have changed. If the new files are unusable, for example because only one of them has
// been replaced so far, the previous content stays in use. A Trust applies the new CAs to open connections.
type Files struct {
	cert, key, ca string
	log           *slog.Logger

	// These fields add checks to a reload. They must be set before the first handshake.
	Vet  func() error // can refuse a reload
	Peer bool         // the other side verifies the certificate with the same CA file
	Host string       // the name that clients expect in the certificate

	current atomic.Pointer[material]
	checked atomic.Pointer[check]
}

type material struct {
	pair tls.Certificate
	cas  *x509.CertPool // nil if there is no CA file

	chain, authorities []*x509.Certificate // the certificates in pair, and the certificates in cas
	incomplete         bool                // a block of the CA file is cut off or damaged
}

// check records when the files were last read, and their checksum at that time.
type check struct {
	at      time.Time
	sum     [sha256.Size]byte
	refused error // why the files are not in use, or nil
}

// Load reads the PEM files. The path of the CA file may be empty.
func Load(cert, key, ca string, log *slog.Logger) (*Files, error) {
	f := &Files{cert: cert, key: key, ca: ca, log: log}
	f.checked.Store(&check{at: time.Now(), sum: f.checksum()})
	if err := f.load(); err != nil {
		return nil, err
	}
	return f, nil
}

func (f *Files) load() (err error) {
	if f.Vet != nil {
		if err := f.Vet(); err != nil {
			return err
		}
	}
	var m material
	if f.ca != "" {
		bundle, err := textfile.ReadBundle(f.ca)
		if err != nil {
			return err
		}
		m = material{cas: poolOf(bundle.CAs), authorities: bundle.CAs, incomplete: bundle.Incomplete}
	}
	if m.pair, err = textfile.KeyPair(f.cert, f.key); err != nil {
		return err
	}
	for _, der := range m.pair.Certificate {
		if c, err := x509.ParseCertificate(der); err == nil { // KeyPair has parsed the leaf.
			m.chain = append(m.chain, c)
		}
	}
	if used := f.current.Load(); used != nil {
		if err := f.checkReplacement(used, &m); err != nil {
			return fmt.Errorf("reload %s: %w", f.cert, err)
		}
	} else if until := m.pair.Leaf.NotAfter; time.Now().After(until) {
		f.log.Error("the certificate has expired, so clients will refuse it", "file", f.cert, "expired", until)
	}
	f.current.Store(&m)
	return nil
}

func (f *Files) checksum() [sha256.Size]byte {
	var all []byte
	for _, name := range []string{f.cert, f.key, f.ca} {
		content, _ := os.ReadFile(name) // The method load reports an unreadable file.
		all = append(all, content...)
	}
	return sha256.Sum256(all)
}

// Current returns the certificate and the CAs, after it has reloaded them if necessary.
func (f *Files) Current() (*tls.Certificate, *x509.CertPool) {
	last := f.checked.Load()
	if time.Since(last.at) >= checkInterval &&
		f.checked.CompareAndSwap(last, &check{time.Now(), last.sum, last.refused}) {
		// Refused files are tried again, because a certificate may have become valid.
		if sum := f.checksum(); sum != last.sum || last.refused != nil {
			err := f.load()
			f.checked.Store(&check{time.Now(), sum, err})
			if err == nil {
				f.log.Info("reloaded a certificate", "file", f.cert, "expires", f.current.Load().pair.Leaf.NotAfter)
			} else if sum != last.sum {
				f.log.Error("cannot reload a certificate; keeping the previous certificate", "err", err)
			}
		}
	}
	m := f.current.Load()
	return &m.pair, m.cas
}

// Refused returns the reason why the last check has not put the files into use, or nil.
func (f *Files) Refused() error { return f.checked.Load().refused }

// Server returns the configuration of a port for clients. Sessions are never resumed, so every connection is checked
// against the current CAs.
func (f *Files) Server(clientAuth tls.ClientAuthType) *tls.Config {
	return &tls.Config{ClientAuth: clientAuth, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		pair, cas := f.Current()
		return &tls.Config{
			MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{*pair}, ClientAuth: clientAuth,
			ClientCAs: cas, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
		}, nil
	}}
}

// Mutual returns a configuration for both ends of a connection between nodes. Each end presents its certificate, and
// requires a certificate signed by a configured CA. Host names are not verified, because nodes change their
// addresses.
func Mutual(current func() (*tls.Certificate, *x509.CertPool)) *tls.Config {
	own := func() (*tls.Certificate, error) {
		pair, _ := current()
		return pair, nil
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ClientAuth: tls.RequireAnyClientCert, DynamicRecordSizingDisabled: true,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return own() },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own() },
		InsecureSkipVerify:   true, // VerifyConnection checks everything except the host name.
		VerifyConnection: func(s tls.ConnectionState) error {
			_, cas := current()
			return Verify(s.PeerCertificates, cas)
		},
	}
}

// Verify checks that a chain of certificates, which starts with the leaf, leads to one of the CAs.
func Verify(chain []*x509.Certificate, cas *x509.CertPool) error {
	return verifyAt(chain, cas, time.Now())
}

func verifyAt(chain []*x509.Certificate, cas *x509.CertPool, at time.Time) error {
	if len(chain) == 0 {
		return errors.New("the peer presented no certificate")
	}
	_, err := chain[0].Verify(x509.VerifyOptions{
		Roots: cas, Intermediates: poolOf(chain[1:]), CurrentTime: at,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	if err != nil {
		return Explain(&tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err})
	}
	return nil
}
