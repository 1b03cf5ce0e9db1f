package login

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"dyno/internal/textfile"
)

// SASL mechanisms, by their protocol names.
const (
	Plain       = "PLAIN"
	Scram256    = "SCRAM-SHA-256"
	Scram512    = "SCRAM-SHA-512"
	OAuthBearer = "OAUTHBEARER"
	AWSMSKIAM   = "AWS_MSK_IAM"
)

// delegationToken is the only extension of SCRAM. It means that the user and password are a Kafka delegation token.
const delegationToken = "tokenauth=true"

// SASL configures client authentication. Its exported fields contain the locations of secrets, never the secrets.
type SASL struct {
	Mechanism string // one of the mechanism constants; empty disables authentication
	// User is the user name. For AWS_MSK_IAM it is the AWS profile. For OAUTHBEARER it is the client id, or empty if
	// the token comes from a file.
	User string
	// PassFile locates the secret: a file path, env:NAME or properties:FILE. For AWS_MSK_IAM it is a shared credentials
	// file.
	PassFile string

	TokenURL   string // OAUTHBEARER: the endpoint that issues tokens for User and its secret
	Scope      string // OAUTHBEARER: space-separated scopes to request
	Extensions string // OAUTHBEARER: key=value,… pairs sent to the broker with the token; SCRAM: tokenauth=true

	packed *sealed // set by Unpack; replaces PassFile
}

// Parse parses mechanism:user:secret, in which secret is a file or env:NAME. The mechanism is case-insensitive, and
// SCRAM-256 and SCRAM-512 are accepted as short forms. AWS_MSK_IAM needs no user or secret.
func Parse(text string) (SASL, error) {
	f := strings.SplitN(text, ":", 3)
	name := strings.ToUpper(f[0])
	switch name {
	case "SCRAM-256", "SCRAM-512":
		name = strings.Replace(name, "-", "-SHA-", 1)
	case "AWS-MSK-IAM":
		name = AWSMSKIAM
	}
	s := SASL{Mechanism: name}
	if len(f) > 1 {
		s.User = f[1]
	}
	if len(f) > 2 {
		s.PassFile = f[2]
	}
	if text == "" {
		return s, errors.New("sasl: want mechanism:user:passfile")
	}
	return s, s.check()
}

// check validates the fields that Parse sets.
func (s *SASL) check() error {
	switch s.Mechanism {
	case "", AWSMSKIAM:
		return nil
	case Plain, Scram256, Scram512:
		if s.User == "" || s.PassFile == "" {
			return errors.New("sasl: want mechanism:user:passfile")
		}
	case OAuthBearer:
		if s.PassFile == "" {
			return errors.New(
				"sasl: want oauthbearer::tokenfile, or oauthbearer:client-id:secretfile with a token endpoint")
		}
	default:
		// The error does not quote the mechanism, because the user might have typed a password in its place.
		return errors.New("sasl mechanism: want PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512, OAUTHBEARER or AWS_MSK_IAM")
	}
	return nil
}

// Validate returns an error for the first invalid setting, without reading any file. overTLS is true if TLS is enabled.
func (s *SASL) Validate(overTLS bool) error {
	if err := s.check(); err != nil {
		return err
	}
	hasOAuthExtensions := s.Extensions != "" && !s.delegated()
	hasOAuthSettings := s.TokenURL != "" || s.Scope != "" || hasOAuthExtensions
	switch {
	case s.Mechanism == AWSMSKIAM && !overTLS:
		return errors.New("sasl: AWS_MSK_IAM requires TLS: add --tls")
	case s.Mechanism != OAuthBearer && hasOAuthSettings:
		return errors.New("sasl: a token endpoint, scope or extensions require OAUTHBEARER: " +
			"give --sasl oauthbearer:client-id:secretfile")
	case s.Mechanism != OAuthBearer:
		return nil
	case s.TokenURL == "" && (s.User != "" || s.Scope != ""):
		return errors.New("sasl: a client id or scope requires a token endpoint: set it with --oauth-url, " +
			"or give a token as oauthbearer::tokenfile")
	case s.TokenURL != "" && s.User == "":
		return errors.New("sasl: a token endpoint requires a client id: give --sasl oauthbearer:client-id:secretfile")
	}
	if _, err := s.extensions(); err != nil {
		return err
	}
	return checkEndpoint(s.TokenURL)
}

func (s *SASL) delegated() bool {
	return s.Extensions == delegationToken && (s.Mechanism == Scram256 || s.Mechanism == Scram512)
}

// Load reads the secret and returns the mechanism. If there is a token endpoint, Load fetches the first token, so that
// endpoint errors are reported before a broker is contacted. Cancelling ctx aborts the token request.
func (s *SASL) Load(ctx context.Context, t *TLS) (sasl.Mechanism, error) {
	switch s.Mechanism {
	case AWSMSKIAM:
		_, err := s.awsKeys()
		return iam{s}, err
	case OAuthBearer:
		return s.bearer(ctx, t)
	}
	pass, err := s.secret()
	if err != nil {
		return nil, err
	}
	switch s.Mechanism {
	case Scram256:
		return scram.Auth{User: s.User, Pass: pass, IsToken: s.delegated()}.AsSha256Mechanism(), nil
	case Scram512:
		return scram.Auth{User: s.User, Pass: pass, IsToken: s.delegated()}.AsSha512Mechanism(), nil
	}
	return plain.Auth{User: s.User, Pass: pass}.AsMechanism(), nil
}

// Password reads the password of a PLAIN or SCRAM login, for a server that does not speak SASL.
func (s *SASL) Password() (string, error) {
	if s.Mechanism != Plain && s.Mechanism != Scram256 && s.Mechanism != Scram512 {
		return "", fmt.Errorf("sasl: %s has no password: want PLAIN or SCRAM", s.Mechanism)
	}
	return s.secret()
}

// These prefixes in PassFile select a secret from an environment variable or from a properties file.
const (
	fromEnv        = "env:"
	fromProperties = "properties:"
)

// secret reads the secret that PassFile refers to, without a trailing newline. Errors never include PassFile, because
// the user may have given the password instead of a path.
func (s *SASL) secret() (string, error) {
	const where = "the third part of mechanism:user:passfile"
	if s.packed != nil {
		return string(s.packed.Secret), nil
	}
	if name, ok := strings.CutPrefix(s.PassFile, fromEnv); ok {
		if v := os.Getenv(name); v != "" {
			return v, nil
		}
		return "", fmt.Errorf("sasl: the environment variable named in %s is empty or not set", where)
	}
	if path, ok := strings.CutPrefix(s.PassFile, fromProperties); ok {
		p, err := readProperties(path)
		if err != nil {
			return "", err
		}
		return p.secret(s.Mechanism)
	}
	pass, err := textfile.Secret(s.PassFile)
	if err != nil {
		return "", fmt.Errorf("sasl: cannot read the file named in %s: %w", where, err)
	}
	return pass, nil
}
