package loadgen

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"

	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/login"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// TLSConfig enables TLS and holds the paths of the CA and client certificate files.
type TLSConfig = login.TLS

// SASLConfig configures client authentication. It holds the location of the secret, not the secret itself. Results show
// only its mechanism.
type SASLConfig = login.SASL

// ParseSASL parses mechanism:user:secret, in which secret is a file or env:NAME. The mechanism is case-insensitive, and
// SCRAM-256 and SCRAM-512 are accepted as short forms. AWS_MSK_IAM needs no user or secret.
func ParseSASL(text string) (SASLConfig, error) {
	s, err := login.Parse(text)
	if err != nil {
		err = usage("%w", err)
	}
	return s, err
}

// ReadClientProperties reads the broker, TLS and SASL settings from a Java or librdkafka client.properties file. The
// returned SASLConfig refers to the file and contains no secret. All errors wrap ErrUsage.
func ReadClientProperties(path string) (brokers []string, t TLSConfig, s SASLConfig, err error) {
	if brokers, t, s, err = login.ReadProperties(path); err != nil {
		err = usage("%w", err)
	}
	return brokers, t, s, err
}

// UnusedClientProperties returns the names of the settings in a client.properties file that ReadClientProperties
// ignores. It returns nil if the file cannot be read.
func UnusedClientProperties(path string) []string {
	others, _ := login.OtherProperties(path) // ReadClientProperties reports the error
	return slices.Sorted(maps.Keys(others))
}

// LoginOpts returns the client options for TLS and SASL. Cancelling ctx aborts a request to a token endpoint. The
// function fails with ErrUsage or ErrUnreachable.
func LoginOpts(ctx context.Context, t TLSConfig, s SASLConfig) (opts []kgo.Opt, err error) {
	secure, opts, err := loginParts(ctx, t, s)
	if secure != nil {
		opts = append(opts, kgo.DialTLSConfig(secure))
	}
	return opts, err
}

// loginParts returns the TLS configuration or nil, and the client options for SASL.
func loginParts(ctx context.Context, t TLSConfig, s SASLConfig) (secure *tls.Config, opts []kgo.Opt, err error) {
	if err := checkLogin(&t, &s); err != nil {
		return nil, nil, err
	}
	if t.On() {
		if secure, err = t.Load(); err != nil {
			return nil, nil, usage("%w", err)
		}
	}
	if s.Mechanism != "" {
		m, err := s.Load(ctx, &t)
		if errors.Is(err, login.ErrToken) {
			return nil, nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
		} else if err != nil {
			return nil, nil, usage("%w", err)
		}
		opts = append(opts, kgo.SASL(m))
	}
	return secure, opts, nil
}

// checkLogin returns an error for the first invalid TLS or SASL setting, without reading any file.
func checkLogin(t *TLSConfig, s *SASLConfig) error {
	if (t.Cert == "") != (t.Key == "") {
		return usage("a TLS client certificate and its key are required together: give both --tls-cert and --tls-key")
	}
	if err := s.Validate(t.On()); err != nil {
		return usage("%w", err)
	}
	return nil
}

// advise appends a hint to a connection error, if the cause of the error suggests a setting that would fix it.
func (c *Config) advise(err error) error {
	var hint string
	switch {
	case errors.Is(err, kerr.UnsupportedSaslMechanism):
		hint = "choose another mechanism with --sasl"
	case errors.Is(err, kerr.IllegalSaslState):
		hint = "this port may not use authentication: leave out --sasl"
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		hint = "the user needs write permission on the topic, and before Kafka 2.8 also IdempotentWrite on the cluster"
	case errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		hint = "the user needs write permission on transactional ids that start with " + cmp.Or(c.ClientID, client.ID)
	case errors.As(err, new(*kerr.Error)) || !errors.As(err, new(client.HandshakeError)) ||
		errors.Is(err, login.ErrToken):
		return err
	case errors.As(err, new(x509.UnknownAuthorityError)):
		hint = "give the CA's PEM file with --tls-ca"
	case errors.As(err, new(x509.HostnameError)):
		hint = "set --tls-server-name to the name in the certificate"
	case errors.As(err, new(*kgo.ErrFirstReadEOF)):
		hint = "if the brokers require TLS or SASL, check --tls and --sasl"
	case errors.As(err, new(*net.OpError)) && c.TLS.On():
		hint = "give a client certificate that the brokers trust with --tls-cert and --tls-key"
	case !c.TLS.On() && c.SASL.Mechanism == "":
		hint = "add --tls, or --tls-ca FILE, if the brokers use TLS"
	case !c.TLS.On():
		hint = "add --tls if the brokers use TLS, or leave out --sasl if they do not use authentication"
	default:
		return err
	}
	return fmt.Errorf("%w (%s)", err, hint)
}
