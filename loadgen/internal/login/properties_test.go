package login_test

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"dyno/internal/simtest"
	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

// Properties files in the formats of Kafka's tools, Confluent Cloud and librdkafka are enough to log in.
func TestClientProperties(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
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
	})
}

func TestClientPropertiesOAuth(t *testing.T) {
	t.Parallel()
	at, given := endpoint(t, 3600)
	simtest.Run(t, func(t *simtest.T) {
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
	})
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
	)
	for text, want := range map[string]string{
		"security.protocol=TLS\n":                                          "want PLAINTEXT, SSL",
		"security.protocol=SASL_SSL\n" + login:                             "Kerberos is not supported",
		plain + "x required username=a s3cret\n":                           "CLASS required",
		plain + "x required password='s3cret\n":                            "CLASS required",
		"a=\\u00\n":                                                        "not a valid properties file",
		"a=\xe9\x00\n":                                                     "UTF-8",
		plain + "x required password='s3cret';\n":                          "no user name",
		plain + "x required username=a password='${env:TEST_UNSET}';\n":    `"TEST_UNSET" is empty or not set`,
		plain + "x required username=a password='${file:/no/such:key}';\n": "no such file",
		plain + "x required username=a password='${file:key}';\n":          "want ${file:PATH:KEY}",
		plain + "${file:" + file(t, "f", "a=s3cret") + ":b}\n":             `has no key "b"`,
		plain + "x required username=a password='${dir:/no/such:key}';\n":  "no such file",
		plain + "x required username=a password='${vault:s3cret}';\n":      "unsupported config provider",
	} {
		_, _, _, err := loadgen.ReadClientProperties(file(t, "client.properties", text))
		if !errors.Is(err, loadgen.ErrUsage) || !says(err, want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// sent returns the first SASL message that the settings in a properties file produce.
func sent(t *testing.T, text string) (string, error) {
	t.Helper()
	_, trust, who, err := loadgen.ReadClientProperties(file(t, "client.properties", text))
	if err = cmp.Or(err, who.Validate(trust.On())); err != nil {
		return "", err
	}
	m, err := who.Load(t.Context(), &trust)
	if err != nil {
		return "", err
	}
	_, first, err := m.Authenticate(t.Context(), host+":9092") // only builds the message
	return string(first), err
}

func TestClientPropertiesCredentials(t *testing.T) {
	t.Setenv("TEST_PASSWORD", "s3cret")
	secrets, mounted := file(t, "secrets.properties", "user=ann\npass = s3cret \n"), file(t, "pass", "s3cret\r\n")
	const (
		start = "security.protocol=SASL_PLAINTEXT \nsasl.mechanism=PLAIN\t\n"
		jaas  = start + "sasl.jaas.config=x.PlainLoginModule required "
		short = start + "sasl.username=ann\nsasl.password="
		oauth = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n"
		ann   = "\x00ann\x00s3cret"
	)
	for text, want := range map[string]string{
		jaas + `username="${file:` + secrets + `:user}" password="${env:TEST_PASSWORD}";`: ann,
		jaas + `/* it's ann */ username=ann password="s3cret/*a*/ //"; // comment`:        ann + "/*a*/ //",
		short + "${file:" + secrets + ":pass}":                                            ann,
		short + "${dir:" + filepath.Dir(mounted) + ":pass}":                               ann,
		short + "${e:TEST_PASSWORD}\nconfig.providers.e.class=a.EnvVarConfigProvider ":    ann,
		short + "s3cret\nschema.registry.password=${vault:a:b}":                           ann,
		short + "s3cret\nsasl.kerberos.service.name=kafka\n=====\n[a]\nb=\\":              ann,
		short + "s3cret\xe9\n# K\xf6ln":                                                   ann + "é",
		short + `s3cret\u\`:                                                               ann + `\u\`,
		oauth + "sasl.oauthbearer.token.endpoint.url=file://" + mounted:                   "Bearer s3cret\x01\x01",
		oauth + `sasl.jaas.config=x required oauth.access.token="s3cret";`:                "Bearer s3cret\x01\x01",
		jaas + "username=a password=b tokenauth=true;\nsasl.mechanism=SCRAM-SHA-256":      ",tokenauth=true",
	} {
		if got, err := sent(t, text); err != nil || !strings.HasSuffix(got, want) {
			t.Errorf("%q: sent %q, %v; want %q", text, got, err, want)
		}
	}
	for _, password := range []string{"${PASSWORD}", "${env:TEST_PASSWORD", "${env:TEST_UNSET}", "a${vault:b}"} {
		if got, err := sent(t, short+password); err == nil {
			t.Errorf("%s: sent %q", password, got)
		}
	}
}

// Settings that security.protocol does not enable are ignored, as in Kafka's clients.
func TestClientPropertiesLeftovers(t *testing.T) {
	t.Parallel()
	brokers, trust, who, err := loadgen.ReadClientProperties(file(t, "client.properties", `
bootstrap.servers=PLAINTEXT://a:1, b:2 c:3,
sasl.mechanism=GSSAPI
sasl.jaas.config=${env:TEST_UNSET}
ssl.endpoint.identification.algorithm=
ssl.truststore.location=/no/such
`))
	if err != nil || !slices.Equal(brokers, []string{"a:1", "b:2", "c:3"}) || trust.On() || who.Mechanism != "" {
		t.Errorf("%v, %v, %v, %v", brokers, trust, who, err)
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
