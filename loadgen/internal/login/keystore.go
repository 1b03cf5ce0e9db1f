package login

import (
	"bytes"
	"crypto"
	"crypto/sha1"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"software.sslmate.com/src/go-pkcs12" // unlike x/crypto/pkcs12, reads the AES stores of current Java and OpenSSL

	"dyno/internal/textfile"
)

// The settings that contain passwords. Java and librdkafka use the same names.
const (
	trustStorePassword = "ssl.truststore.password"
	keyStorePassword   = "ssl.keystore.password"
	keyPassword        = "ssl.key.password"
)

// passwords finds the passwords of a store and of the keys in it. A password is resolved only if the file needs it.
type passwords struct {
	from         *properties
	storeSetting string
	keySetting   string // empty if the keys are not needed
}

func (p passwords) store() string { return p.from.password(p.storeSetting) }

func (p passwords) key() string {
	return p.from.password(p.from.firstSet(p.keySetting, p.storeSetting))
}

func wrongPassword(setting string) error {
	return fmt.Errorf("the password is wrong or missing: set %s in the file given to --command-config", setting)
}

// store holds the certificates and private keys of one file.
type store struct {
	certs []*x509.Certificate
	keys  []crypto.PrivateKey
}

// decode detects the format from the content. Java does so too: its default type, JKS, also opens PKCS #12 files.
func (s *store) decode(raw []byte, with passwords) (err error) {
	switch {
	case bytes.HasPrefix(raw, []byte{0xFE, 0xED, 0xFE, 0xED}):
		return s.decodeJKS(raw, with)
	case bytes.HasPrefix(raw, []byte{0xCE, 0xCE, 0xCE, 0xCE}):
		return errors.New("JCEKS is not supported: convert the file with keytool -importkeystore -deststoretype PKCS12")
	case !isLongSequence(raw):
		return s.decodePEM(raw, with)
	}
	if s.certs, err = x509.ParseCertificates(raw); err == nil {
		return nil
	}
	return s.decodePKCS12(raw, with)
}

// isLongSequence reports whether raw begins with an ASN.1 sequence whose length is indefinite or takes 1 to 4 further
// bytes.
func isLongSequence(raw []byte) bool {
	if len(raw) < 2 {
		return false
	}
	tag, length := raw[0], raw[1]
	return tag == 0x30 && length >= 0x80 && length <= 0x84
}

func (s *store) decodePEM(raw []byte, with passwords) error {
	text, err := textfile.PEM(raw)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			s.addCertificate(block.Bytes)
		} else if strings.HasSuffix(block.Type, "PRIVATE KEY") && with.keySetting != "" {
			key, err := decodePEMKey(block, with.key)
			if err != nil {
				return err
			}
			s.keys = append(s.keys, key)
		}
	}
	return err
}

// addCertificate skips a certificate that Go cannot parse, because large bundles of CAs contain a few of them.
func (s *store) addCertificate(der []byte) {
	if cert, err := x509.ParseCertificate(der); err == nil {
		s.certs = append(s.certs, cert)
	}
}

// loadJKS parses a JKS file. The store's password protects only the digest that follows the entries. Like Java, loadJKS
// ignores the digest if there is no password.
func loadJKS(raw []byte, with passwords) (keystore.KeyStore, error) {
	jks := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	password, reader := with.store(), bytes.NewReader(raw)
	switch err := jks.Load(reader, []byte(password)); {
	case err == nil:
		return jks, nil
	case err.Error() != "got invalid digest": // the library has no error values to compare with
		return jks, fmt.Errorf("the JKS file is damaged: %w", err)
	case password != "":
		return jks, wrongPassword(with.storeSetting)
	}
	// The library cannot ignore the digest, so give it the digest of the empty password. The phrase is part of JKS.
	entries := raw[:len(raw)-reader.Len()-sha1.Size]
	digest := sha1.Sum(slices.Concat([]byte("Mighty Aphrodite"), entries))
	return jks, jks.Load(bytes.NewReader(slices.Concat(entries, digest[:])), nil)
}

func (s *store) decodeJKS(raw []byte, with passwords) error {
	jks, err := loadJKS(raw, with)
	if err != nil {
		return err
	}
	for _, alias := range jks.Aliases() {
		if entry, err := jks.GetTrustedCertificateEntry(alias); err == nil {
			s.addCertificate(entry.Certificate.Content)
			continue
		}
		chain, _ := jks.GetPrivateKeyEntryCertificateChain(alias) // JKS has only these two kinds of entries
		for _, cert := range chain {
			s.addCertificate(cert.Content)
		}
		if with.keySetting == "" {
			continue
		}
		entry, err := jks.GetPrivateKeyEntry(alias, []byte(with.key()))
		if err != nil {
			return wrongPassword(with.keySetting)
		}
		key, err := x509.ParsePKCS8PrivateKey(entry.PrivateKey)
		if err != nil {
			return fmt.Errorf("key %q: want an RSA, EC or Ed25519 key: %w", alias, err)
		}
		s.keys = append(s.keys, key)
	}
	return nil
}

func (s *store) decodePKCS12(raw []byte, with passwords) (err error) {
	password := with.from.password(with.from.firstSet(with.storeSetting, with.keySetting))
	if s.certs, err = pkcs12.DecodeTrustStore(raw, password); err == nil {
		return nil
	}
	key, first, others, err := pkcs12.DecodeChain(raw, password)
	if errors.Is(err, pkcs12.ErrIncorrectPassword) {
		return wrongPassword(with.storeSetting)
	} else if err != nil {
		return fmt.Errorf("want a PKCS #12 file with one key or with trusted certificates; "+
			"convert other files to PEM with openssl pkcs12 -nodes: %w", err)
	}
	s.certs, s.keys = slices.Insert(others, 0, first), []crypto.PrivateKey{key}
	return nil
}

// encodePair returns the PEM text of a key, its certificate and the issuers of that certificate. A key store lists its
// certificates in any order, and may contain unrelated certificates.
func encodePair(key crypto.PrivateKey, certs []*x509.Certificate) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	signer, ok := key.(crypto.Signer)
	if err != nil || !ok {
		return nil, errors.New("want an RSA, EC or Ed25519 key")
	}
	var chain []*x509.Certificate
	next := func(c *x509.Certificate) bool {
		if len(chain) == 0 {
			public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
			return ok && public.Equal(signer.Public())
		}
		return c.Subject.String() == chain[len(chain)-1].Issuer.String() && !slices.ContainsFunc(chain, c.Equal)
	}
	for i := slices.IndexFunc(certs, next); i >= 0; i = slices.IndexFunc(certs, next) {
		chain = append(chain, certs[i])
	}
	if len(chain) == 0 {
		return nil, errors.New("the private key does not match the certificate")
	}
	return append(encodeCertificates(chain), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})...), nil
}

func encodeCertificates(certs []*x509.Certificate) (text []byte) {
	for _, cert := range certs {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return text
}
