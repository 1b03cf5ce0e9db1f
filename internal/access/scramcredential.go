package access

import (
	"cmp"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"hash"
	"hash/maphash"
	"math/big"
	"strings"
)

// These are the SASL mechanisms. PLAIN has no credentials of its own: it checks the password against a SCRAM key.
const (
	Plain    = "PLAIN"
	SCRAM256 = "SCRAM-SHA-256"
	SCRAM512 = "SCRAM-SHA-512"
)

// Mechanisms lists the SASL mechanisms that dyno supports.
var Mechanisms = []string{Plain, SCRAM256, SCRAM512}

// These are Kafka's limits for the iterations of a SCRAM credential. Kafka's tools use the minimum by default.
const (
	IterationsMin = 4096
	IterationsMax = 16384
)

// hashOf returns the hash function of a SCRAM mechanism, or nil for another mechanism.
func hashOf(mechanism string) func() hash.Hash {
	switch mechanism {
	case SCRAM256:
		return sha256.New
	case SCRAM512:
		return sha512.New
	}
	return nil
}

// Credential holds the keys that verify a user's password for one SCRAM mechanism (RFC 5802).
type Credential struct {
	User       string `json:"user"`
	Mechanism  string `json:"mechanism"`
	Iterations int    `json:"iterations,omitempty"`
	Salt       []byte `json:"salt,omitempty"`
	StoredKey  []byte `json:"stored_key,omitempty"`
	ServerKey  []byte `json:"server_key,omitempty"`
	// Serial tells a user from an earlier, deleted user of the same name. Policy.Apply assigns it, starting at 1.
	Serial int64 `json:"serial,omitempty"`
}

// String describes the credential without its keys.
func (c Credential) String() string { return fmt.Sprintf("%s of user %q", c.Mechanism, c.User) }

func compareCredentials(a, b Credential) int {
	return cmp.Or(strings.Compare(a.User, b.User), strings.Compare(a.Mechanism, b.Mechanism))
}

// Check returns ErrInvalid if the credential cannot be stored.
func (c Credential) Check() error {
	h := hashOf(c.Mechanism)
	switch {
	case h == nil || len(c.StoredKey) != h().Size() || len(c.ServerKey) != h().Size():
		return fmt.Errorf("%w: the credential has an unknown mechanism or a key of the wrong size", ErrInvalid)
	case c.Iterations < IterationsMin || c.Iterations > IterationsMax:
		return fmt.Errorf("%w: %d iterations: want %d to %d", ErrInvalid, c.Iterations, IterationsMin, IterationsMax)
	case len(c.Salt) == 0 || len(c.Salt) > textBytesMax:
		return fmt.Errorf("%w: the salt must have 1 to %d bytes", ErrInvalid, textBytesMax)
	case c.User == Anonymous || c.User == wildcard:
		return fmt.Errorf("%w: the user name %s is reserved", ErrInvalid, c.User)
	}
	return checkText("user name", c.User)
}

// WithKeys returns the credential with the keys for a salted password. The mechanism must be a SCRAM mechanism.
func (c Credential) WithKeys(salted []byte) Credential {
	h := hashOf(c.Mechanism)
	stored := h()
	stored.Write(sign(h, salted, "Client Key"))
	c.StoredKey, c.ServerKey = stored.Sum(nil), sign(h, salted, "Server Key")
	return c
}

// Salted returns the salted form of a password. As in Kafka, the password is not normalized with SASLprep.
func (c Credential) Salted(password string) []byte {
	h := hashOf(c.Mechanism)
	salted, err := pbkdf2.Key(h, password, c.Salt, c.Iterations, h().Size())
	if err != nil { // In FIPS mode, a short salt is refused. A random key then matches no password.
		return []byte(rand.Text())
	}
	return salted
}

func sign(h func() hash.Hash, key []byte, message string) []byte {
	mac := hmac.New(h, key)
	mac.Write([]byte(message))
	return mac.Sum(nil)
}

// NewCredentials returns a user's credentials for both SCRAM mechanisms, with random salts.
func NewCredentials(user, password string) (list []Credential) {
	for _, mechanism := range []string{SCRAM256, SCRAM512} {
		c := Credential{User: user, Mechanism: mechanism, Iterations: IterationsMin, Salt: saltOf([]byte(rand.Text()))}
		list = append(list, c.WithKeys(c.Salted(password)))
	}
	return list
}

// saltOf derives a salt from a seed. The salt has the form that Kafka's tools use, 130 bits in base 36, so it does not
// reveal whether its user exists.
func saltOf(seed []byte) []byte {
	sum := sha256.Sum256(seed)
	n := new(big.Int).SetBytes(sum[:])
	return n.Rsh(n, 256-130).Append(nil, 36)
}

// Credential finds a user's credential for a mechanism.
func (p *Policy) Credential(user, mechanism string) (Credential, bool) {
	return p.Credentials.find(Credential{User: user, Mechanism: mechanism})
}

// serialOf returns the serial number of a user, or 0 if the user does not exist.
func (p *Policy) serialOf(user string) int64 {
	return orZero(p.serials.get(maphash.String(hashSeed, user), user))
}

// credentialOrDecoy returns a user's credential. For an unknown user it returns a credential that no password matches.
func (p *Policy) credentialOrDecoy(user, mechanism string) Credential {
	decoy := Credential{User: user, Mechanism: mechanism, Iterations: IterationsMin,
		Salt: saltOf(sign(sha256.New, p.Decoy, mechanism+user))}.WithKeys([]byte(rand.Text()))
	if c, found := p.Credential(user, mechanism); found {
		return c
	}
	return decoy
}
