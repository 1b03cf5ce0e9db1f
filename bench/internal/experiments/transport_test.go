package experiments

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// Both ends of a connection between nodes present the same certificate, which the configured CA has signed.
func TestTransportCertificates(t *testing.T) {
	args, err := transportArgs(t.TempDir(), "tcp", false)
	if err != nil || strings.Join(args, " ") != "--transport tcp" {
		t.Errorf("a plain cluster is started with %v: %v", args, err)
	}
	args, err = transportArgs(t.TempDir(), "tcp", true)
	if err != nil {
		t.Fatal(err)
	}
	var settings struct {
		PeerTLS struct{ CA, Cert, Key string } `yaml:"peer_tls"`
	}
	text, err := os.ReadFile(args[len(args)-1])
	if err == nil {
		err = yaml.Unmarshal(text, &settings)
	}
	if err != nil {
		t.Fatal(err)
	}
	files := settings.PeerTLS
	pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := os.ReadFile(files.CA)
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
	if info, err := os.Stat(files.Key); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the key's file: %v, %v", info, err)
	}
}
