package access

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestPrincipalRules(t *testing.T) {
	subject, err := asn1.Marshal(pkix.Name{CommonName: "Ann/1", Organization: []string{"Lab"}}.ToRDNSequence())
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		rules []string
		want  string
	}{
		{nil, "CN=Ann/1,O=Lab"},
		{[]string{`RULE:^CN=(.*?),O=Other$/$1/`, "DEFAULT"}, "CN=Ann/1,O=Lab"},
		{[]string{`RULE:^CN=(.*?),O=(.*)$/$1@$2x/L`, "DEFAULT"}, "ann/1@labx"},
		{[]string{`RULE:CN=(\w+)\/1,.*/$1\/\$/U`}, "ANN/$"},
		{[]string{`RULE:CN=Ann/admin/`}, ""}, // A pattern must match the whole subject.
		{[]string{`RULE:.*//`, "DEFAULT"}, ""},
	} {
		rules, err := ParsePrincipalRules(c.rules)
		if err != nil {
			t.Fatal(err)
		}
		got, err := rules.User(&x509.Certificate{RawSubject: subject})
		if got != c.want || (err != nil) != (got == "") {
			t.Errorf("%q: %q, %v; want %q", c.rules, got, err, c.want)
		}
	}
	for _, bad := range []string{"", "default", "RULE:a/b", "RULE:a/b/X", "RULE:(/b/", "RULE:a)|(b/c/"} {
		if _, err := ParsePrincipalRules([]string{bad}); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

// FuzzPrincipalRules applies an arbitrary rule to an arbitrary subject. A rule that is followed by DEFAULT must not
// change a subject that it does not match.
func FuzzPrincipalRules(f *testing.F) {
	f.Add(`RULE:^CN=(.*?),OU=a\/b$/$1\$/L`, "CN=Ann,OU=a/b")
	f.Fuzz(func(t *testing.T, rule, subject string) {
		rules, err := ParsePrincipalRules([]string{rule, "DEFAULT"})
		if err == nil && rules.apply(subject) != subject && !rules[0].pattern.MatchString(subject) {
			t.Errorf("%q became %q", subject, rules.apply(subject))
		}
	})
}
