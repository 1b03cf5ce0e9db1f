package clusterctl

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
)

var errLogin = errors.New("failed to log in")

// session sends requests with the TLS settings and the password of a Client. It must not be used concurrently.
type session struct {
	c       *Client
	base    *http.Transport
	refused error // the last failure that other login settings could fix
}

// connect returns an HTTP client that logs in. It follows no redirect, which could lead the password to another server.
func (c *Client) connect(base *http.Transport) (*http.Client, *session) {
	base.TLSClientConfig = c.TLS
	s := &session{c: c, base: base}
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &http.Client{Transport: s, CheckRedirect: stay}, s
}

// RoundTrip implements http.RoundTripper. It sends the password only over HTTPS.
func (s *session) RoundTrip(req *http.Request) (*http.Response, error) {
	if s.c.TLS != nil {
		req = req.Clone(req.Context())
		req.URL.Scheme = "https"
		if s.c.User != "" {
			req.SetBasicAuth(s.c.User, s.c.Password)
		}
	}
	resp, err := s.base.RoundTrip(req)
	var cause string
	switch {
	case errors.As(err, new(*tls.CertificateVerificationError)):
		cause = err.Error() + "; check --tls-ca, or give a name of the certificate with --tls-server-name"
	case errors.As(err, new(tls.RecordHeaderError)):
		cause = "the port does not use TLS; leave out the login flags, or set admin_tls on the node"
	case err != nil:
	case resp.StatusCode == http.StatusBadRequest && resp.Proto == "HTTP/1.0": // from net/http, in place of a handshake
		cause = "the port expects HTTPS; give --command-config, or --tls-ca and --sasl"
	case resp.StatusCode == http.StatusUnauthorized && s.c.User == "":
		cause = "the node needs a user and a password; give --command-config or --sasl"
	case resp.StatusCode == http.StatusUnauthorized:
		cause = "the user name or the password is wrong"
	case resp.StatusCode == http.StatusForbidden && s.c.User != "":
		cause = fmt.Sprintf("no ACL allows user %q to use %s; status needs the operation describe on the cluster, "+
			"and the other commands need alter; see dyno acl add --cluster", s.c.User, req.URL.Path)
	}
	if cause != "" {
		s.refused = fmt.Errorf("%w at %s: %s", errLogin, req.URL.Host, cause)
	}
	return resp, err
}
