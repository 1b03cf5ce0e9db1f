package login_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/simtest"
	"dyno/internal/tlsconn"
	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

// certificate writes a certificate for 127.0.0.1 and its key, and returns their paths. The tests trust the certificate
// itself, so they need no file for its CA.
func certificate(t testing.TB) (certFile, keyFile string) {
	t.Helper()
	name, until, path := "loadgen test", time.Now().Add(time.Hour), filepath.Join(t.TempDir(), "cert")
	if err := tlsconn.NewAuthority(name, until).Issue(pkix.Name{CommonName: name}, until).Write(path); err != nil {
		t.Fatal(err)
	}
	return path + ".pem", path + ".key"
}

// serverTLS returns the TLS configuration of a broker with this certificate.
func serverTLS(t testing.TB, cert, key string) *tls.Config {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(pair.Leaf)
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: pool}
}

// TestSecurity tests each mechanism against a fake cluster that requires mutual TLS and SASL. A wrong password yields a
// one-line error that does not contain the password.
func TestSecurity(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		cert, key := certificate(t)
		server := serverTLS(t, cert, key)
		server.ClientCAs, server.ClientAuth = server.RootCAs, tls.RequireAndVerifyClientCert
		c := loadtest.Cluster(t, kfake.TLS(server),
			kfake.EnableSASL(), kfake.Superuser("PLAIN", "ann", "pa:ss"),
			kfake.Superuser("SCRAM-SHA-256", "bob", "s3cret"),
			kfake.Superuser("SCRAM-SHA-512", "cem", "s3cret"))
		pass := func(text string) string {
			path := filepath.Join(t.TempDir(), "pass")
			if err := os.WriteFile(path, []byte(text+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			return path
		}
		cfg := loadtest.Records(c, 500)
		cfg.ConnectTimeout = 20 * time.Second
		cfg.TLS = loadgen.TLSConfig{CA: cert, Cert: cert, Key: key}
		good := pass("s3cret")
		for _, text := range []string{"plain:ann:" + pass("pa:ss"), "scram-256:bob:" + good,
			"SCRAM-SHA-512:cem:" + good} {
			var err error
			if cfg.SASL, err = loadgen.ParseSASL(text); err != nil {
				t.Fatal(err)
			}
			r := loadtest.RunClean(t, cfg)
			var out bytes.Buffer
			if raw, _ := r.JSON(); bytes.Contains(raw, []byte("s3cret")) || r.WriteText(&out) != nil ||
				strings.Contains(fmt.Sprint(out.String(), r.Detail.Config), "s3cret") {
				t.Error("the password is in the result")
			}
		}
		// A wrong setting fails the run immediately and reports the cause.
		stranger, _ := certificate(t)
		right := cfg
		for what, c := range map[string]struct {
			with func(*loadgen.Config)
			want string
		}{
			"wrong password": {func(c *loadgen.Config) { c.SASL.PassFile = pass("s3cret-wrong") }, "password"},
			"no SASL":        {func(c *loadgen.Config) { c.SASL = loadgen.SASLConfig{} }, "SASL"},
			"no TLS":         {func(c *loadgen.Config) { c.TLS = loadgen.TLSConfig{} }, "check --tls"},
			"another CA":     {func(c *loadgen.Config) { c.TLS.CA = stranger }, "give the CA's PEM file with --tls-ca"},
			"no certificate": {func(c *loadgen.Config) { c.TLS.Cert, c.TLS.Key = "", "" }, "give a client certificate"},
		} {
			cfg := right
			c.with(&cfg)
			for _, cfg.Create = range []bool{false, true} {
				begun := time.Now()
				_, err := loadgen.Run(t.Context(), cfg)
				if !errors.Is(err, loadgen.ErrUnreachable) || !says(err, c.want) ||
					strings.Contains(err.Error(), "timeout") {
					t.Errorf("%s: %v, want %q", what, err, c.want)
				}
				if took := time.Since(begun); took > cfg.ConnectTimeout/2 {
					t.Errorf("%s: told after %v", what, took)
				}
			}
		}
	})
}

// An authorization failure reports the cluster's error, without advice about the login, which succeeded.
func TestNotAuthorized(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		describe := kfake.ACL{Resource: kmsg.ACLResourceTypeTopic, Name: "t",
			Pattern:   kmsg.ACLResourcePatternTypeLiteral,
			Operation: kmsg.ACLOperationDescribe, Allow: true}
		c := loadtest.Cluster(t, kfake.EnableSASL(), kfake.EnableACLs(), kfake.User("PLAIN", "ann", "s3cret"),
			kfake.User("PLAIN", "bob", "s3cret", describe))
		cfg := loadtest.Records(c, 100)
		for user, want := range map[string]string{"ann": "TOPIC_AUTHORIZATION_FAILED",
			"bob": "needs write permission"} {
			cfg.SASL = loadgen.SASLConfig{Mechanism: "PLAIN", User: user, PassFile: file(t, "pass", "s3cret")}
			cfg.Verify = false
			if _, err := loadgen.Run(t.Context(), cfg); !says(err, want) || strings.Contains(err.Error(), "--tls") {
				t.Errorf("%s: %v, want %q", user, err, want)
			}
		}
		// A verification that cannot work is refused before anything is sent.
		cfg.Verify, cfg.SASL.User = true, "bob"
		if _, err := loadgen.Run(t.Context(), cfg); !says(err, "may not read topic t") {
			t.Errorf("a verified load without the right to read: %v", err)
		}
	})
}
