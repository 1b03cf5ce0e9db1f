package textfile

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
)

// Certificates reads CA certificates from a PEM file.
func Certificates(path string) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	b, err := ReadPEM(path)
	if err == nil && !pool.AppendCertsFromPEM(b) {
		err = fmt.Errorf("%s contains no PEM certificate: want a block that begins with -----BEGIN CERTIFICATE-----",
			path)
	}
	return pool, err
}

// KeyPair reads a certificate and its private key from PEM files. Intermediate certificates may follow the certificate
// in its file. The two paths may be the same.
func KeyPair(certPath, keyPath string) (tls.Certificate, error) {
	cert, err := ReadPEM(certPath)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadPEM(keyPath)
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

// ReadPEM returns the contents of a PEM file with the white space around each line removed. Text between the blocks may
// be in any encoding, because openssl writes subject names there.
func ReadPEM(path string) ([]byte, error) {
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
	if order := detectUTF16(raw); order != nil {
		text, err := fromUTF16(raw, order)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		raw = []byte(text)
	}
	raw = bytes.ReplaceAll(raw, []byte(byteOrderMark), nil)
	raw = bytes.ReplaceAll(bytes.ReplaceAll(raw, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))
	// If two PEM files were concatenated without a newline between them, insert the newline.
	raw = bytes.ReplaceAll(raw, []byte("----------BEGIN"), []byte("-----\n-----BEGIN"))
	lines := bytes.Split(raw, []byte("\n"))
	for i := range lines {
		lines[i] = bytes.TrimSpace(lines[i])
	}
	return append(bytes.Join(lines, []byte("\n")), '\n'), nil
}
