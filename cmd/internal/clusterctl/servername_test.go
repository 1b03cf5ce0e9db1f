package clusterctl

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"dyno/engine"
	"dyno/engine/ids"
)

// serveAs serves JSON pages with a certificate that has only one DNS name, and adds the certificate to the pool.
func serveAs(t *testing.T, name string, pool *x509.CertPool, pages map[string]any) (addr string) {
	public, key, _ := ed25519.GenerateKey(nil)
	cert := &x509.Certificate{DNSNames: []string{name}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, cert, cert, public, key)
	if err == nil {
		cert, err = x509.ParseCertificate(der)
	}
	if err != nil {
		t.Fatal(err)
	}
	pool.AddCert(cert)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(pages[r.URL.Path])
	}))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func TestVerifyWithDNSNames(t *testing.T) {
	for _, c := range []struct {
		name        string
		trusted, ok bool
	}{
		{"localhost", true, true}, {"admin.test", true, true}, {"kafka.test", true, true},
		{"stranger.test", true, false}, {"admin.test", false, false},
	} {
		roots, pool := x509.NewCertPool(), x509.NewCertPool()
		if c.trusted {
			pool = roots
		}
		second := serveAs(t, c.name, pool, map[string]any{"/checksum": engine.Checksum{Node: 2}})
		first := serveAs(t, "localhost", roots, map[string]any{
			"/cluster": engine.ClusterStatus{Brokers: []engine.BrokerStatus{{Node: 2, Admin: second}},
				Partitions: []engine.PartitionLayout{{Topic: "t", Replicas: []ids.NodeID{2}}}},
			"/cluster/health": map[string]any{"nodes": []map[string]string{
				{"admin": second, "admin_name": "admin.test", "kafka": "kafka.test:9092"},
				{"admin": "127.0.0.1:0", "admin_name": "stranger.test"}}},
		})
		client := Client{Admin: strings.Replace(first, "127.0.0.1", "localhost", 1), Out: io.Discard,
			TLS: &tls.Config{RootCAs: roots}}
		if err := client.Verify(t.Context(), ""); (err == nil) != c.ok {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
