package access

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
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
		who, err := rules.Identify(&x509.Certificate{RawSubject: subject})
		got := orZero(who).User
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
		user, alias := rules.apply(subject, subject)
		if err == nil && (user != subject || alias != subject) && !rules[0].whole.MatchString(subject) {
			t.Errorf("%q became %q and %q", subject, user, alias)
		}
	})
}

// The expected names are the results of X500Principal.getName in Java 25.
func TestSubjectsAsInJava(t *testing.T) {
	for _, c := range []struct{ der, want string }{
		{"302331133011060a0992268993f22c6401191603636f6d310c300a06035504030c03617070", "CN=app,DC=com"},
		{"301531133011060a0992268993f22c6401010c03617070", "UID=app"},
		{"30163114301206092a864886f70d01090116056140622e63", "1.2.840.113549.1.9.1=#16056140622e63"},
		{"300d310b3009060355040513023432", "2.5.4.5=#13023432"},
		{"3019310a300806035504110c0131310b3009060355040c0c024472", "2.5.4.12=#0c024472,2.5.4.17=#0c0131"},
		{"3025310b3009060355040613024445310a300806035504080c0173310a300806035504070c016c", "L=l,ST=s,C=DE"},
		{"3024310a300806035504090c0173310a3008060355040b0c0175310a3008060355040a0c016f", "O=o,OU=u,STREET=s"},
		{"30163114300806035504030c01613008060355040b0c0162", "CN=a+OU=b"},
		{"301631143008060355040b0c0162300806035504030c0161", "OU=b+CN=a"},
		{"30183116301406035504030c0d23613d62232c2b225c3c3e3b2f", "CN=\\#a\\=b\\#\\,\\+\\\"\\\\\\<\\>\\;/"},
		{"30123110300e06035504030c0720206120622020", "CN=\\ \\ a b\\ \\ "},
		{"3010310e300c06035504030c050d610a000d", "CN=\\\u000da\u000a\\00\\\u000d"},
		{"300d310b300906035504030c022020", "CN=\\ \\ "},
		{"300b3109300706035504030c00", "CN="},
		{"3010310e300c06035504030c054bc3b66c6e", "CN=K\u00f6ln"},
		{"300f310d300b060355040314044bf66c6e", "CN=K\u00f6ln"},
		{"3010310e300c060355040314054bc3b66c6e", "CN=K\u00c3\u00b6ln"},
		{"300f310d300b06035504031e04004b00f6", "CN=K\u00f6"},
		{"300d310b3009060355040312023132", "CN=#12023132"},
	} {
		if got := identify(t, c.der).User; got != c.want {
			t.Errorf("the principal is %q, but Java's is %q", got, c.want)
		}
	}
}

// The expected names are the results of SslPrincipalMapper in Kafka 4.1.2. An empty name stands for an exception.
func TestReplacementsAsInKafka(t *testing.T) {
	for _, c := range []struct{ rule, subject, want string }{
		{`RULE:.*/guest/`, "CN=a", "guestguest"},
		{`RULE:^.*$/guest/`, "CN=a", "guest"},
		{`RULE:(.*)/$1@x/`, "CN=a", "CN=a@x@x"},
		{`RULE:CN=(.*?)/$1@x/`, "CN=ab", "@xab"},
		{`RULE:CN=(.*)/$1@$4/`, "CN=a", "a@$4"},
		{`RULE:CN=(.*)/$12$0$01/`, "CN=a", "a2CN=aa"},
		{`RULE:(.)(.)(.)(.)(.)(.)(.)(.)(.)(.)/$10$11/`, "CN=abcdefg", "gC1"},
		{`RULE:CN=(?<n>.*)/${n}\$1/`, "CN=a", "a$1"},
		{`RULE:CN=(x)?(.*)/$1$2/`, "CN=a", "a"},
		{`RULE:CN=(.*)/$1/U`, "CN=stra\u00dfe", "STRASSE"},
		{`RULE:CN=(.*)/$1/L`, "CN=\u0130\u039f\u03a3", "i\u0307\u03bf\u03c2"},
		{`RULE:CN=(.*)/$x/`, "CN=a", ""},
		{`RULE:CN=a/b$1/`, "CN=a", ""},
	} {
		rules, err := ParsePrincipalRules([]string{c.rule})
		if got, _ := rules.apply(c.subject, c.subject); got != c.want || err != nil {
			t.Errorf("%s maps %q to %q, want %q: %v", c.rule, c.subject, got, c.want, err)
		}
	}
}

// identify returns the identity of a subject in hexadecimal DER. The identity is empty if the rules refuse the subject.
func identify(t *testing.T, der string, texts ...string) *Identity {
	t.Helper()
	subject, _ := hex.DecodeString(der)
	rules, err := ParsePrincipalRules(texts)
	if err != nil {
		t.Fatal(err)
	}
	who, _ := rules.Identify(&x509.Certificate{RawSubject: subject})
	return new(orZero(who))
}

// These are three forms of one subject.
const (
	appDER  = "302331133011060a0992268993f22c6401191603636f6d310c300a06035504030c03617070"
	appJava = "CN=app,DC=com"
	appGo   = "CN=app,0.9.2342.19200300.100.1.25=#1303636f6d"
)

func TestRulesForEitherForm(t *testing.T) {
	const forJava, forGo, forAll = `RULE:^.*,DC=com$/guest/`, `RULE:^.*,0\.9.*$/guest/`, `RULE:^CN=(\w+),.*$/$1/`
	for _, c := range []struct {
		rules       []string
		user, alias string
	}{
		{nil, appJava, appGo},
		{[]string{forAll}, "app", ""},
		{[]string{forJava}, "guest", ""},
		{[]string{forGo}, "guest", ""},
		{[]string{forJava, "DEFAULT"}, "guest", appGo},
		{[]string{forGo, "DEFAULT"}, appJava, "guest"},
		{[]string{forJava, forAll}, "guest", ""},
		{[]string{forGo, forAll}, "guest", ""},
		{[]string{`RULE:.*DC=com//`, "DEFAULT"}, "", ""},
		{[]string{`RULE:.*,0\.9.*//`, "DEFAULT"}, "", ""},
		{[]string{`RULE:.*/guest/`}, "guestguest", "guest"},
	} {
		if who := identify(t, appDER, c.rules...); who.User != c.user || who.Alias != c.alias {
			t.Errorf("%q yield the names %q and %q, want %q and %q", c.rules, who.User, who.Alias, c.user, c.alias)
		}
	}
}

// In Go's form, the integer 5 would be the same as the text "5", and all values of an unknown type would be the same.
func TestSubjectsThatAreNotTextHaveNoAlias(t *testing.T) {
	for der, want := range map[string]string{
		"300c310a30080603550403020105":       "CN=#020105",
		"300f310d300b06035504031c0400000061": "CN=#1c0400000061",
	} {
		if who := identify(t, der); who.User != want || who.Alias != "" {
			t.Errorf("the names are %q and %q, want only %q", who.User, who.Alias, want)
		}
	}
}

func TestBothNamesApply(t *testing.T) {
	who := identify(t, appDER)
	for name, other := range map[string]string{appJava: appGo, appGo: appJava} {
		g, acls := newTestGuard(Enforce), []ACL{topicACL(allow, Read, "*"), topicACL(deny, Read, "denied")}
		acls[0].Principal, acls[1].Principal = userPrefix+name, userPrefix+other
		g.apply(Change{AddACLs: acls, SetQuotas: []Quota{
			{Entity{User: Name{Text: name}}, FetchRate, 1}, {Entity{User: Name{Default: true}}, FetchRate, 2}}})
		rights := g.Rights(who)
		if !rights.Granted(Read, Topic, "t") {
			t.Errorf("the ACL that allows %s has no effect", name)
		}
		if rights.Granted(Read, Topic, "denied") {
			t.Errorf("the ACL that denies %s has no effect", other)
		}
		if q, _ := g.policy.QuotaOf(FetchRate, who, ""); q.Rate != 1 {
			t.Errorf("the quota of %s has no effect", name)
		}
		g.superUsers = []string{name}
		if rights = g.Rights(who); !rights.Unlimited() {
			t.Errorf("%s is no superuser", name)
		}
	}
}

// The expected texts are the results of Java's InetAddress.getHostAddress.
func TestHostsAsInJava(t *testing.T) {
	for host, java := range map[string]string{
		"::1": "0:0:0:0:0:0:0:1", "fe80::1%1": "fe80:0:0:0:0:0:0:1%1", "1.2.3.4": "1.2.3.4",
	} {
		g, a := newTestGuard(Enforce), topicACL(allow, Read, "t")
		a.Host = java
		g.apply(Change{AddACLs: []ACL{a}})
		named, other := g.Rights(&Identity{User: "ann", Host: HostOf(host)}), g.Rights(ann)
		if JavaHost(host) != java || !named.Granted(Read, Topic, "t") {
			t.Errorf("the host %s is printed as %s, or the ACL for %s misses it", host, JavaHost(host), java)
		}
		if other.Granted(Read, Topic, "t") {
			t.Errorf("the ACL for %s applies to another host", java)
		}
	}
}
