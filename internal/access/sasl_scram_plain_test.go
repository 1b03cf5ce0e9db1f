package access

import (
	"context"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const password = "pa55, wörd="

func guardWithUser(user string) *testGuard {
	g := newTestGuard(Enforce)
	g.apply(Change{SetCredentials: NewCredentials(user, password)})
	return g
}

func clients(zid, user, password string) []sasl.Mechanism {
	auth := scram.Auth{Zid: zid, User: user, Pass: password}
	return []sasl.Mechanism{plain.Auth{Zid: zid, User: user, Pass: password}.AsMechanism(),
		auth.AsSha256Mechanism(), auth.AsSha512Mechanism()}
}

// converse runs a login, and returns the client's messages.
func converse(t *testing.T, g *testGuard, client sasl.Mechanism) (sent [][]byte, who *Identity, err error) {
	t.Helper()
	login := g.Login(client.Name(), near)
	session, message, err := client.Authenticate(t.Context(), "")
	for done := false; !done; {
		if err != nil {
			t.Fatalf("%s: the client has failed: %v", client.Name(), err)
		}
		sent = append(sent, message)
		if message, who, err = login.Step(t.Context(), message); err != nil {
			return sent, who, err
		}
		done, message, err = session.Challenge(message)
	}
	return sent, who, err
}

func TestLogin(t *testing.T) {
	const user = "ann,=ö"
	g := guardWithUser(user)
	for i, client := range clients(user, user, password) {
		sent, who, err := converse(t, g, client)
		if err != nil || *who != (Identity{User: user, Host: near, Serial: 1}) {
			t.Fatalf("%s: %v, %v", client.Name(), who, err)
		}
		for _, other := range [][]sasl.Mechanism{
			clients("", user, password+"x"), clients("", password, password), clients("root", user, password),
		} {
			steps, who, err := converse(t, g, other[i])
			if err != ErrLogin || who != nil || len(steps) != len(sent) && !strings.Contains(string(steps[0]), "root") {
				t.Errorf("%s: a bad login ends after %d messages with %v, %v", client.Name(), len(steps), who, err)
			}
		}
		if replay := g.Login(client.Name(), near); client.Name() != Plain {
			_, _, _ = replay.Step(t.Context(), sent[0])
			if _, who, err := replay.Step(t.Context(), sent[1]); err != ErrLogin || who != nil {
				t.Errorf("%s: a replayed exchange yields %v, %v", client.Name(), who, err)
			}
		}
	}
	if s := g.Stats(); s.Logins != 3 || s.FailedLogins != 11 || strings.Contains(g.log.String(), "pa55") {
		t.Errorf("%+v, log:\n%s", s, &g.log)
	}
}

// The first SCRAM reply has the same form for an unknown user, and its salt is the same on every attempt and node.
func TestUnknownUserLooksKnown(t *testing.T) {
	g, other := guardWithUser("ann"), newTestGuard(Enforce)
	other.policy = g.policy
	salt := func(g *testGuard, mechanism, user string) string {
		reply, _, err := g.Login(mechanism, near).Step(t.Context(), []byte("n,,n="+user+",r=x"))
		_, rest, _ := strings.Cut(string(reply), ",s=")
		encoded, iterations, _ := strings.Cut(rest, ",")
		salt, _ := base64.StdEncoding.DecodeString(encoded)
		if err != nil || iterations != "i=4096" || !regexp.MustCompile(`^[0-9a-z]{16,26}$`).Match(salt) {
			t.Fatalf("user %s: reply %q, %v", user, reply, err)
		}
		return string(salt)
	}
	salt(g, SCRAM256, "ann")
	bob := salt(g, SCRAM256, "bob")
	other.apply(Change{SetCredentials: NewCredentials("abe", password)})
	if salt(other, SCRAM256, "bob") != bob {
		t.Error("the salt of an unknown user has changed")
	}
	twin := newTestGuard(Enforce) // has the same user and keys, so the salt reveals nothing about the password
	twin.apply(Change{SetCredentials: g.policy.Stored().Credentials})
	if salt(g, SCRAM512, "bob") == bob || salt(g, SCRAM256, "cat") == bob ||
		salt(twin, SCRAM256, "bob") == bob {
		t.Error("the salt of an unknown user does not depend on the mechanism, the name and the cluster")
	}
}

// A final message with a correct proof is accepted with the server's nonce and with the nonce of old librdkafka, but
// with no other nonce, and not after the password has changed.
func TestFinalMessage(t *testing.T) {
	for _, c := range []struct {
		before, after string
		changed, ok   bool
	}{
		{"", "", false, true}, {"abc", "", false, true}, {"x", "", false, false}, {"abcabc", "", false, false},
		{"", "x", false, false}, {"", "", true, false},
	} {
		g := guardWithUser("ann")
		credential, _ := g.policy.Credential("ann", SCRAM512)
		login, h := g.Login(SCRAM512, near), hashOf(SCRAM512)
		first, _, _ := login.Step(t.Context(), []byte("n,,n=ann,r=abc"))
		nonce, _, _ := strings.Cut(string(first[2:]), ",")
		final := "c=biws,r=" + c.before + nonce + c.after
		transcript := "n=ann,r=abc," + string(first) + "," + final
		proof := sign(h, credential.Salted(password), "Client Key")
		subtle.XORBytes(proof, proof, sign(h, credential.StoredKey, transcript))
		if c.changed {
			g.apply(Change{SetCredentials: NewCredentials("ann", "new")})
		}
		reply, who, err := login.Step(t.Context(), []byte(final+",p="+base64.StdEncoding.EncodeToString(proof)))
		signature := "v=" + base64.StdEncoding.EncodeToString(sign(h, credential.ServerKey, transcript))
		if (who != nil) != c.ok || c.ok && string(reply) != signature {
			t.Errorf("%+v: %q, %v, %v", c, reply, who, err)
		}
	}
}

// A user who has only one credential can use PLAIN and the admin port.
func TestPasswordWithEitherCredential(t *testing.T) {
	for _, c := range NewCredentials("ann", password) {
		g := newTestGuard(Enforce)
		g.apply(Change{SetCredentials: []Credential{c}})
		if _, err := g.CheckPassword(t.Context(), "ann", password, near); err != nil {
			t.Errorf("%v: %v", c, err)
		}
	}
}

// An administrator's client can store the keys of an empty password, but PLAIN and the admin port never accept it.
func TestEmptyPassword(t *testing.T) {
	g := newTestGuard(Enforce)
	g.apply(Change{SetCredentials: NewCredentials("ann", "")})
	if who, err := g.CheckPassword(t.Context(), "ann", "", near); err != ErrLogin {
		t.Errorf("an empty password yields %v, %v", who, err)
	}
}

// A host whose logins are waiting does not delay the login of another host.
func TestHostsTakeTurns(t *testing.T) {
	g := guardWithUser("ann")
	g.hashing.gates(near)[0] <- struct{}{} // a check for this host is waiting for a processor
	if _, err := g.CheckPassword(t.Context(), "ann", password, far); err != nil {
		t.Error(err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := g.CheckPassword(ended, "ann", password, near); err != ErrLogin {
		t.Errorf("a second check for one host has run: %v", err)
	}
}

// FuzzLogin sends two arbitrary messages. Only the right password may log in.
func FuzzLogin(f *testing.F) {
	g := guardWithUser("ann")
	f.Add(uint8(0), "\x00ann\x00"+password, "")
	f.Add(uint8(1), "n,,n=ann,r=abc", "c=biws,r=abcabc,p=AAAA")
	f.Add(uint8(2), "n,a=ann,n=ann,r=,tokenauth=true", ",r=,p=")
	f.Fuzz(func(t *testing.T, mechanism uint8, first, second string) {
		login := g.Login(Mechanisms[int(mechanism)%len(Mechanisms)], near)
		_, who, err := login.Step(t.Context(), []byte(first))
		if who == nil && err == nil {
			_, who, err = login.Step(t.Context(), []byte(second))
		}
		if who != nil && !strings.HasSuffix(first, password) || who == nil && !errors.Is(err, ErrLogin) {
			t.Errorf("logged in as %v, error %v", who, err)
		}
	})
}
