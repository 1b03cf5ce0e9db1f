package login

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	javaprops "github.com/magiconair/properties" // handles escapes, continuation lines and all three separators

	"dyno/internal/textfile"
)

// properties is a parsed client.properties file. Only the broker, TLS and SASL settings are used, under their Java or
// librdkafka names. A setting is checked only when it is used, so a leftover line never makes the file invalid. The
// zero value has no settings.
type properties struct {
	path   string
	values map[string]string // placeholders are not yet resolved
	err    error             // the first error in a setting that was used
}

var (
	// literalLine matches librdkafka's credentials. librdkafka has no escapes, so a backslash there is a character.
	literalLine = regexp.MustCompile(`(?m)^[ \t]*sasl\.(username|password|oauthbearer\.client\.secret)[ \t]*=.*`)
	// keylessLine matches the start of a line such as =====, which Java accepts and the parser rejects.
	keylessLine = regexp.MustCompile(`(^|[^\\]\n|^\n)[ \t]*[=:]`)
)

func readProperties(path string) (*properties, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, err := textfile.Text(raw)
	if err != nil { // Java reads properties files as ISO 8859-1
		runes := make([]rune, len(raw))
		for i, b := range raw {
			runes[i] = rune(b)
		}
		if text, err = textfile.Text([]byte(string(runes))); err != nil || slices.Contains(raw, 0) {
			return nil, fmt.Errorf("%s: %w: want a text file", path, textfile.ErrEncoding)
		}
	}
	return parseProperties(path, text)
}

func parseProperties(path, text string) (*properties, error) {
	text = literalLine.ReplaceAllStringFunc(text, strings.NewReplacer(`\`, `\\`).Replace)
	loader := javaprops.Loader{Encoding: javaprops.UTF8, DisableExpansion: true}
	all, err := loader.LoadBytes([]byte(keylessLine.ReplaceAllString(text, "$1#") + "\n\n"))
	if err != nil { // the parser's error may quote a secret
		return nil, fmt.Errorf(`%s is not a valid properties file: write a backslash as \\`, path)
	}
	return &properties{path: path, values: all.Map()}, nil
}

// fail records an error, unless p already has an error.
func (p *properties) fail(format string, args ...any) {
	if p.err == nil {
		p.err = fmt.Errorf("%s: %w", p.path, fmt.Errorf(format, args...))
	}
}

// firstSet returns the first of the given keys that has a value, or "".
func (p *properties) firstSet(keys ...string) string {
	for _, key := range keys {
		if strings.TrimSpace(p.values[key]) != "" {
			return key
		}
	}
	return ""
}

// first returns the resolved value of the first of the given keys that has a value, or "".
func (p *properties) first(keys ...string) string {
	key := p.firstSet(keys...)
	v, err := p.resolve(p.values[key])
	if err != nil {
		p.fail("%s: %w", key, err)
	}
	return strings.TrimSpace(v)
}

// password returns the value of a key that holds a password.
func (p *properties) password(key string) string { return p.checkSecret(key, p.first(key)) }

// checkSecret returns v, and records an error if v is still a placeholder.
func (p *properties) checkSecret(name, v string) string {
	if unresolved.MatchString(v) {
		p.fail("%s is an unresolved placeholder: want ${env:NAME}, ${file:PATH:KEY} or ${dir:PATH:FILE}", name)
	}
	return v
}

// ReadProperties reads a Java or librdkafka client.properties file. The returned settings refer to the file and contain
// no secret. After an error, s is zero unless only the SASL settings are invalid. In that case brokers and t are valid,
// and the caller may replace s.
func ReadProperties(path string) (brokers []string, t TLS, s SASL, err error) {
	p, err := readProperties(path)
	if err != nil {
		return nil, t, s, err
	}
	brokers = Addresses(p.first("bootstrap.servers", "metadata.broker.list"))
	protocol := strings.ToUpper(cmp.Or(p.first("security.protocol"), "PLAINTEXT"))
	if !slices.Contains([]string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, protocol) {
		p.fail("security.protocol: want PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
	}
	if strings.HasSuffix(protocol, "SSL") {
		t = p.tls()
	}
	if strings.HasPrefix(protocol, "SASL") && p.err == nil {
		s = p.sasl()
	}
	return brokers, t, s, p.err
}

// Addresses returns the host:port of each broker in a list as Kafka's tools accept it. Commas or blanks separate the
// brokers. A listener name, as in SASL_SSL://host:9092, has no effect.
func Addresses(list string) (brokers []string) {
	for b := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		if _, address, ok := strings.Cut(b, "://"); ok {
			b = strings.TrimSuffix(address, "/")
		}
		brokers = append(brokers, b)
	}
	return brokers
}

var (
	// settingName matches the name of a client's setting. Any other key could be a part of a secret.
	settingName = regexp.MustCompile(`^(acks|retries|[a-z]+(\.[a-z]+){1,6})$`)
	loginName   = regexp.MustCompile(`^(bootstrap\.servers|metadata\.broker\.list|(security|ssl|sasl|config)\..*)$`)
)

// ParseProperties returns the settings in a text of Java properties, which is a part of the file at path.
func ParseProperties(path, text string) (map[string]string, error) {
	p, err := parseProperties(path, text)
	if err != nil {
		return nil, err
	}
	return p.settings(), nil
}

// OtherProperties returns the settings in a client.properties file that concern neither the brokers' addresses nor the
// login.
func OtherProperties(path string) (map[string]string, error) {
	p, err := readProperties(path)
	if err != nil {
		return nil, err
	}
	others := p.settings()
	maps.DeleteFunc(others, func(name, _ string) bool { return loginName.MatchString(name) })
	return others, nil
}

// settings returns the values of the keys that can be the names of settings. It resolves no placeholder.
func (p *properties) settings() map[string]string {
	settings := map[string]string{}
	for name, value := range p.values {
		if settingName.MatchString(name) {
			settings[name] = strings.TrimSpace(value)
		}
	}
	return settings
}

// tls returns the TLS settings. It opens no store and resolves no password, because flags may replace the stores.
func (p *properties) tls() TLS {
	t := TLS{Enable: true}
	locate := func(inline []string, files ...string) string {
		if key := p.firstSet(inline...); key != "" {
			t.Properties = p.path
			return fromProperties + key
		}
		return p.first(files...)
	}
	t.CA = locate([]string{"ssl.truststore.certificates", "ssl.ca.pem"}, "ssl.truststore.location", "ssl.ca.location")
	t.Cert = locate([]string{"ssl.keystore.certificate.chain", "ssl.certificate.pem"},
		"ssl.keystore.location", "ssl.certificate.location")
	t.Key = locate([]string{"ssl.keystore.key", "ssl.key.pem"}, "ssl.keystore.location", "ssl.key.location")
	if t.CA == "probe" { // librdkafka's name for the system's CAs
		t.CA = ""
	}
	if p.firstSet(trustStorePassword, keyStorePassword, keyPassword) != "" {
		t.Properties = p.path
	}
	const hostCheck = "ssl.endpoint.identification.algorithm"
	if _, ok := p.values[hostCheck]; ok {
		t.AnyName = strings.EqualFold(cmp.Or(p.first(hostCheck), "none"), "none")
	}
	return t
}

// sasl returns the SASL settings, which are never zero. The JAAS options that begin with "oauth." are Strimzi's.
func (p *properties) sasl() SASL {
	s := SASL{Mechanism: strings.ToUpper(p.first("sasl.mechanism", "sasl.mechanisms")),
		PassFile: fromProperties + p.path}
	switch jaas := p.jaas(); s.Mechanism {
	case "", "GSSAPI":
		p.fail("sasl.mechanism: want PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or AWS_MSK_IAM; " +
			"Kerberos is not supported")
	case AWSMSKIAM:
		if jaas["awsRoleArn"] != "" {
			p.fail("awsRoleArn: assuming a role is not supported: put the keys that " +
				"`aws configure export-credentials --format env` prints into the environment, and remove the option")
		}
		return SASL{Mechanism: AWSMSKIAM, User: jaas["awsProfileName"]}
	case OAuthBearer:
		s.TokenURL = cmp.Or(jaas["oauth.token.endpoint.uri"], p.first("sasl.oauthbearer.token.endpoint.url"))
		if path, ok := strings.CutPrefix(s.TokenURL, "file:"); ok { // Java reads a token from this file
			s.TokenURL, s.PassFile = "", strings.TrimPrefix(path, "//")
		} else {
			s.User = cmp.Or(jaas["clientId"], jaas["oauth.client.id"],
				p.first("sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"))
			s.Scope = cmp.Or(jaas["scope"], jaas["oauth.scope"], p.first("sasl.oauthbearer.scope"))
		}
		s.Extensions = p.first("sasl.oauthbearer.extensions")
		for _, key := range slices.Sorted(maps.Keys(jaas)) {
			if name, ok := strings.CutPrefix(key, "extension_"); ok {
				s.Extensions = strings.TrimPrefix(s.Extensions+","+name+"="+jaas[key], ",")
			}
		}
	default:
		if s.User = p.option("username", "sasl.username"); s.User == "" {
			p.fail("no user name: set username in sasl.jaas.config, or set sasl.username")
		}
		if strings.EqualFold(jaas["tokenauth"], "true") && s.Mechanism != Plain {
			s.Extensions = delegationToken
		}
	}
	return s
}

// option returns a JAAS option or, if that option is not set, the first of the keys that has a value.
func (p *properties) option(name string, keys ...string) string {
	if v := p.jaas()[name]; v != "" {
		return v
	}
	return p.first(keys...)
}

// secret returns the password, client secret or token for a mechanism.
func (p *properties) secret(mechanism string) (v string, err error) {
	jaas := p.jaas()
	if mechanism != OAuthBearer {
		v = p.option("password", "sasl.password")
	} else if v = cmp.Or(jaas["oauth.client.secret"], jaas["oauth.access.token"]); v == "" {
		v = p.option("clientSecret",
			"sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret")
	}
	if p.checkSecret("the SASL secret", v) == "" {
		p.fail("sasl.jaas.config has no secret for %s", mechanism)
	}
	return v, p.err
}

// jaas returns the options of sasl.jaas.config.
func (p *properties) jaas() map[string]string {
	options, err := parseJAAS(p.first("sasl.jaas.config"))
	if err != nil {
		p.fail("sasl.jaas.config: %w", err)
	}
	return options
}

// jaasComment matches a comment, or a value in its first group so that a comment cannot begin inside a value.
var jaasComment = regexp.MustCompile(`("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|=[^\s;"']+)|//.*|/\*(?s:.*?)\*/`)

// jaasOption matches one JAAS option, key="value". The value may be double-quoted, single-quoted or unquoted.
var jaasOption = regexp.MustCompile(`^\s*([\w$.-]+)\s*=\s*("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|[^\s;"']+)`)

// parseJAAS reads the options of `CLASS required key="value" …;`.
func parseJAAS(text string) (map[string]string, error) {
	options := map[string]string{}
	if text == "" {
		return options, nil
	}
	const form = `want CLASS required key="value" …;`
	text = jaasComment.ReplaceAllString(text, "$1 ")
	f := strings.Fields(text)
	if len(f) < 2 {
		return nil, errors.New(form)
	}
	_, rest, _ := strings.Cut(text, f[0])
	_, rest, _ = strings.Cut(rest, strings.TrimSuffix(f[1], ";"))
	for {
		m := jaasOption.FindStringSubmatch(rest)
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
