package nodeconfig

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"errors"
	"log/slog"
	"testing"
	"time"

	"dyno/engine"
	"dyno/internal/tlsconn"
)

func TestEveryCertificateIsWatched(t *testing.T) {
	t.Chdir(t.TempDir())
	until := time.Now().Add(time.Hour)
	ca := tlsconn.NewAuthority("peers", until)
	if err := errors.Join(ca.Write("peers"), tlsconn.NewAuthority("clients", until).Write("clients"),
		ca.Issue(pkix.Name{CommonName: "node"}, until).Write("node")); err != nil {
		t.Fatal(err)
	}
	f := File{
		PeerTLS:   TLS{CA: "peers.pem", Cert: "node.pem", Key: "node.key"},
		AdminTLS:  AdminTLS{Cert: "node.pem", Key: "node.key"},
		Listeners: []Listener{{Name: "a", Protocol: "SSL", Cert: "node.pem", Key: "node.key", ClientCA: "clients.pem"}},
	}
	var c engine.Config
	if err := f.secure(&c, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	for port, cas := range map[string]int{"peer_tls": 1, "admin_tls": 0, "listeners.a": 1} {
		if read := c.Security.Certificates[port]; read == nil || len(read().Chain) != 1 || len(read().CAs) != cas {
			t.Errorf("%s: want one certificate and %d CAs", port, cas)
		}
	}
	if got := c.Listeners[0].TLS.ClientAuth; got != tls.RequireAndVerifyClientCert {
		t.Errorf("the nodes would compare the client authentication %v", got)
	}
}
