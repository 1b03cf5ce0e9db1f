package login

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	javaprops "github.com/magiconair/properties" // handles escapes, continuation lines and all three separators

	"dyno/internal/textfile"
)

// properties is a parsed client.properties file. Only the broker, TLS and SASL settings are used, under their Java or
// librdkafka names. Producer and consumer settings are ignored.
type properties struct {
	path string
	all  *javaprops.Properties
	jaas map[string]string // options of sasl.jaas.config
}

// unsupportedSettings maps the TLS and authentication settings that are not supported to advice for the user.
var unsupportedSettings = map[string]string{
	"ssl.truststore.certificates":         "write the certificates to a file and set ssl.truststore.location",
	"ssl.keystore.certificate.chain":      "write the certificate and key to a file and set ssl.keystore.location",
	"ssl.keystore.key":                    "write the certificate and key to a file and set ssl.keystore.location",
	"ssl.key.password":                    "remove the password with `openssl pkey -in KEY -out PLAINKEY`",
	"sasl.kerberos.service.name":          "Kerberos is not supported",
	"enable.ssl.certificate.verification": "certificates are always verified: set ssl.ca.location to their CA file",
}

func readProperties(path string) (*properties, error) {
	text, err := textfile.Read(path)
	if errors.Is(err, textfile.ErrEncoding) { // the full error may contain a byte of a secret
		return nil, fmt.Errorf("%s: %w: write non-ASCII characters as escapes such as \\u00e4, which Java also accepts",
			path, textfile.ErrEncoding)
	}
	if err != nil {
		return nil, err
	}
	loader := javaprops.Loader{Encoding: javaprops.UTF8, DisableExpansion: true}
	all, err := loader.LoadBytes([]byte(text))
	if err != nil {
		return nil, fmt.Errorf("%s is not a valid properties file", path) // the parser's error may quote a secret
	}
	p := &properties{path: path, all: all}
	if p.jaas, err = parseJAAS(p.first("sasl.jaas.config")); err != nil {
		return nil, p.bad("sasl.jaas.config: %w", err)
	}
	for key, way := range unsupportedSettings {
		if p.first(key) != "" {
			return nil, p.bad("%s: %s", key, way)
		}
	}
	if v, ok := all.Get("ssl.endpoint.identification.algorithm"); ok && !strings.EqualFold(v, "https") {
		return nil, p.bad("ssl.endpoint.identification.algorithm: host names are always verified; remove the line, " +
			"and give --tls-server-name if the certificate's name differs from the brokers' address")
	}
	return p, nil
}

func (p *properties) bad(format string, args ...any) error {
	return fmt.Errorf("%s: %w", p.path, fmt.Errorf(format, args...))
}

// first returns the value of the first of the given keys that is set. It returns "" if none is set.
func (p *properties) first(keys ...string) string {
	for _, key := range keys {
		if v := strings.TrimSpace(p.all.GetString(key, "")); v != "" {
			return v
		}
	}
	return ""
}

// ReadProperties reads a Java client.properties file. The returned SASL refers to the file and contains no secret.
func ReadProperties(path string) (brokers []string, t TLS, s SASL, err error) {
	p, err := readProperties(path)
	if err != nil {
		return nil, t, s, err
	}
	for b := range strings.SplitSeq(p.first("bootstrap.servers", "metadata.broker.list"), ",") {
		b = strings.TrimSpace(b)
		if b != "" {
			brokers = append(brokers, b)
		}
	}
	protocol := strings.ToUpper(cmp.Or(p.first("security.protocol"), "PLAINTEXT"))
	if !slices.Contains([]string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, protocol) {
		return nil, t, s, p.bad("security.protocol: want PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
	}
	if strings.HasSuffix(protocol, "SSL") {
		t = p.tls()
	}
	if strings.HasPrefix(protocol, "SASL") {
		s, err = p.sasl()
	} else if p.first("sasl.mechanism", "sasl.mechanisms", "sasl.jaas.config") != "" {
		err = p.bad("the file has SASL settings, but security.protocol=%s ignores them: want SASL_SSL", protocol)
	}
	return brokers, t, s, err
}

func (p *properties) tls() TLS {
	store := p.first("ssl.keystore.location")
	return TLS{
		Enable: true, CA: p.first("ssl.truststore.location", "ssl.ca.location"),
		Cert: cmp.Or(store, p.first("ssl.certificate.location")), Key: cmp.Or(store, p.first("ssl.key.location")),
	}
}

func (p *properties) sasl() (SASL, error) {
	s := SASL{Mechanism: strings.ToUpper(p.first("sasl.mechanism", "sasl.mechanisms")),
		PassFile: fromProperties + p.path}
	switch s.Mechanism {
	case "", "GSSAPI":
		return s, p.bad("sasl.mechanism: want PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or AWS_MSK_IAM; " +
			"Kerberos is not supported")
	case AWSMSKIAM:
		if p.jaas["awsRoleArn"] != "" {
			return s, p.bad("awsRoleArn: assuming a role is not supported: put the keys that " +
				"`aws configure export-credentials --format env` prints into the environment, and remove the option")
		}
		return SASL{Mechanism: AWSMSKIAM, User: p.jaas["awsProfileName"]}, nil
	case OAuthBearer:
		s.User = cmp.Or(p.jaas["clientId"],
			p.first("sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"))
		s.TokenURL = p.first("sasl.oauthbearer.token.endpoint.url")
		s.Scope = cmp.Or(p.jaas["scope"], p.first("sasl.oauthbearer.scope"))
		s.Extensions = p.first("sasl.oauthbearer.extensions")
		for _, key := range slices.Sorted(maps.Keys(p.jaas)) {
			if name, ok := strings.CutPrefix(key, "extension_"); ok {
				s.Extensions = strings.TrimPrefix(s.Extensions+","+name+"="+p.jaas[key], ",")
			}
		}
	default:
		s.User = cmp.Or(p.jaas["username"], p.first("sasl.username"))
	}
	return s, nil
}

// secret returns the password or client secret for a mechanism.
func (p *properties) secret(mechanism string) (string, error) {
	v := cmp.Or(p.jaas["password"], p.first("sasl.password"))
	if mechanism == OAuthBearer {
		v = cmp.Or(p.jaas["clientSecret"],
			p.first("sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"))
	}
	if v == "" {
		return "", p.bad("sasl.jaas.config has no secret for %s", mechanism)
	}
	return v, nil
}

// option matches one JAAS option, key="value". The value may be double-quoted, single-quoted or unquoted.
var option = regexp.MustCompile(`^\s*([\w$.-]+)\s*=\s*("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^\s;"']+)`)

// parseJAAS reads the options of `CLASS required key="value" …;`.
func parseJAAS(text string) (map[string]string, error) {
	options := map[string]string{}
	if text == "" {
		return options, nil
	}
	const form = `want CLASS required key="value" …;`
	f := strings.Fields(text)
	if len(f) < 2 {
		return nil, errors.New(form)
	}
	_, rest, _ := strings.Cut(text, f[0])
	_, rest, _ = strings.Cut(rest, strings.TrimSuffix(f[1], ";"))
	for {
		m := option.FindStringSubmatch(rest)
		if m == nil {
			break
		}
		options[m[1]] = unquote(m[2])
		rest = rest[len(m[0]):]
	}
	if strings.TrimSpace(rest) != ";" {
		return nil, errors.New(form) // do not quote the text, which may be a secret
	}
	return options, nil
}

// unquote removes the quotes and decodes escapes as Java does. An unknown escape yields the escaped character.
func unquote(text string) string {
	quote := text[0]
	if quote != '"' && quote != '\'' {
		return text
	}
	var b strings.Builder
	for text = text[1 : len(text)-1]; text != ""; {
		c, _, rest, err := strconv.UnquoteChar(text, quote)
		if err != nil {
			text = text[1:]
			continue
		}
		b.WriteRune(c)
		text = rest
	}
	return b.String()
}
