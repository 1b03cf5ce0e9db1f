package access

import (
	"context"
	"crypto/hmac"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"hash/crc32"
	"net/netip"
	"runtime"
	"strings"

	"github.com/xdg-go/scram"

	"dyno/internal/mutant"
)

// ErrLogin is the only error that a client learns about a failed login.
var ErrLogin = errors.New("authentication failed: invalid user name or password")

// Login is the server's side of one SASL exchange.
type Login struct {
	guard      *Guard
	mechanism  string
	host       netip.Addr
	credential Credential // belongs to the user that the client claims to be, or is a decoy

	scram *scram.ServerConversation
	// clientFirst and serverFirst are the messages of the first SCRAM round, without the client's GS2 header.
	clientFirst, serverFirst string
	binding                  string // the attribute with which the final message must repeat the GS2 header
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
		l.credential, ok = l.stepPlain(ctx, string(message))
	} else if text, ok = l.stepSCRAM(string(message)); ok && !l.scram.Done() {
		return []byte(text), nil, nil
	}
	who, err = l.guard.finishLogin(ok, l.mechanism, l.credential, l.host)
	if err != nil {
		return nil, nil, err
	}
	return []byte(text), who, nil
}

// stepPlain checks a message of the form "authorization id NUL user NUL password" (RFC 4616).
func (l *Login) stepPlain(ctx context.Context, message string) (Credential, bool) {
	fields := strings.Split(message, "\x00")
	if len(fields) != 3 {
		return Credential{}, false
	}
	c, ok := l.guard.verify(ctx, fields[1], fields[2], l.host)
	return c, ok && (fields[0] == "" || fields[0] == c.User)
}

func (l *Login) stepSCRAM(message string) (reply string, ok bool) {
	if l.scram != nil {
		return l.finishSCRAM(message)
	}
	server, err := scram.HashGeneratorFcn(hashOf(l.mechanism)).NewServer(
		func(user string) (scram.StoredCredentials, error) {
			c := l.guard.cfg.Policy().credentialOrDecoy(user, l.mechanism)
			l.credential = c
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
	l.binding = "c=" + base64.StdEncoding.EncodeToString([]byte(strings.TrimSuffix(message, l.clientFirst)))
	return reply, l.scram.AuthzID() == "" || l.scram.AuthzID() == l.credential.User
}

// finishSCRAM checks the client's final message, and returns the server's signature.
//
// The library accepts only the nonce that the server has sent, which defeats a replay. Two deviations of clients are
// accepted too, as in Kafka. Before version 2.6.1, librdkafka puts its own part of the nonce in front of that nonce
// again. franz-go leaves the authorization id out of the repeated GS2 header. The proof of such a message is converted
// to the proof of the standard message, which the library then checks.
func (l *Login) finishSCRAM(message string) (reply string, ok bool) {
	h := hashOf(l.mechanism)
	transcript := func(final string) string { return l.clientFirst + "," + l.serverFirst + "," + final }
	clientNonce := strings.Split(l.clientFirst, ",")[1] // "r=" and the client's part
	nonce, _, _ := strings.Cut(l.serverFirst, ",")      // "r=" and both parts
	sent, encoded, _ := strings.Cut(message, ",p=")
	standard := l.binding + "," + nonce
	if sent == l.binding+","+clientNonce+nonce[len("r="):] || sent == "c=biws,"+nonce && sent != standard {
		proof, err := base64.StdEncoding.DecodeString(encoded)
		if err != nil {
			return "", false
		}
		subtle.XORBytes(proof, proof, sign(h, l.credential.StoredKey, transcript(sent)))
		subtle.XORBytes(proof, proof, sign(h, l.credential.StoredKey, transcript(standard)))
		message = standard + ",p=" + base64.StdEncoding.EncodeToString(proof)
	}
	if _, err := l.scram.Step(message); (err != nil || !l.scram.Valid()) && !mutant.AnyProof.On() {
		return "", false
	}
	// The password may have changed since the first round.
	current, _ := l.guard.cfg.Policy().Credential(l.credential.User, l.mechanism)
	return "v=" + base64.StdEncoding.EncodeToString(sign(h, l.credential.ServerKey, transcript(sent))),
		hmac.Equal(current.StoredKey, l.credential.StoredKey)
}

// CheckPassword authenticates a user of the admin port. Error: ErrLogin.
func (g *Guard) CheckPassword(ctx context.Context, user, password string, host netip.Addr) (*Identity, error) {
	c, ok := g.verify(ctx, user, password, host)
	return g.finishLogin(ok, "HTTP Basic", c, host)
}

// verify checks a password against both SCRAM credentials of a user, and returns the last credential that it has tried.
func (g *Guard) verify(ctx context.Context, user, password string, host netip.Addr) (c Credential, ok bool) {
	for _, gate := range g.hashing.gates(host) {
		select {
		case gate <- struct{}{}:
			defer func() { <-gate }()
		case <-ctx.Done():
			return c, false
		}
	}
	policy := g.cfg.Policy()
	for _, mechanism := range []string{SCRAM256, SCRAM512} {
		c = policy.credentialOrDecoy(user, mechanism)
		if hmac.Equal(c.WithKeys(c.Salted(password)).StoredKey, c.StoredKey) || mutant.AnyPassword.On() {
			return c, password != ""
		}
	}
	return c, false
}

// hashing limits the checks of passwords, each of which takes milliseconds of CPU time. They use at most a quarter of
// the processors, or one processor. Hosts take turns, so a flood of logins from one host does not keep other hosts out.
type hashing struct {
	hosts [61]chan struct{} // capacity 1; a hash of the address selects the channel
	slots chan struct{}
}

func newHashing() (h hashing) {
	for i := range h.hosts {
		h.hosts[i] = make(chan struct{}, 1)
	}
	h.slots = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/4))
	return h
}

// gates returns the semaphores that a check for a host must acquire, in order.
func (h *hashing) gates(host netip.Addr) []chan struct{} {
	return []chan struct{}{h.hosts[crc32.ChecksumIEEE(host.AsSlice())%uint32(len(h.hosts))], h.slots}
}

// finishLogin counts a login with a credential, and returns its result.
func (g *Guard) finishLogin(ok bool, mechanism string, c Credential, host netip.Addr) (*Identity, error) {
	if ok {
		g.count.logins.Add(1)
		return &Identity{User: c.User, Host: host, Serial: c.Serial}, nil
	}
	if g.cfg.Policy().serialOf(c.User) == 0 {
		c.User = "(unknown)" // People sometimes type their password in place of their name.
	}
	g.LoginFailed("mechanism", mechanism, "user", c.User, "host", host)
	return nil, ErrLogin
}
