package login_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

// Properties files in the formats of Kafka's tools, Confluent Cloud and librdkafka are enough to log in.
func TestClientProperties(t *testing.T) {
	t.Parallel()
	cert, key := certificate(t)
	c := loadtest.Cluster(t, kfake.TLS(serverTLS(t, cert, key)), kfake.EnableSASL(),
		kfake.Superuser("PLAIN", "ann", `s3cret"='\ü`), kfake.Superuser("SCRAM-SHA-512", "bob", "s3cret;"))
	for what, text := range map[string]string{
		"Java": `# for all tools
bootstrap.servers = a:1, ` + c.ListenAddrs()[0] + `
security.protocol=SASL_SSL
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
    username='ann' password="s3cret\\"='\\\\\u00fc";
ssl.truststore.location=` + cert + `
ssl.truststore.type=PEM
acks=${nothing}
`,
		"librdkafka": "\ufeffmetadata.broker.list=a:1," + c.ListenAddrs()[0] + `
security.protocol=sasl_ssl
sasl.mechanisms=SCRAM-SHA-512
sasl.username=bob
sasl.password=s3cret;
ssl.ca.location=` + cert + "\n",
	} {
		cfg := loadtest.Records(c, 100)
		brokers, trust, who, err := loadgen.ReadClientProperties(file(t, "client.properties", text))
		if want := []string{"a:1", c.ListenAddrs()[0]}; err != nil || !slices.Equal(brokers, want) {
			t.Errorf("%s: %v, %v", what, brokers, err)
			continue
		}
		cfg.TLS, cfg.SASL = trust, who
		passes(t, cfg)
	}
}

func TestClientPropertiesOAuth(t *testing.T) {
	t.Parallel()
	at, given := endpoint(t, 3600)
	c, _ := bearer(t, func() string { return "s3cret-1" })
	cfg := loadtest.Records(c, 100)
	var err error
	_, cfg.TLS, cfg.SASL,
		err = loadgen.ReadClientProperties(file(t, "client.properties", `security.protocol=SASL_PLAINTEXT
sasl.mechanism=OAUTHBEARER
sasl.oauthbearer.token.endpoint.url=`+at+`/token
sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientId="ann" \
  clientSecret="s3cret/+" scope="kafka all" extension_logicalCluster="lkc-1";
`))
	if err != nil {
		t.Fatal(err)
	}
	passes(t, cfg)
	if given.Load() != 1 {
		t.Errorf("%d tokens", given.Load())
	}
}

// says reports whether err contains cause and no secret.
func says(err error, cause string) bool {
	return err != nil && strings.Contains(err.Error(), cause) && !strings.Contains(err.Error(), "s3cret")
}

// Unsupported settings are rejected with advice and without revealing the secret.
func TestClientPropertiesRefused(t *testing.T) {
	t.Parallel()
	const (
		login = "sasl.jaas.config=x.PlainLoginModule required username=ann password=s3cret;\n"
		plain = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.jaas.config="
		ssl   = "security.protocol=SSL\nssl."
	)
	for text, want := range map[string]string{
		login + "sasl.mechanism=PLAIN\n":             "security.protocol=PLAINTEXT ignores them",
		"security.protocol=TLS\n":                    "want PLAINTEXT, SSL",
		"security.protocol=SASL_SSL\n" + login:       "Kerberos is not supported",
		plain + "x required username=a s3cret\n":     "CLASS required",
		plain + "x required password='s3cret\n":      "CLASS required",
		ssl + "endpoint.identification.algorithm=\n": "--tls-server-name",
		ssl + "key.password=s3cret\n":                "openssl pkey",
		ssl + "truststore.certificates=-----BEGIN\n": "ssl.truststore.location",
		"a=\\u00\n": "not a valid properties file",
		"a=\xe9\n":  "UTF-8",
	} {
		_, _, _, err := loadgen.ReadClientProperties(file(t, "client.properties", text))
		if !errors.Is(err, loadgen.ErrUsage) || !says(err, want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
	cfg := loadgen.Config{Brokers: []string{"a:1"},
		TLS: loadgen.TLSConfig{CA: file(t, "trust.jks", "\xfe\xed\xfe\xed")}}
	if _, err := cfg.TLS.Load(); err == nil || !strings.Contains(err.Error(), "keytool") {
		t.Errorf("a Java keystore: %v", err)
	}
}

// The token endpoint's URL is validated before anything is sent.
func TestEndpointRefused(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"http://idp.example/token": "want https", "ftp://127.0.0.1/": "want https", "idp.example": "want a URL",
		"https://ann:s3cret@idp.example/": "remove the user and password", "http://127.0.0.1/token": "",
		"http://[::1]:8080/": "", "https://idp.example/": "",
	} {
		cfg := loadgen.Config{Brokers: []string{"a:1"}}
		cfg.SASL = loadgen.SASLConfig{Mechanism: "OAUTHBEARER", User: "ann", PassFile: "f", TokenURL: url}
		if err := cfg.Validate(); (err == nil) != (want == "") || err != nil && !says(err, want) {
			t.Errorf("%s: %v, want %q", url, err, want)
		}
	}
}
