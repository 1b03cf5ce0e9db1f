package login_test

import (
	"bytes"
	"crypto/tls"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"dyno/internal/simtest"
	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
	"dyno/loadgen/internal/login"
)

// repack packs and unpacks the settings, and checks that the unpacked settings reveal no secret.
func repack(t testing.TB, trust login.TLS, who login.SASL) (login.TLS, login.SASL) {
	t.Helper()
	packed, err := login.Pack(trust, who)
	if err != nil {
		t.Fatal(err)
	}
	if trust, who, err = login.Unpack(packed); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	for _, v := range []any{trust, who, &trust, &who} {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%d", "%t"} {
			fmt.Fprintf(&out, verb, v)
		}
		if err := errors.Join(json.NewEncoder(&out).Encode(v), gob.NewEncoder(&out).Encode(v)); err != nil {
			t.Fatal(err)
		}
	}
	for _, secret := range []string{"s3cret", "PRIVATE KEY"} {
		if decimal := strings.Trim(fmt.Sprint([]byte(secret)), "[]"); strings.Contains(out.String(), secret) ||
			strings.Contains(out.String(), decimal) {
			t.Errorf("the unpacked settings reveal %q", secret)
		}
	}
	return trust, who
}

func remove(t testing.TB, paths ...string) {
	t.Helper()
	for _, path := range paths {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
}

func TestPack(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		cert, key := certificate(t)
		server := serverTLS(t, cert, key)
		server.ClientCAs, server.ClientAuth = server.RootCAs, tls.RequireAndVerifyClientCert
		c := loadtest.Cluster(t, kfake.TLS(server), kfake.EnableSASL(), kfake.Superuser("PLAIN", "ann", "s3cret"))
		t.Setenv("TEST_PASSWORD", "s3cret")
		pass, properties := file(t, "pass", "s3cret\n"), file(t, "client.properties", "sasl.password=s3cret\n")
		var unpacked []loadgen.Config
		for _, location := range []string{pass, "env:TEST_PASSWORD", "properties:" + properties} {
			cfg := loadtest.Records(c, 10)
			cfg.TLS, cfg.SASL = repack(t, login.TLS{CA: cert, Cert: cert, Key: key},
				login.SASL{Mechanism: login.Plain, User: "ann", PassFile: location})
			unpacked = append(unpacked, cfg)
		}
		remove(t, cert, key, pass, properties)
		t.Setenv("TEST_PASSWORD", "")
		for _, cfg := range unpacked {
			cfg.TLS, cfg.SASL = repack(t, cfg.TLS, cfg.SASL)
			passes(t, cfg)
		}
		if trust, who := repack(t, login.TLS{}, login.SASL{}); trust.On() || who != (login.SASL{}) {
			t.Errorf("empty settings became %v and %v", trust, who)
		}
	})
}

// The process that unpacks the settings fetches its own tokens.
func TestPackTokenEndpoint(t *testing.T) {
	t.Parallel()
	at, given := endpoint(t, 3600)
	secret := file(t, "secret", "s3cret/+")
	trust, who := repack(t, login.TLS{}, login.SASL{Mechanism: login.OAuthBearer, User: "ann", PassFile: secret,
		TokenURL: at + "/token", Scope: "kafka all"})
	remove(t, secret)
	if _, err := who.Load(t.Context(), &trust); err != nil || given.Load() != 1 {
		t.Errorf("%d tokens, %v", given.Load(), err)
	}
}

func TestPackAWS(t *testing.T) {
	machine := func(id, region string) {
		for name, v := range map[string]string{"AWS_ACCESS_KEY_ID": id, "AWS_SECRET_ACCESS_KEY": "s3cret-" + id,
			"AWS_REGION": "", "AWS_DEFAULT_REGION": region, "AWS_SESSION_TOKEN": "", "AWS_PROFILE": "",
			"AWS_SHARED_CREDENTIALS_FILE": filepath.Join(t.TempDir(), "none")} {
			t.Setenv(name, v)
		}
	}
	for _, c := range []struct{ id, region, agentID, agentRegion, wantID, wantRegion string }{
		{"ONE", "eu-west-1", "", "", "ONE", "eu-west-1"},
		{"ONE", "eu-west-1", "TWO", "us-east-1", "ONE", "eu-west-1"},
		{"", "eu-west-1", "TWO", "", "TWO", "eu-west-1"},
		{"", "", "TWO", "us-east-1", "TWO", "us-east-1"},
	} {
		machine(c.id, c.region)
		trust, who := repack(t, login.TLS{Enable: true}, login.SASL{Mechanism: login.AWSMSKIAM})
		machine(c.agentID, c.agentRegion)
		m, err := who.Load(t.Context(), &trust)
		if err != nil {
			t.Fatal(err)
		}
		_, first, err := m.Authenticate(t.Context(), host+":9098") // only signs the first message
		var sent map[string]string
		if err = errors.Join(err, json.Unmarshal(first, &sent)); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(sent["x-amz-credential"], c.wantRegion) ||
			sent["x-amz-signature"] != signature(sent, "s3cret-"+c.wantID) {
			t.Errorf("%+v: signed as %s", c, sent["x-amz-credential"])
		}
	}
	machine("", "")
	if _, err := login.Pack(login.TLS{Enable: true}, login.SASL{Mechanism: login.AWSMSKIAM, User: "x"}); err == nil {
		t.Error("a missing profile was packed")
	}
}

func TestPackBadInput(t *testing.T) {
	t.Parallel()
	cert, _ := certificate(t)
	_, otherKey := certificate(t)
	if _, err := login.Pack(login.TLS{Cert: cert, Key: otherKey}, login.SASL{}); !says(err, "does not match") {
		t.Errorf("another certificate's key: %v", err)
	}
	_, err := login.Pack(login.TLS{}, login.SASL{Mechanism: login.Plain, User: "ann", PassFile: "s3cret"})
	if !says(err, "no such file") {
		t.Errorf("a password instead of a file: %v", err)
	}
	for _, packed := range []string{"", "s3cret", `{"Secret":"s3cret`} {
		if _, _, err := login.Unpack([]byte(packed)); !says(err, "damaged") {
			t.Errorf("%q: %v", packed, err)
		}
	}
}
