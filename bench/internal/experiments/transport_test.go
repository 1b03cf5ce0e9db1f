package experiments

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dyno/bench/internal/process"
)

// Both ends of a connection between nodes present the same certificate, which is also the only trusted CA.
func TestCertificatesOfABed(t *testing.T) {
	args, err := transportArgs(t.TempDir(), "tcp", false)
	if err != nil || strings.Join(args, " ") != "--transport tcp" {
		t.Errorf("a plain cluster is started with %v: %v", args, err)
	}
	file := filepath.Join(t.TempDir(), "node.pem")
	if err := process.WriteCertificate(file); err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(file, file)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(ca) {
		t.Fatal("no authority")
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageAny, x509.ExtKeyUsageServerAuth,
		x509.ExtKeyUsageClientAuth} {
		if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: pool,
			KeyUsages: []x509.ExtKeyUsage{usage}}); err != nil {
			t.Errorf("usage %d: %v", usage, err)
		}
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the key's file: %v, %v", info, err)
	}
}
