package textfile

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"regexp"
)

// Certificates reads CA certificates from a PEM file.
func Certificates(path string) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	b, err := ReadBundle(path)
	for _, ca := range b.CAs {
		pool.AddCert(ca)
	}
	return pool, err
}

// CertificateList is like Certificates, but returns a list. It skips the blocks that are not valid certificates.
func CertificateList(path string) (list []*x509.Certificate, err error) {
	b, err := readPEM(path)
	for block, rest := pem.Decode(b); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			list = append(list, cert)
		}
	}
	return list, err
}

// Bundle is the content of a PEM file of CAs.
type Bundle struct {
	CAs []*x509.Certificate
	// Incomplete is true if a block lacks its end or is damaged, as in a file that is still being written.
	Incomplete bool
}

// ReadBundle reads a PEM file, which must contain at least one certificate.
func ReadBundle(path string) (Bundle, error) {
	const begin = "-----BEGIN"
	text, err := readPEM(path)
	if err != nil {
		return Bundle{}, err
	}
	var b Bundle
	blocks := 0
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		blocks++
		cert, err := x509.ParseCertificate(block.Bytes)
		if err == nil && block.Type == "CERTIFICATE" && len(block.Headers) == 0 {
			b.CAs = append(b.CAs, cert)
		}
	}
	if len(b.CAs) == 0 {
		return b, fmt.Errorf("%s contains no PEM certificate: want a block that begins with %s CERTIFICATE-----", path,
			begin)
	}
	unendedLine := text[bytes.LastIndexByte(text, '\n')+1:]
	b.Incomplete = bytes.Count(text, []byte(begin)) > blocks || bytes.HasPrefix(unendedLine, []byte("-"))
	return b, nil
}

// KeyPair reads a certificate and its private key from PEM files. Intermediate certificates may follow the certificate
// in its file. The two paths may be the same.
func KeyPair(certPath, keyPath string) (tls.Certificate, error) {
	cert, err := readPEM(certPath)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readPEM(keyPath)
	if err != nil {
		return tls.Certificate{}, err
	}
	if bytes.Contains(key, []byte("BEGIN ENCRYPTED PRIVATE KEY")) || bytes.Contains(key, []byte(" 4,ENCRYPTED")) {
		return tls.Certificate{}, fmt.Errorf(
			"the key in %s has a password: remove it with openssl pkey -in FILE -out NEW", keyPath)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return pair, fmt.Errorf("failed to load certificate %s with key %s: %w", certPath, keyPath, err)
	}
	return pair, nil
}

// readPEM reads a PEM file and normalises it with PEM.
func readPEM(path string) ([]byte, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	switch {
	case len(raw) > 1 && raw[0] == 0x30 && raw[1] >= 0x80:
		return nil, fmt.Errorf("%s is binary (DER or PKCS #12): convert it to PEM with openssl x509 -inform der, or "+
			"openssl pkcs12 -nodes", path)
	case bytes.HasPrefix(raw, []byte{0xFE, 0xED, 0xFE, 0xED}):
		return nil, fmt.Errorf("%s is a Java keystore: export its certificates as PEM with keytool -exportcert -rfc",
			path)
	}
	if raw, err = PEM(raw); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return raw, nil
}

// pemBoundary matches the line that begins or ends a PEM block, with the white space around it.
var pemBoundary = regexp.MustCompile(`\s*(-----(?:BEGIN|END) [A-Z0-9 ]+-----)\s*`)

// PEM normalises text for package encoding/pem. It removes the white space around each line, and it restores the line
// breaks around a block, which are lost if files are concatenated or if the block is a value in a properties file. Text
// between the blocks may be in any encoding, because openssl writes subject names there.
func PEM(raw []byte) ([]byte, error) {
	if order := detectUTF16(raw); order != nil {
		text, err := fromUTF16(raw, order)
		if err != nil {
			return nil, err
		}
		raw = []byte(text)
	}
	raw = bytes.ReplaceAll(raw, []byte(byteOrderMark), nil)
	raw = bytes.ReplaceAll(bytes.ReplaceAll(raw, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))
	lines := bytes.Split(pemBoundary.ReplaceAll(raw, []byte("\n$1\n")), []byte("\n"))
	for i := range lines {
		lines[i] = bytes.TrimSpace(lines[i])
	}
	return bytes.Join(lines, []byte("\n")), nil
}
