package login_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dyno/loadgen/internal/login"
)

// testdata returns the content of a file that testdata/generate.sh wrote.
func testdata(t *testing.T, name string) string {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

// tlsSettings reads a properties file with the given lines. Each line lacks the prefix "ssl.".
func tlsSettings(t *testing.T, lines ...string) login.TLS {
	t.Helper()
	text := "security.protocol=SSL\nssl." + strings.Join(lines, " \nssl.")
	_, trust, _, err := login.ReadProperties(file(t, "client.properties", text))
	if err != nil {
		t.Fatal(err)
	}
	return trust
}

// handshake connects to a server that requires a client certificate. The server's certificate is for broker.test.
func handshake(t *testing.T, trust login.TLS, name string) error {
	t.Helper()
	client, err := trust.Load()
	if err != nil {
		return err
	}
	if client.ServerName == "" {
		client.ServerName = name
	}
	server := serverTLS(t, "testdata/broker.pem", "testdata/broker.pem")
	server.ClientCAs, server.ClientAuth = x509.NewCertPool(), tls.RequireAndVerifyClientCert
	server.ClientCAs.AppendCertsFromPEM([]byte(testdata(t, "ca.pem")))
	l, err := tls.Listen("tcp", host+":0", server)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	defer func() { l.Close(); <-done }()
	go func() {
		defer close(done)
		if c, err := l.Accept(); err == nil {
			c.Write([]byte{1})
			c.Close()
		}
	}()
	c, err := tls.Dial("tcp", l.Addr().String(), client)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Read(make([]byte, 1))
	return err
}

const (
	trustPEM  = "ca.location=testdata/ca.pem"
	clientPEM = "certificate.location=testdata/client.pem"
	keyPEM    = "key.location=testdata/aes.key"
	trustPass = "truststore.password=s3cret-store"
	storePass = "keystore.password=s3cret-store"
	keyPass   = "key.password=s3cret-key"
)

func TestStores(t *testing.T) {
	t.Setenv("TEST_KEY", testdata(t, "aes.key"))
	t.Setenv("TEST_PASSWORD", "s3cret-store")
	continued := func(name string) string { return strings.ReplaceAll(testdata(t, name), "\n", " \\\n  ") + "\n" }
	escaped := func(name string) string { return strings.ReplaceAll(testdata(t, name), "\n", `\n`) }
	block, _ := pem.Decode([]byte(testdata(t, "ca.pem")))
	for name, lines := range map[string][]string{
		"JKS": {"truststore.location=testdata/trust.jks", trustPass, "keystore.location=testdata/client.jks",
			storePass, keyPass},
		"JKS without store passwords": {"truststore.location=testdata/client.jks",
			"keystore.location=testdata/client.jks", keyPass},
		"PKCS #12 of keytool": {"truststore.location=testdata/trust.p12", trustPass, "keystore.type=JKS",
			"keystore.location=testdata/client.p12", "keystore.password=${env:TEST_PASSWORD}"},
		"one PKCS #12 for both": {"truststore.location=testdata/client.p12", trustPass,
			"keystore.location=testdata/client.p12", storePass},
		"PKCS #12 of OpenSSL 3": {trustPEM, "keystore.location=testdata/openssl.p12", storePass},
		"PKCS #12 of OpenSSL 1": {trustPEM, "keystore.location=testdata/legacy.p12", storePass},
		"AES key":               {trustPEM, clientPEM, keyPEM, keyPass, "truststore.password=${env:TEST_UNSET}"},
		"legacy key":            {trustPEM, clientPEM, "key.location=testdata/legacy.key", keyPass},
		"PEM key store": {trustPEM, keyPass,
			"keystore.location=" + file(t, "store.pem", testdata(t, "3des.key")+testdata(t, "client.pem"))},
		"inline for Java": {"truststore.certificates=" + continued("ca.pem"), keyPass,
			"keystore.certificate.chain=" + continued("client.pem"), "keystore.key=" + continued("3des.key")},
		"inline for librdkafka": {"ca.pem=" + escaped("ca.pem"), "certificate.pem=" + escaped("client.pem"),
			"key.pem=${env:TEST_KEY}", keyPass},
		"directory": {"ca.location=testdata", clientPEM, keyPEM, keyPass},
		"DER":       {"ca.location=" + file(t, "ca.cer", string(block.Bytes)), clientPEM, keyPEM, keyPass},
	} {
		trust := tlsSettings(t, lines...)
		if printed, _ := json.Marshal(trust); strings.Contains(string(printed), "s3cret-") ||
			strings.Contains(string(printed), "BEGIN") {
			t.Errorf("%s: the settings contain a secret", name)
		}
		unpacked, _ := repack(t, trust, login.SASL{})
		if err := handshake(t, trust, "broker.test"); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		remove(t, trust.Properties)
		if err := handshake(t, unpacked, "broker.test"); err != nil {
			t.Errorf("%s, unpacked: %v", name, err)
		}
	}
}

func TestStoresRefused(t *testing.T) {
	t.Parallel()
	block, _ := pem.Decode([]byte(testdata(t, "3des.key")))
	block.Bytes[2]--  // shorten the outer sequence,
	block.Bytes[35]-- // and the encrypted data, by one byte
	const jks, wrong = "keystore.location=testdata/client.jks", "=s3cret-wrong"
	trust := func(content string) string { return "truststore.location=" + file(t, "store", content) }
	for _, c := range []struct {
		want  string
		lines []string
	}{
		{"set ssl.truststore.password", []string{trust(testdata(t, "trust.jks")), "truststore.password" + wrong}},
		{"set ssl.truststore.password", []string{trust(testdata(t, "trust.p12"))}},
		{"set ssl.keystore.password", []string{jks, "keystore.password" + wrong, keyPass}},
		{"set ssl.keystore.password", []string{"keystore.location=testdata/client.p12", "keystore.password" + wrong}},
		{"set ssl.key.password", []string{jks, storePass}},
		{"set ssl.key.password", []string{clientPEM, keyPEM}},
		{"ssl.key.password is wrong", []string{clientPEM, keyPEM, "key.password" + wrong}},
		{"ssl.key.password is wrong", []string{clientPEM, "key.location=testdata/3des.key", "key.password" + wrong}},
		{"ssl.key.password is wrong", []string{clientPEM, "key.location=testdata/legacy.key", "key.password" + wrong}},
		{"cannot decrypt", []string{clientPEM, keyPass,
			"key.location=" + file(t, "key", string(pem.EncodeToMemory(block)))}},
		{"TEST_UNSET", []string{jks, "keystore.password=${env:TEST_UNSET}"}},
		{"unresolved placeholder", []string{jks, "keystore.password=${PASSWORD}"}},
		{"no private key", []string{"keystore.location=testdata/trust.jks"}},
		{"does not match", []string{clientPEM, "key.location=testdata/broker.pem"}},
		{"not PEM text", []string{clientPEM, "key.location=-----BEGIN PRIVATE KEY----- s3cret"}},
		{"JKS file is damaged", []string{trust(testdata(t, "trust.jks")[:100])}},
		{"want a PKCS #12 file", []string{trust(testdata(t, "trust.p12")[:100])}},
		{"keytool -importkeystore", []string{trust("\xce\xce\xce\xce")}},
		{"no PEM certificate", []string{trust("")}},
		{"no PEM certificate", []string{"ca.location=" + t.TempDir()}},
	} {
		settings := tlsSettings(t, c.lines...)
		if _, err := settings.Load(); !says(err, c.want) {
			t.Errorf("%q: %v, want %q", c.lines, err, c.want)
		}
	}
}

// A properties file can turn off the check of the host name, but never the check of the CA.
func TestAnyName(t *testing.T) {
	t.Parallel()
	stranger, _ := certificate(t)
	const check = "endpoint.identification.algorithm="
	for _, c := range []struct{ line, ca, serverName, want string }{
		{check, "testdata/ca.pem", "", ""},
		{check + "none", "testdata/ca.pem", "", ""},
		{check + "HTTPS", "testdata/ca.pem", "", "not other.test"},
		{"protocol=TLS", "testdata/ca.pem", "", "not other.test"},
		{check, "testdata/ca.pem", "third.test", "not third.test"},
		{check, stranger, "", "unknown authority"},
		{check + "\nenable.ssl.certificate.verification=false", "probe", "", "unknown authority"},
	} {
		trust := tlsSettings(t, "ca.location="+c.ca, clientPEM, keyPEM, keyPass, c.line)
		trust.ServerName = c.serverName
		err := handshake(t, trust, "other.test")
		if (err == nil) != (c.want == "") || err != nil && !says(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// A private key in the file of the CAs is not sent to other machines.
func TestPackOmitsKeyOfCA(t *testing.T) {
	t.Parallel()
	packed, err := login.Pack(login.TLS{CA: "testdata/broker.pem"}, login.SASL{})
	var got struct{ Certificates struct{ CAs []byte } }
	if err != nil || json.Unmarshal(packed, &got) != nil {
		t.Fatal(err)
	}
	if text := string(got.Certificates.CAs); !strings.Contains(text, "CERTIFICATE") || strings.Contains(text, "KEY-") {
		t.Errorf("packed %s", text)
	}
}
