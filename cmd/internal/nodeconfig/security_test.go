package nodeconfig

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine"
	"dyno/internal/textfile"
	"dyno/internal/tlsconn"
)

// loader creates certificates in the current directory, and returns a function that converts a configuration.
func loader(t *testing.T) func(text string) (engine.Config, error) {
	t.Chdir(t.TempDir())
	until := time.Now().Add(time.Hour)
	ca, other := tlsconn.NewAuthority("ca", until), tlsconn.NewAuthority("other", until)
	node := ca.Issue(pkix.Name{CommonName: "node"}, until)
	if err := errors.Join(ca.Write("ca"), other.Write("other"), node.Write("node")); err != nil {
		t.Fatal(err)
	}
	return func(text string) (engine.Config, error) {
		if err := os.WriteFile("node.yaml", []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := Read("node.yaml")
		if err != nil {
			return engine.Config{}, err
		}
		return f.EngineConfig(slog.New(slog.DiscardHandler))
	}
}

const (
	peerTLS = "peer_tls: {ca: ca.pem, cert: node.pem, key: node.key}\n"
	sslPort = "listeners: [{name: a, protocol: SSL, cert: node.pem, key: node.key"
)

func TestListeners(t *testing.T) {
	load := loader(t)
	for text, want := range map[string]tls.ClientAuthType{
		"": tls.NoClientCert, ", client_ca: other.pem": tls.RequireAndVerifyClientCert,
		", client_ca: other.pem, client_auth: requested": tls.VerifyClientCertIfGiven,
	} {
		c, err := load(peerTLS + sslPort + text + "}, {name: b, protocol: SASL_PLAINTEXT}]")
		if err != nil {
			t.Fatal(err)
		}
		a, b := c.Listeners[0], c.Listeners[1]
		config, _ := a.TLS.GetConfigForClient(nil)
		if config.ClientAuth != want || len(a.Mechanisms) != 0 || b.TLS != nil || len(b.Mechanisms) != 3 {
			t.Errorf("%q: client certificates: %v; listeners: %+v", text, config.ClientAuth, c.Listeners)
		}
	}
}

// A reload must not let the peer port trust the CA of clients.
func TestReloadKeepsTheCAsSeparate(t *testing.T) {
	load := loader(t)
	synctest.Test(t, func(t *testing.T) {
		c, err := load(peerTLS + sslPort + ", client_ca: other.pem}]")
		clients, readErr := textfile.CertificateList("other.pem")
		bundle, _ := os.ReadFile("other.pem")
		if err := errors.Join(err, readErr, os.WriteFile("ca.pem", bundle, 0o600)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Until(clients[0].NotBefore) + time.Hour) // The fake clock starts in the past.
		if err := c.PeerTLS.VerifyConnection(tls.ConnectionState{PeerCertificates: clients}); err == nil {
			t.Error("the peer port accepts the CA of clients")
		}
	})
}

// A mistake must not leave a node less protected than its operator believes.
func TestSecurityMistakes(t *testing.T) {
	load := loader(t)
	for text, want := range map[string]string{
		"listeners:\n":                                         "listeners is empty",
		"listeners: [{name: a}]":                               `protocol ""`,
		"listeners: [{protocol: SASL_SSL}]":                    "needs cert and key",
		"security:\n":                                          "security needs authorization",
		"security: {super_users: [User:a]}":                    "security needs authorization",
		"security: {authorization: true}":                      `authorization "true"`,
		"security: {authorization: off, super_users: [Usr:a]}": `superuser "Usr:a"`,
		"admin_tls: {cert: node.pem}":                          "admin_tls needs cert and key",
		"admin_tls: {cert: ca.pem, key: ca.pem}":               "admin_tls: failed to load",
		"peer_tls: {transitional: true}":                       "peer_tls needs ca",

		"listeners: [{protocol: SASL_PLAINTEXT, cert: node.pem}]": "does not use cert",
		"security: {authorization: enforce, super_users: [a]}":    "want User:NAME",

		sslPort + ", mechanisms: [PLAIN]}]":                       "does not use mechanisms",
		sslPort + ", client_auth: required}]":                     "client_auth needs client_ca",
		sslPort + ", client_ca: ca.pem, principal_rules: [a/b]}]": `principal rule "a/b"`,
		peerTLS + sslPort + ", client_ca: ca.pem}]":               "every client could connect as a node",
	} {
		if _, err := load(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
