package fleet

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"

	"dyno/internal/textfile"
)

// keyLengthMin is the minimum length of a shared key. Anybody who can connect to the coordinator learns a public key
// that is derived from the shared key, and can then test guesses offline.
const keyLengthMin = 32

var errOtherKey = errors.New("the agent and the coordinator have different keys: give both the same key")

// Key holds two Ed25519 key pairs that are derived from a shared key, one for each role. Each end of a TLS 1.3
// connection presents the key pair of its own role, and accepts only the public key of the other role.
type Key struct{ coordinator, agent tls.Certificate }

// ReadKey reads a shared key from a file or, for env:NAME, from an environment variable. Errors never quote the source,
// because a user may have passed the key itself.
func ReadKey(source string) (k *Key, err error) {
	var secret string
	if name, ok := strings.CutPrefix(source, "env:"); ok {
		if secret = os.Getenv(name); secret == "" {
			return nil, errors.New("the environment variable is empty or not set")
		}
	} else if secret, err = textfile.Secret(source); err != nil {
		return nil, fmt.Errorf("want a file with the key, or env:NAME: %w", err)
	}
	if secret = strings.TrimSpace(secret); len(secret) < keyLengthMin {
		return nil, fmt.Errorf("the key is shorter than %d characters: create one with `openssl rand -hex 32`",
			keyLengthMin)
	}
	k = new(Key)
	if k.coordinator, err = deriveCertificate(secret, "dyno coordinator"); err != nil {
		return nil, err
	}
	k.agent, err = deriveCertificate(secret, "dyno agent")
	return k, err
}

func deriveCertificate(secret, role string) (tls.Certificate, error) {
	seed, err := hkdf.Key(sha256.New, []byte(secret), nil, role, ed25519.SeedSize)
	if err != nil {
		return tls.Certificate{}, err
	}
	private, blank := ed25519.NewKeyFromSeed(seed), &x509.Certificate{}
	der, err := x509.CreateCertificate(rand.Reader, blank, blank, private.Public(), private)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, err
}

// tlsConfig returns the settings for one end of a connection. It replaces the usual checks of a certificate with a
// comparison of the public key. Validity dates are therefore ignored, and the machines' clocks need not agree.
func tlsConfig(own, other tls.Certificate) *tls.Config {
	want := other.PrivateKey.(ed25519.PrivateKey).Public().(ed25519.PublicKey)
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{own},
		ClientAuth:             tls.RequireAnyClientCert,
		SessionTicketsDisabled: true,
		InsecureSkipVerify:     true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 || !want.Equal(s.PeerCertificates[0].PublicKey) {
				return errOtherKey
			}
			return nil
		},
	}
}
