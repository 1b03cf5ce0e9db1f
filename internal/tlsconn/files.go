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
// been replaced so far, the previous content stays in use. Open connections are not affected.
type Files struct {
	cert, key, ca string
	log           *slog.Logger

	// Vet, if it is set before the first handshake, can refuse a reload.
	Vet func() error

	current atomic.Pointer[material]
	checked atomic.Pointer[check]
}

type material struct {
	pair tls.Certificate
	cas  *x509.CertPool // nil if there is no CA file
}

// check records when the files were last read, and their checksum at that time.
type check struct {
	at  time.Time
	sum [sha256.Size]byte
}

// Load reads the PEM files. The path of the CA file may be empty.
func Load(cert, key, ca string, log *slog.Logger) (*Files, error) {
	f := &Files{cert: cert, key: key, ca: ca, log: log}
	f.checked.Store(&check{time.Now(), f.checksum()})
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
		if m.cas, err = textfile.Certificates(f.ca); err != nil {
			return err
		}
	}
	if m.pair, err = textfile.KeyPair(f.cert, f.key); err != nil {
		return err
	}
	if until := m.pair.Leaf.NotAfter; time.Now().After(until) {
		if f.current.Load() != nil {
			return fmt.Errorf("the certificate in %s expired at %v", f.cert, until)
		}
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
	if time.Since(last.at) >= checkInterval && f.checked.CompareAndSwap(last, &check{time.Now(), last.sum}) {
		if sum := f.checksum(); sum != last.sum {
			f.checked.Store(&check{time.Now(), sum})
			if err := f.load(); err != nil {
				f.log.Error("cannot reload a certificate; keeping the previous certificate", "err", err)
			} else {
				f.log.Info("reloaded a certificate", "file", f.cert, "expires", f.current.Load().pair.Leaf.NotAfter)
			}
		}
	}
	m := f.current.Load()
	return &m.pair, m.cas
}

// Server returns the configuration of a port for clients. Sessions are never resumed, so every connection is checked
// against the current CAs.
func (f *Files) Server(clientAuth tls.ClientAuthType) *tls.Config {
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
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
	if len(chain) == 0 {
		return errors.New("the peer presented no certificate")
	}
	rest := x509.NewCertPool()
	for _, c := range chain[1:] {
		rest.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{
		Roots: cas, Intermediates: rest, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	return err
}
