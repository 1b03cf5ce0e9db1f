package tlsconn

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"time"
)

// Certificate is a generated certificate with its private key.
type Certificate struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// NewAuthority generates a self-signed CA that is valid until the given time.
func NewAuthority(name string, until time.Time) *Certificate {
	return generate(nil, &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotAfter: until, IsCA: true, KeyUsage: x509.KeyUsageCertSign,
	})
}

// Issue generates a certificate that the CA has signed. A client may use it, and so may a server on the loopback
// interface.
func (ca *Certificate) Issue(subject pkix.Name, until time.Time) *Certificate {
	return generate(ca, &x509.Certificate{
		Subject: subject, NotAfter: until, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		DNSNames:    []string{"localhost"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback},
	})
}

func generate(ca *Certificate, template *x509.Certificate) *Certificate {
	template.NotBefore = cmp.Or(template.NotBefore, time.Now().Add(-24*time.Hour))
	template.BasicConstraintsValid = true
	c := &Certificate{template, must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
	if ca == nil {
		ca = c
	}
	der := must(x509.CreateCertificate(rand.Reader, template, ca.cert, c.key.Public(), ca.key))
	c.cert = must(x509.ParseCertificate(der))
	return c
}

// must is for operations that fail only if their arguments are wrong.
func must[T any](v T, err error) T {
	if err != nil {
		panic("BUG: generate a certificate: " + err.Error())
	}
	return v
}

// Pair returns the certificate and its key for a tls.Config.
func (c *Certificate) Pair() tls.Certificate {
	return tls.Certificate{Certificate: [][]byte{c.cert.Raw}, PrivateKey: c.key, Leaf: c.cert}
}

// Pool returns a pool that trusts only this CA.
func (ca *Certificate) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(ca.cert)
	return pool
}

// Write stores the certificate in the PEM file path+".pem", and its key in path+".key", which only the owner can read.
func (c *Certificate) Write(path string) error {
	cert := &pem.Block{Type: "CERTIFICATE", Bytes: c.cert.Raw}
	key := &pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(c.key))}
	return errors.Join(os.WriteFile(path+".pem", pem.EncodeToMemory(cert), 0o644),
		os.WriteFile(path+".key", pem.EncodeToMemory(key), 0o600))
}
