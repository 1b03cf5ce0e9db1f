package access

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// PrincipalRules map the subject of a client's certificate to a user name. The first rule that matches applies. Without
// rules, the user name is the whole subject, such as CN=billing,O=Example.
type PrincipalRules []principalRule

type principalRule struct {
	pattern           *regexp.Regexp
	replacement, fold string
}

var (
	ruleSyntax = regexp.MustCompile(`^RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?)$`)
	// replacementToken matches a reference to a group, or an escaped character, in a replacement of Java's syntax.
	replacementToken = regexp.MustCompile(`\$\d|\\.`)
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
		pattern, err := regexp.Compile(m[1])
		if err == nil {
			pattern, err = regexp.Compile("^(?:" + m[1] + ")$")
		}
		if err != nil {
			return nil, fmt.Errorf("principal rule %q: %w", text, err)
		}
		replacement := replacementToken.ReplaceAllStringFunc(m[2], func(token string) string {
			if token[0] == '$' {
				return "${" + token[1:] + "}"
			}
			return strings.ReplaceAll(token[1:], "$", "$$")
		})
		rules = append(rules, principalRule{pattern, replacement, m[3]})
	}
	return rules, nil
}

// User returns the user name for a verified certificate.
func (rules PrincipalRules) User(cert *x509.Certificate) (string, error) {
	var names pkix.RDNSequence // Unlike cert.Subject, this type keeps the order of the certificate.
	if _, err := asn1.Unmarshal(cert.RawSubject, &names); err != nil {
		return "", errors.New("the certificate's subject cannot be read")
	}
	subject := names.String()
	if user := rules.apply(subject); user != "" {
		return user, nil
	}
	return "", fmt.Errorf("no principal rule maps the subject %q to a user name", subject)
}

func (rules PrincipalRules) apply(subject string) string {
	if len(rules) == 0 {
		return subject
	}
	for _, r := range rules {
		at := r.pattern.FindStringSubmatchIndex(subject)
		if at == nil {
			continue
		}
		user := string(r.pattern.ExpandString(nil, r.replacement, subject, at))
		switch r.fold {
		case "L":
			return strings.ToLower(user)
		case "U":
			return strings.ToUpper(user)
		}
		return user
	}
	return ""
}
