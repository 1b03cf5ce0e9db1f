package login

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials" // handles the endpoints' authentication styles and response formats
)

const (
	endpointWaitMax = 10 * time.Second // timeout of one request to the token endpoint
	// unknownLife is how long an OAuth token is used if the token endpoint reports no expiry.
	unknownLife = time.Minute
)

// ErrToken means that the OAuth token endpoint issued no token, or that a broker rejected the token.
var ErrToken = errors.New("token authentication failed")

// extensions parses Extensions, which has the form key=value,…
func (s *SASL) extensions() (map[string]string, error) {
	m := map[string]string{}
	for part := range strings.SplitSeq(s.Extensions, ",") {
		k, v, ok := strings.Cut(part, "=")
		k = strings.TrimSpace(k)
		if part != "" && (!ok || k == "") {
			return nil, errors.New("sasl extensions: want key=value,…")
		} else if part != "" {
			m[k] = strings.TrimSpace(v)
		}
	}
	return m, nil
}

// bearer returns the OAUTHBEARER mechanism. The mechanism fetches its tokens from the token endpoint, if one is
// configured. Otherwise it rereads the user's token for each login.
func (s *SASL) bearer(ctx context.Context, t *TLS) (sasl.Mechanism, error) {
	more, err := s.extensions()
	if err != nil {
		return nil, err
	}
	secret, err := s.secret()
	if err != nil {
		return nil, err
	}
	give := func(context.Context) (string, error) { return s.secret() }
	if s.TokenURL != "" {
		src, err := NewTokenSource(s, secret, t)
		if err != nil {
			return nil, err
		}
		if _, err := src.Token(ctx); err != nil {
			return nil, err
		}
		give = src.Token
	}
	return bearer{oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
		token, err := give(ctx)
		return oauth.Auth{Token: token, Extensions: more}, err
	})}, nil
}

// checkEndpoint rejects a token endpoint to which the client secret would be sent unencrypted.
func checkEndpoint(text string) error {
	if text == "" {
		return nil
	}
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Hostname() == "":
		return errors.New("token endpoint: want a URL, https://HOST/PATH")
	case u.User != nil:
		return errors.New(
			"token endpoint: remove the user and password from the URL, because other users of this machine can see it")
	case u.Scheme == "https", u.Scheme == "http" && local(u.Hostname()):
		return nil
	}
	return errors.New(
		"token endpoint: want https to protect the client secret; http is allowed only for loopback addresses")
}

func local(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

// TokenSource caches an OAuth token, and fetches a new token shortly before the cached token expires.
type TokenSource struct {
	name   string // the endpoint as it appears in errors
	from   clientcredentials.Config
	client *http.Client

	turn chan struct{} // a cancellable lock that guards the cached token
	last *oauth2.Token
}

// NewTokenSource returns a TokenSource that trusts the system's CAs and the brokers' CA, if one is configured.
func NewTokenSource(s *SASL, secret string, t *TLS) (*TokenSource, error) {
	roots, err := x509.SystemCertPool()
	if err != nil || roots == nil {
		roots = x509.NewCertPool()
	}
	c, err := t.read()
	if err != nil {
		return nil, err
	}
	roots.AppendCertsFromPEM(c.CAs)
	at, err := url.Parse(s.TokenURL)
	if err != nil {
		return nil, errors.New("token endpoint: want a URL, https://HOST/PATH")
	}
	plain := at.Scheme == "http"
	dialer := &net.Dialer{Timeout: endpointWaitMax, Control: func(_, address string, _ syscall.RawConn) error {
		return CheckAddress(address, plain)
	}}
	src := &TokenSource{name: at.Scheme + "://" + at.Host + at.Path, turn: make(chan struct{}, 1), client: &http.Client{
		Timeout: endpointWaitMax,
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DialContext: dialer.DialContext, DisableKeepAlives: true,
			TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots},
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	src.from = clientcredentials.Config{
		ClientID: s.User, ClientSecret: secret, TokenURL: s.TokenURL, Scopes: strings.Fields(s.Scope),
	}
	return src, nil
}

// CheckAddress checks the resolved address of the endpoint before it is dialled. Plain HTTP is allowed only to loopback
// addresses. Link-local addresses are rejected, because cloud metadata services serve the machine's credentials there.
func CheckAddress(address string, plain bool) error {
	at, err := netip.ParseAddrPort(address)
	switch ip := at.Addr().Unmap(); {
	case err != nil:
		return err
	case plain && !ip.IsLoopback():
		return errors.New("the host name resolves to a non-loopback address: want https")
	case ip.IsLinkLocalUnicast():
		return errors.New("the host has a link-local address, which is not allowed")
	}
	return nil
}

// Token returns a token that is valid for at least a few more seconds. Only one caller at a time contacts the endpoint,
// while other callers wait. Cancelling ctx aborts both the wait and the request.
func (t *TokenSource) Token(ctx context.Context) (string, error) {
	select {
	case t.turn <- struct{}{}:
	case <-ctx.Done():
		return "", ctx.Err()
	}
	defer func() { <-t.turn }()
	if t.last.Valid() {
		return t.last.AccessToken, nil
	}
	next, err := t.from.Token(context.WithValue(ctx, oauth2.HTTPClient, t.client))
	if err != nil {
		return "", fmt.Errorf("%w: failed to fetch a token from %s: %w", ErrToken, t.name, endpointError(err))
	}
	if next.Expiry.IsZero() {
		next.Expiry = time.Now().Add(unknownLife)
	}
	t.last = next
	return next.AccessToken, nil
}

// endpointError reduces the error of a token request to one line. It includes the response body only if the body is an
// OAuth error.
func endpointError(err error) error {
	var answer *oauth2.RetrieveError
	var at *url.Error
	switch {
	case errors.As(err, &at):
		return at.Err
	case !errors.As(err, &answer):
		return err
	case answer.ErrorCode != "":
		return fmt.Errorf("%s: %q", answer.ErrorCode, answer.ErrorDescription)
	case answer.Response.StatusCode/100 == 3:
		return fmt.Errorf("%s: redirects are not followed, so give the final URL of the endpoint",
			answer.Response.Status)
	}
	return errors.New(answer.Response.Status)
}

// bearer wraps franz-go's mechanism to report why a broker rejected a token, which franz-go does not expose.
type bearer struct{ sasl.Mechanism }

func (b bearer) Authenticate(ctx context.Context, host string) (sasl.Session, []byte, error) {
	s, first, err := b.Mechanism.Authenticate(ctx, host)
	return bearerSession{s}, first, err
}

type bearerSession struct{ sasl.Session }

// Challenge handles the broker's response, which is empty on success and JSON with a status on failure (RFC 7628,
// 3.2.2).
func (s bearerSession) Challenge(answer []byte) (bool, []byte, error) {
	if len(answer) == 0 {
		return s.Session.Challenge(answer)
	}
	var said struct{ Status string }
	if json.Unmarshal(answer, &said) != nil || said.Status == "" {
		said.Status = "no reason given"
	}
	return false, nil, fmt.Errorf("%w: a broker rejected the token: %s", ErrToken, said.Status)
}
