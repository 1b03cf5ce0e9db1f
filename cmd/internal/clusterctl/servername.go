package clusterctl

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"

	"dyno/engine"
)

// dialNode opens a TLS connection to the admin address of any node. A node publishes the address that it listens on,
// which is usually an IP address, while its certificate may have only DNS names. If the certificate does not list the
// address, dialNode verifies it for another name of that node.
func (c *Client) dialNode(ctx context.Context, network, addr string) (net.Conn, error) {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: verifyDialTimeout}, Config: c.TLS.Clone()}
	conn, err := dialer.DialContext(ctx, network, addr)
	mismatch, ok := errors.AsType[x509.HostnameError](err)
	if !ok || addr == c.Admin || c.TLS.ServerName != "" {
		return conn, err
	}
	for _, name := range c.namesOf(ctx, addr) {
		if name != "" && mismatch.Certificate.VerifyHostname(name) == nil {
			dialer.Config.ServerName = name
			return dialer.DialContext(ctx, network, addr)
		}
	}
	return nil, err
}

// namesOf returns the names that the node at an admin address may have. The names come from the operator or from the
// node that the operator has named, and never from the server whose certificate is in question.
func (c *Client) namesOf(ctx context.Context, addr string) []string {
	given, _, _ := net.SplitHostPort(c.Admin)
	names := []string{given}
	health, err := fetch[engine.Health](ctx, c, http.MethodGet, "/cluster/health", nil)
	if err != nil {
		return names
	}
	for _, n := range health.Nodes {
		if n.Admin == addr {
			advertised, _, _ := net.SplitHostPort(n.Kafka)
			names = append(names, n.AdminName, advertised)
		}
	}
	return names
}
