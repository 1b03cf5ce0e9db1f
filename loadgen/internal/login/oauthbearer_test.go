package login_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"dyno/loadgen/internal/login"
)

// This test only checks addresses and opens no connection.
func TestMayAsk(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		address      string
		plain, clear bool
	}{
		{"127.0.0.1:80", true, true}, {"[::1]:80", true, true}, {"[::ffff:127.0.0.1]:80", true, true},
		{"192.0.2.1:443", false, true},
		{"192.0.2.1:80", true, false}, {"[fe80::7]:443", false, false}, {"[::ffff:169.254.7.7]:443", false, false},
	} {
		if err := login.CheckAddress(c.address, c.plain); (err == nil) != c.clear {
			t.Errorf("%s, plain %v: %v", c.address, c.plain, err)
		}
	}
}

// The address is checked before the secret is sent. Linux routes 0.0.0.0 to this machine although it is not a loopback
// address, so a request that should have been blocked would reach the test server.
func TestEndpointIsJudged(t *testing.T) {
	t.Parallel()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"access_token":"t"}`)
	}))
	t.Cleanup(s.Close)
	for host, want := range map[string]string{"127.0.0.1": "", "0.0.0.0": "resolves to a non-loopback address"} {
		at := strings.Replace(s.URL, "127.0.0.1", host, 1)
		src, err := login.NewTokenSource(&login.SASL{User: "ann", TokenURL: at}, "s3cret", &login.TLS{})
		if err != nil {
			t.Fatal(err)
		}
		_, err = src.Token(t.Context())
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", at, err, want)
		}
	}
}
