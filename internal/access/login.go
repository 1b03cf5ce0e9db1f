package access

import (
	"context"
	"crypto/hmac"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"net/netip"
	"strings"

	"github.com/xdg-go/scram"
)

// ErrLogin is the only error that a client learns about a failed login.
var ErrLogin = errors.New("authentication failed: invalid user name or password")

// Login is the server's side of one SASL exchange.
type Login struct {
	guard     *Guard
	mechanism string
	host      netip.Addr
	user      string // the name that the client has claimed

	scram      *scram.ServerConversation
	credential Credential
	// clientFirst and serverFirst are the messages of the first SCRAM round, without the client's GS2 header.
	clientFirst, serverFirst string
}

// Login begins a SASL exchange. The mechanism must be one of Mechanisms.
func (g *Guard) Login(mechanism string, host netip.Addr) *Login {
	return &Login{guard: g, mechanism: mechanism, host: host}
}

// Step processes the client's next message, and returns the reply. It returns an identity once the login has succeeded.
// Error: ErrLogin, which ends the exchange.
func (l *Login) Step(ctx context.Context, message []byte) (reply []byte, who *Identity, err error) {
	var text string
	var ok bool
	if l.mechanism == Plain {
		ok = l.stepPlain(ctx, string(message))
	} else if text, ok = l.stepSCRAM(string(message)); ok && !l.scram.Done() {
		return []byte(text), nil, nil
	}
	who, err = l.guard.finishLogin(ok, l.mechanism, l.user, l.host)
	if err != nil {
		return nil, nil, err
	}
	return []byte(text), who, nil
}

// stepPlain checks a message of the form "authorization id NUL user NUL password" (RFC 4616).
func (l *Login) stepPlain(ctx context.Context, message string) bool {
	fields := strings.Split(message, "\x00")
	if len(fields) != 3 {
		return false
	}
	l.user = fields[1]
	return l.guard.verify(ctx, l.user, fields[2]) && (fields[0] == "" || fields[0] == l.user)
}

func (l *Login) stepSCRAM(message string) (reply string, ok bool) {
	if l.scram != nil {
		return l.finishSCRAM(message)
	}
	server, err := scram.HashGeneratorFcn(hashOf(l.mechanism)).NewServer(
		func(user string) (scram.StoredCredentials, error) {
			c := l.guard.cfg.Policy().credentialOrDecoy(user, l.mechanism)
			l.user, l.credential = user, c
			return scram.StoredCredentials{KeyFactors: scram.KeyFactors{Salt: string(c.Salt), Iters: c.Iterations},
				StoredKey: c.StoredKey, ServerKey: c.ServerKey}, nil
		})
	if err != nil {
		return "", false
	}
	l.scram = server.NewConversation()
	if reply, err = l.scram.Step(message); err != nil {
		return "", false
	}
	l.clientFirst, l.serverFirst = strings.SplitN(message, ",", 3)[2], reply
	return reply, l.scram.AuthzID() == "" || l.scram.AuthzID() == l.user
}

// finishSCRAM checks the client's final message, and returns the server's signature.
//
// The library accepts only the nonce that the server has sent, which defeats a replay. Before version 2.6.1, librdkafka
// puts its own part of the nonce in front of that nonce again. Exactly this form is accepted too: its proof is
// converted to the proof of the standard message, which the library then checks.
func (l *Login) finishSCRAM(message string) (reply string, ok bool) {
	h := hashOf(l.mechanism)
	transcript := func(final string) string { return l.clientFirst + "," + l.serverFirst + "," + final }
	clientNonce := strings.Split(l.clientFirst, ",")[1] // "r=" and the client's part
	nonce, _, _ := strings.Cut(l.serverFirst, ",")      // "r=" and both parts
	sent, encoded, _ := strings.Cut(message, ",p=")
	if binding, doubled := strings.CutSuffix(sent, ","+clientNonce+nonce[len("r="):]); doubled {
		standard := binding + "," + nonce
		proof, err := base64.StdEncoding.DecodeString(encoded)
		if err != nil {
			return "", false
		}
		subtle.XORBytes(proof, proof, sign(h, l.credential.StoredKey, transcript(sent)))
		subtle.XORBytes(proof, proof, sign(h, l.credential.StoredKey, transcript(standard)))
		message = standard + ",p=" + base64.StdEncoding.EncodeToString(proof)
	}
	if _, err := l.scram.Step(message); err != nil || !l.scram.Valid() {
		return "", false
	}
	// The password may have changed since the first round.
	current, _ := l.guard.cfg.Policy().Credential(l.user, l.mechanism)
	return "v=" + base64.StdEncoding.EncodeToString(sign(h, l.credential.ServerKey, transcript(sent))),
		hmac.Equal(current.StoredKey, l.credential.StoredKey)
}

// CheckPassword authenticates a user of the admin port. Error: ErrLogin.
func (g *Guard) CheckPassword(ctx context.Context, user, password string, host netip.Addr) (*Identity, error) {
	return g.finishLogin(g.verify(ctx, user, password), "HTTP Basic", user, host)
}

// verify checks a password against both SCRAM credentials of a user. A check takes milliseconds of CPU time, so only
// one check runs at a time. A flood of logins therefore leaves the other processors to the clients that are logged in.
func (g *Guard) verify(ctx context.Context, user, password string) (ok bool) {
	select {
	case g.hashing <- struct{}{}:
		defer func() { <-g.hashing }()
	case <-ctx.Done():
		return false
	}
	policy := g.cfg.Policy()
	for _, mechanism := range []string{SCRAM256, SCRAM512} {
		c := policy.credentialOrDecoy(user, mechanism)
		if hmac.Equal(c.WithKeys(c.Salted(password)).StoredKey, c.StoredKey) {
			return password != ""
		}
	}
	return false
}

// finishLogin counts a login, and returns its result.
func (g *Guard) finishLogin(ok bool, mechanism, user string, host netip.Addr) (*Identity, error) {
	if ok {
		g.count.logins.Add(1)
		return &Identity{User: user, Host: host, Stored: true}, nil
	}
	if !g.cfg.Policy().hasUser(user) {
		user = "(unknown)" // People sometimes type their password in place of their name.
	}
	g.LoginFailed("mechanism", mechanism, "user", user, "host", host)
	return nil, ErrLogin
}
