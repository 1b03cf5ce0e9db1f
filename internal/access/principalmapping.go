package access

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/language"

	"dyno/internal/mutant"
)

// PrincipalRules map the subject of a client's certificate to a user name. The first rule that matches applies. Without
// rules, the user name is the whole subject, such as CN=billing,O=Example.
type PrincipalRules []principalRule

type principalRule struct {
	whole *regexp.Regexp // matches a whole subject
	// first finds the pattern anywhere, and next finds the pattern after the first character. In both, group 1 is the
	// match and the pattern's own groups follow.
	first, next *regexp.Regexp
	// java and golang are templates for Regexp.Expand. java is empty if Java would reject the replacement.
	java, golang string
	fold         string
}

var (
	ruleSyntax = regexp.MustCompile(`^RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?)$`)
	// javaToken and goToken match a reference to a group, or an escaped character, in a replacement.
	javaToken = regexp.MustCompile(`\$\d+|\$\{\w+\}|\$|\\.`)
	goToken   = regexp.MustCompile(`\$\d|\\.`)
)

// ParsePrincipalRules parses rules in the syntax of Kafka's ssl.principal.mapping.rules. A rule is DEFAULT or
// RULE:pattern/replacement/, followed by L for lower case or U for upper case.
func ParsePrincipalRules(texts []string) (rules PrincipalRules, err error) {
	for _, text := range texts {
		if text == "DEFAULT" {
			text = "RULE:(?s)(.*)/$1/"
		}
		m := ruleSyntax.FindStringSubmatch(text)
		if m == nil {
			return nil, fmt.Errorf("principal rule %q: want DEFAULT or RULE:pattern/replacement/[L|U]", text)
		}
		// Compile the pattern alone first, because an unbalanced parenthesis could otherwise escape the anchors.
		var compiled [4]*regexp.Regexp
		for i, frame := range []string{"%s", "^(?:%s)$", "(%s)", "^(?s:.+?)(%s)"} {
			if compiled[i], err = regexp.Compile(fmt.Sprintf(frame, m[1])); err != nil {
				return nil, fmt.Errorf("principal rule %q: %w", text, err)
			}
		}
		rules = append(rules, principalRule{whole: compiled[1], first: compiled[2], next: compiled[3],
			java: javaTemplate(m[2], compiled[0]), golang: goTemplate(m[2]), fold: m[3]})
	}
	return rules, nil
}

func goTemplate(replacement string) string {
	return goToken.ReplaceAllStringFunc(replacement, func(token string) string {
		if token[0] == '$' {
			return "${" + token[1:] + "}"
		}
		return strings.ReplaceAll(token[1:], "$", "$$")
	})
}

// javaTemplate converts a replacement as Kafka reads it. A reference takes as many digits as form the number of a
// group. A reference to a missing group is plain text.
func javaTemplate(replacement string, pattern *regexp.Regexp) string {
	valid, groups := true, pattern.NumSubexp()
	template := javaToken.ReplaceAllStringFunc(replacement, func(token string) string {
		switch {
		case token[0] == '\\':
			return goTemplate(token)
		case token == "$" || token[1] == '{':
			valid = valid && pattern.SubexpIndex(strings.Trim(token, "${}")) > 0
			return token
		case int(token[1]-'0') > groups:
			valid = valid && groups > 0
			return "$" + token
		}
		group, rest := 0, token[1:]
		for rest != "" && 10*group+int(rest[0]-'0') <= groups {
			group, rest = 10*group+int(rest[0]-'0'), rest[1:]
		}
		return fmt.Sprintf("${%d}%s", group+1, rest)
	})
	if !valid {
		return ""
	}
	return template
}

// Identify returns the identity for a verified certificate, without a host. The user has the name that Kafka would
// give. If Go's form of the subject and Go's replacement yield another name, that name is the alias, because stored
// ACLs and configurations use it.
func (rules PrincipalRules) Identify(cert *x509.Certificate) (*Identity, error) {
	java, golang, err := formatSubject(cert.RawSubject)
	if err != nil {
		return nil, err
	}
	if mutant.GoSubject.On() {
		java = golang
	}
	user, alias := rules.apply(java, golang)
	if user = cmp.Or(user, alias); user == "" {
		return nil, fmt.Errorf("no principal rule maps the subject %q to a user name", java)
	}
	if alias == user {
		alias = ""
	}
	return &Identity{User: user, Alias: alias}, nil
}

// User returns the user name of Identify. Other modules reach it through kafka.Endpoint.
func (rules PrincipalRules) User(cert *x509.Certificate) (string, error) {
	who, err := rules.Identify(cert)
	return orZero(who).User, err
}

// apply maps both forms of a subject. The first rule that matches either form decides. The other form must not get a
// name from a later rule, which may be meant for more trusted subjects, unless that name is the subject itself.
func (rules PrincipalRules) apply(java, golang string) (user, alias string) {
	if len(rules) == 0 {
		return java, golang
	}
	find := func(subject string) int {
		return slices.IndexFunc(rules, func(r principalRule) bool { return r.whole.MatchString(subject) })
	}
	i, j := find(java), find(golang)
	if i >= 0 {
		user = rules[i].replaceAsJava(java)
	}
	if j >= 0 {
		alias = rules[j].replaceAsGo(golang)
	}
	switch {
	case i < 0 || j < 0 || mutant.LaterRule.On():
	case i < j && (user == "" || alias != golang):
		alias = ""
	case j < i && (alias == "" || user != java):
		user = ""
	}
	return user, alias
}

// replaceAsJava replaces every match, like Java's String.replaceAll. Unlike in Go, an empty match may directly follow
// another match.
func (r *principalRule) replaceAsJava(subject string) string {
	if r.java == "" {
		return ""
	}
	var user []byte
	copied := 0
	for pattern, from := r.first, 0; ; pattern = r.next {
		at := pattern.FindStringSubmatchIndex(subject[from:])
		if at == nil {
			break
		}
		user = pattern.ExpandString(append(user, subject[copied:from+at[2]]...), r.java, subject[from:], at)
		copied = from + at[3]
		_, last := utf8.DecodeLastRuneInString(subject[from+at[2] : copied])
		from = copied - last // After an empty match, the next search skips one character.
	}
	name := string(user) + subject[copied:]
	switch r.fold {
	case "L":
		return cases.Lower(language.English).String(name)
	case "U":
		return cases.Upper(language.English).String(name)
	}
	return name
}

func (r *principalRule) replaceAsGo(subject string) string {
	name := string(r.whole.ExpandString(nil, r.golang, subject, r.whole.FindStringSubmatchIndex(subject)))
	switch r.fold {
	case "L":
		return strings.ToLower(name)
	case "U":
		return strings.ToUpper(name)
	}
	return name
}
