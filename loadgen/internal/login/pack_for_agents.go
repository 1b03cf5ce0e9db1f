package login

import (
	"cmp"
	"encoding/json"
	"errors"
	"os"

	"dyno/internal/awskeys"
)

// packedLocation replaces each location in the settings that Unpack returns. If those settings are encoded and decoded
// again, they lose their credentials, and Load then fails to open a file of this name.
const packedLocation = "(packed)"

// bundle is the result of Pack: the settings, and the contents of everything that they refer to.
type bundle struct {
	TLS          TLS
	SASL         SASL
	Certificates certificates
	Secret       []byte // the password, the token or the client secret
	AWSKeys      awskeys.Keys
	AWSRegion    string
}

// sealed keeps a bundle out of printed values. For a verb that does not fit a pointer, such as %s, package fmt prints
// the struct that the pointer refers to, but it never follows a second pointer.
type sealed struct{ *bundle }

// Pack reads every file and environment variable that the settings refer to, so that a process on another machine can
// log in with the result of Unpack. It makes no network request. The result contains the secrets unencrypted: the
// caller must send it only over an encrypted connection, and must not log or store it.
//
// The result is a snapshot. A token or AWS keys that are replaced later do not reach the other process, but that
// process fetches and renews its own tokens if there is a token endpoint. If the settings name no AWS profile or file
// and this machine has no AWS keys, the other process uses its own keys. If the settings name no CA, the other process
// trusts the CAs of its own system.
func Pack(t TLS, s SASL) ([]byte, error) {
	b := bundle{TLS: t, SASL: s}
	b.TLS.Properties = ""
	err := s.Validate(t.On())
	if err == nil {
		b.Certificates, err = t.read()
	}
	if err == nil {
		err = b.addSecret()
	}
	if err != nil {
		return nil, err
	}
	for _, location := range []*string{&b.TLS.CA, &b.TLS.Cert, &b.TLS.Key, &b.SASL.PassFile} {
		if *location != "" {
			*location = packedLocation
		}
	}
	return json.Marshal(b)
}

// addSecret reads the secret or the AWS keys that b.SASL refers to.
func (b *bundle) addSecret() (err error) {
	switch s := &b.SASL; s.Mechanism {
	case "":
		return nil
	case AWSMSKIAM:
		b.AWSRegion = cmp.Or(s.packedRegion(), os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
		if b.AWSKeys, err = s.awsKeys(); errors.Is(err, awskeys.ErrNoKeys) && s.User == "" {
			return nil
		}
		s.PassFile = packedLocation
		return err
	}
	secret, err := b.SASL.secret()
	b.Secret = []byte(secret)
	return err
}

// Unpack decodes the result of Pack. The returned settings keep their credentials in memory, where printing and
// encoding do not reach them. Copy the settings by assignment; to pass them to another process, call Pack again.
func Unpack(packed []byte) (TLS, SASL, error) {
	b := new(bundle)
	if json.Unmarshal(packed, b) != nil { // the decoder's error may quote a secret
		return TLS{}, SASL{}, errors.New("unpack the TLS and SASL settings: the data is damaged")
	}
	t, s := b.TLS, b.SASL
	if t.On() {
		t.packed = &sealed{b}
	}
	if s.Mechanism != "" {
		s.packed = &sealed{b}
	}
	return t, s, s.Validate(t.On())
}
