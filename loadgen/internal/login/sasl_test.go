package login_test

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"dyno/internal/simtest"
	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// file writes a temporary file and returns its path.
func file(t testing.TB, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// judge receives the client's first SASL message and returns the broker's response.
type judge func(first []byte) (answer []byte, refused error)

// broker starts a fake cluster that requires a mechanism that kfake lacks, and counts successful logins.
func broker(t *simtest.T, mechanism string, judge judge, opts ...kfake.Opt) (*kfake.Cluster, *atomic.Int32) {
	t.Helper()
	c, logins := loadtest.Cluster(t, opts...), new(atomic.Int32)
	loadtest.On(c, kmsg.SASLHandshake, func(r kmsg.Request) (kmsg.Response, error, bool) {
		req := r.(*kmsg.SASLHandshakeRequest)
		resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
		resp.SupportedMechanisms = []string{mechanism}
		if req.Mechanism != mechanism {
			resp.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		}
		return resp, nil, true
	})
	loadtest.On(c, kmsg.SASLAuthenticate, func(r kmsg.Request) (kmsg.Response, error, bool) {
		req := r.(*kmsg.SASLAuthenticateRequest)
		resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
		answer, refused := judge(req.SASLAuthBytes)
		resp.SASLAuthBytes = answer
		if refused != nil {
			resp.ErrorCode, resp.ErrorMessage = kerr.SaslAuthenticationFailed.Code, new(refused.Error())
		} else if len(answer) == 0 || mechanism != "OAUTHBEARER" {
			logins.Add(1)
		}
		return resp, nil, true
	})
	return c, logins
}

// bearer starts a cluster that accepts the token that good returns, with an extension, and rejects other tokens as in
// RFC 7628.
func bearer(t *simtest.T, good func() string) (*kfake.Cluster, *atomic.Int32) {
	return broker(t, "OAUTHBEARER", func(first []byte) ([]byte, error) {
		if string(first) == "n,,\x01auth=Bearer "+good()+"\x01logicalCluster=lkc-1\x01\x01" {
			return nil, nil
		}
		return []byte(`{"status":"invalid_token"}`), nil
	})
}

// fails runs a load that must fail quickly with the given cause, and checks that the error contains no secret.
func fails(t testing.TB, cfg loadgen.Config, want error, cause string) {
	t.Helper()
	cfg.ConnectTimeout = 20 * time.Second
	begun := time.Now()
	_, err := loadgen.Run(t.Context(), cfg)
	if !errors.Is(err, want) || !says(err, cause) {
		t.Errorf("%v, want %q", err, cause)
	}
	if took := time.Since(begun); took > cfg.ConnectTimeout/2 {
		t.Errorf("told after %v", took)
	}
}

// passes runs a load and checks that its result contains no secret.
func passes(t testing.TB, cfg loadgen.Config) {
	t.Helper()
	r := loadtest.RunClean(t, cfg)
	var out bytes.Buffer
	raw, err := r.JSON()
	if err = errors.Join(err, r.WriteText(&out)); err != nil {
		t.Fatal(err)
	}
	if all := fmt.Sprint(string(raw), out.String(), r.Detail.Config); strings.Contains(all, "s3cret") {
		t.Error("a secret is in the result")
	}
}

func TestToken(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		c, logins := bearer(t, func() string { return "s3cret-1" })
		cfg := loadtest.Records(c, 100)
		cfg.SASL = loadgen.SASLConfig{Mechanism: "OAUTHBEARER", Extensions: "logicalCluster=lkc-1"}
		cfg.SASL.PassFile = file(t, "token", "s3cret-1\n")
		passes(t, cfg)
		t.Setenv("TEST_TOKEN", "s3cret-1")
		cfg.SASL.PassFile = "env:TEST_TOKEN"
		passes(t, cfg)
		if logins.Load() == 0 {
			t.Error("nobody logged in")
		}
		t.Setenv("TEST_TOKEN", "s3cret-2")
		fails(t, cfg, loadgen.ErrUnreachable, "a broker rejected the token: invalid_token")
		cfg.SASL.PassFile = "env:TEST_NO_TOKEN"
		fails(t, cfg, loadgen.ErrUsage, "empty or not set")
	})
}

// endpoint starts a token endpoint that issues numbered tokens to a client with the right secret. The endpoint
// listens on a real socket, so it must start outside a bubble. The simulated clock stands still during its requests.
func endpoint(t *testing.T, life int) (at string, given *atomic.Int32) {
	given = new(atomic.Int32)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, secret, _ := r.BasicAuth()
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Path == "/moved" {
			http.Redirect(w, r, "/token", http.StatusTemporaryRedirect)
			return
		}
		asked := r.PostFormValue("grant_type") + " for " + r.PostFormValue("scope")
		if asked != "client_credentials for kafka all" || id != "ann" || secret != url.QueryEscape("s3cret/+") {
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprint(w, `{"error":"invalid_client","error_description":"no such\nclient"}`)
			return
		}
		fmt.Fprintf(w, `{"access_token":"s3cret-%d","token_type":"Bearer","expires_in":%d}`, given.Add(1), life)
	}))
	t.Cleanup(s.Close)
	return s.URL, given
}

// All clients share a token while it is valid. A token that is about to expire is replaced before the next login.
func TestTokenEndpoint(t *testing.T) {
	secret := file(t, "secret", "s3cret/+")
	for life, fresh := range map[int]bool{3600: false, 5: true} {
		at, given := endpoint(t, life)
		simtest.Run(t, func(t *simtest.T) {
			c, logins := bearer(t, func() string { return fmt.Sprintf("s3cret-%d", given.Load()) })
			cfg := loadtest.Records(c, 100)
			cfg.Producers = 1
			cfg.SASL = loadgen.SASLConfig{Mechanism: "OAUTHBEARER", User: "ann", PassFile: secret,
				TokenURL: at + "/token", Scope: "kafka all", Extensions: "logicalCluster=lkc-1"}
			if fresh { // with concurrent logins, a client may present an older token
				loadtest.Run(t, cfg)
			} else {
				passes(t, cfg)
			}
			if n := given.Load(); logins.Load() < 2 || (n > 1) != fresh {
				t.Errorf("tokens that live %d s: %d were given for %d logins", life, n, logins.Load())
			}
			cfg.SASL.TokenURL = at + "/moved"
			before := given.Load()
			fails(t, cfg, loadgen.ErrUnreachable, "redirects are not followed")
			cfg.SASL.TokenURL, cfg.SASL.PassFile = at+"/token", file(t, "secret", "s3cret-wrong")
			fails(t, cfg, loadgen.ErrUnreachable, `/token: invalid_client: "no such\nclient"`)
			if given.Load() != before {
				t.Error("a token was issued despite the error")
			}
		})
	}
}

const host = "127.0.0.1" // the host of every test broker, which is part of the signature

// signature recomputes the AWS Signature Version 4 of a connect request from the fields that the client sent.
func signature(sent map[string]string, secret string) string {
	v := url.Values{}
	for _, k := range []string{"Action", "X-Amz-Algorithm", "X-Amz-Credential", "X-Amz-Date", "X-Amz-Expires",
		"X-Amz-SignedHeaders", "X-Amz-Security-Token"} {
		if s := sent[strings.ToLower(k)]; s != "" {
			v.Set(k, s)
		}
	}
	sum := func(text string) string { h := sha256.Sum256([]byte(text)); return hex.EncodeToString(h[:]) }
	request := "GET\n/\n" + strings.ReplaceAll(v.Encode(), "+", "%20") + "\nhost:" + host + "\n\nhost\n" + sum("")
	_, scope, _ := strings.Cut(sent["x-amz-credential"], "/")
	key, signed := []byte("AWS4"+secret), "AWS4-HMAC-SHA256\n"+sent["x-amz-date"]+"\n"+scope+"\n"+sum(request)
	for _, part := range append(strings.Split(scope, "/"), signed) {
		h := hmac.New(sha256.New, key)
		h.Write([]byte(part))
		key = h.Sum(nil)
	}
	return hex.EncodeToString(key)
}

func TestAWSKeys(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN",
			"AWS_PROFILE", "AWS_REGION", "AWS_DEFAULT_REGION"} {
			t.Setenv(name, "")
		}
		me, err := os.Hostname()
		if err != nil {
			t.Fatal(err)
		}
		cert, key := certificate(t)
		c, logins := broker(t, "AWS_MSK_IAM", func(first []byte) ([]byte, error) {
			var sent map[string]string
			if err := json.Unmarshal(first, &sent); err != nil {
				return nil, err
			}
			if strings.Contains(string(first), me) {
				t.Error("the host name was sent to the broker")
			}
			id, _, _ := strings.Cut(sent["x-amz-credential"], "/")
			if sent["x-amz-signature"] != signature(sent, "s3cret-"+id) || sent["x-amz-security-token"] != "of "+id {
				return nil, errors.New("access denied")
			}
			return []byte(`{"version":"2020_10_22"}`), nil
		}, kfake.TLS(serverTLS(t, cert, key)))
		cfg := loadtest.Records(c, 100)
		cfg.SASL = loadgen.SASLConfig{Mechanism: "AWS_MSK_IAM"}
		fails(t, cfg, loadgen.ErrUsage, "requires TLS")
		cfg.TLS.CA = cert
		shared := file(t, "credentials", `# of two
[default]
aws_access_key_id=ONE
aws_secret_access_key = s3cret-ONE
aws_session_token=of ONE
[other]
aws_access_key_id = TWO
aws_secret_access_key = s3cret-TWO
aws_session_token = of TWO
[half]
aws_access_key_id = TWO
`)
		t.Setenv("AWS_SHARED_CREDENTIALS_FILE", shared)
		fails(t, cfg, loadgen.ErrUnreachable, "set AWS_REGION")
		t.Setenv("AWS_REGION", "eu-west-1")
		passes(t, cfg)
		cfg.SASL.User = "other"
		passes(t, cfg)
		cfg.SASL.User = "half"
		fails(t, cfg, loadgen.ErrUsage, `profile "half"`)
		cfg.SASL.User, cfg.SASL.PassFile = "other", "s3cret"
		fails(t, cfg, loadgen.ErrUsage, "cannot read the given AWS credentials file")
		t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(t.TempDir(), "none"))
		cfg.SASL = loadgen.SASLConfig{Mechanism: "AWS_MSK_IAM"}
		fails(t, cfg, loadgen.ErrUsage, "set AWS_ACCESS_KEY_ID and")
		t.Setenv("AWS_ACCESS_KEY_ID", "SIX")
		t.Setenv("AWS_SECRET_ACCESS_KEY", "s3cret-SIX")
		t.Setenv("AWS_SESSION_TOKEN", "of SIX")
		passes(t, cfg)
		t.Setenv("AWS_SECRET_ACCESS_KEY", "s3cret-wrong")
		fails(t, cfg, loadgen.ErrUnreachable, "access denied")
		if logins.Load() == 0 {
			t.Error("nobody logged in")
		}
	})
}
