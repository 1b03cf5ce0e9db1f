package textfile

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"strings"
	"testing"
)

// issue makes a certificate and its key, in PEM.
func issue(t *testing.T) (cert, key []byte) {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, k.Public(), k)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})
}

func TestPEM(t *testing.T) {
	cert, key := issue(t)
	for name, saved := range map[string]func([]byte) []byte{
		"plain":  func(b []byte) []byte { return b },
		"marked": func(b []byte) []byte { return append([]byte(byteOrderMark), b...) },
		"Windows": func(b []byte) []byte {
			return append([]byte(byteOrderMark), bytes.ReplaceAll(b, []byte("\n"), []byte("\r\n"))...)
		},
		"old Mac":  func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("\n"), []byte("\r")) },
		"UTF-16":   func(b []byte) []byte { return wideBytes(byteOrderMark+string(b), true) },
		"indented": func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("\n"), []byte(" \n  ")) },
		"one line": func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("\n"), []byte(" ")) },
		"titled":   func(b []byte) []byte { return append([]byte("friendlyName: Jos\xe9\n"), b...) },
	} {
		path := write(t, saved(cert))
		if _, err := Certificates(path); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := KeyPair(path, write(t, saved(key))); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	other, _ := issue(t)
	both := x509.NewCertPool()
	if !both.AppendCertsFromPEM(cert) || !both.AppendCertsFromPEM(other) {
		t.Fatal("no certificates")
	}
	joined := append(bytes.TrimRight(cert, "\n"), other...) // cat a.pem b.pem, the first without a line end
	if pool, err := Certificates(write(t, joined)); err != nil || !pool.Equal(both) {
		t.Errorf("two joined: %v", err)
	}
}

func TestNoPEM(t *testing.T) {
	cert, key := issue(t)
	block, _ := pem.Decode(cert)
	for cause, raw := range map[string][]byte{
		"is binary (DER":              block.Bytes,
		"Java keystore":               {0xFE, 0xED, 0xFE, 0xED, 0, 0},
		"contains no PEM certificate": key,
	} {
		if _, err := Certificates(write(t, raw)); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%v; want %s", err, cause)
		}
	}
	locked := bytes.ReplaceAll(key, []byte("PRIVATE"), []byte("ENCRYPTED PRIVATE"))
	_, err := KeyPair(write(t, cert), write(t, locked))
	if err == nil || !strings.Contains(err.Error(), "has a password") {
		t.Errorf("a key with a password: %v", err)
	}
	if _, err := KeyPair(write(t, cert), write(t, cert)); err == nil || !strings.Contains(err.Error(), "file") {
		t.Errorf("no key: %v", err)
	}
}
