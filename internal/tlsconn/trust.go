package tlsconn

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// closeAfter is how long a connection outlives the removal of its CA. A CA file that is still being written looks
// complete whenever it ends between two certificates, and must not disconnect anybody.
const closeAfter = 10 * time.Second

// Trust makes the open connections of one port follow the port's CA file: it closes a connection whose other side has
// presented a certificate that the CAs no longer sign. An expiry closes nothing here, because the certificates of all
// nodes often expire together.
//
// A Trust holds one entry for each open connection. It is safe for concurrent use, and a nil Trust does nothing.
type Trust struct {
	log                 *slog.Logger
	renewed, severalCAs atomic.Bool

	// Only the method update uses these fields.
	previous InUse
	version  int // counts the changes of the CAs, from the first removal of a CA onwards

	mu       sync.Mutex // guards the fields below
	issuer   string     // of the port's own certificate at the last update
	sessions map[*tls.Conn]*session
	refusals [2]refusalLog // by this node, and by the other side
}

// session is an open connection whose other side has presented a certificate.
type session struct {
	conn    *tls.Conn
	chain   []*x509.Certificate
	opened  time.Time
	closing func()

	// Only Trust.update uses these fields.
	version  int   // the Trust.version with which the chain was last verified
	err      error // the result of that verification
	deadline time.Time
}

// Track follows a connection that has finished its handshake, until Forget is called. If closing is not nil, it is
// called before the Trust closes the connection.
func (t *Trust) Track(c *tls.Conn, closing func()) {
	if t == nil {
		return
	}
	chain := c.ConnectionState().PeerCertificates
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(chain) > 0 && t.sessions[c] == nil {
		t.sessions[c] = &session{conn: c, chain: chain, opened: time.Now(), closing: closing}
	}
}

// Forget undoes Track. It is idempotent.
func (t *Trust) Forget(c *tls.Conn) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.sessions, c)
}

// Tracked returns the number of connections that the Trust follows.
func (t *Trust) Tracked() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.sessions)
}

// MayHaveChanged reports whether a new connection may have other certificates than the open connections: the port's own
// certificate has changed since the start, or the other side may move from one of the CAs to another.
func (t *Trust) MayHaveChanged() bool { return t != nil && (t.renewed.Load() || t.severalCAs.Load()) }

// Issuers identifies the CAs that have signed the two certificates of a connection. It is comparable.
type Issuers struct{ own, other string }

func (t *Trust) issuersOf(c *tls.Conn) Issuers {
	if t == nil {
		return Issuers{}
	}
	other := issuerID(c.ConnectionState().PeerCertificates)
	t.mu.Lock()
	defer t.mu.Unlock()
	return Issuers{t.issuer, other}
}

func issuerID(chain []*x509.Certificate) (id string) {
	for _, c := range chain {
		id += string(c.RawIssuer) + string(c.AuthorityKeyId)
	}
	return id
}

// update notes the certificates that the port uses now, and closes the connections that have lost their trust.
func (t *Trust) update(u InUse, now time.Time) {
	if len(t.previous.Chain) > 0 && !slices.EqualFunc(t.previous.Chain, u.Chain, (*x509.Certificate).Equal) {
		t.renewed.Store(true)
	}
	removed := !containsAll(u.CAs, t.previous.CAs)
	added := !containsAll(t.previous.CAs, u.CAs)
	if removed || added && t.version > 0 {
		t.version++
	}
	t.previous = u
	t.severalCAs.Store(len(u.CAs) > 1)
	t.mu.Lock()
	t.issuer = issuerID(u.Chain)
	t.mu.Unlock()
	// While newer files are refused, the CAs in use may stem from an earlier stage of the same unfinished write.
	if t.version > 0 && u.Refused == nil {
		t.closeUntrusted(poolOf(u.CAs), now)
	}
}

// closeUntrusted also verifies each new connection once, because its handshake may have begun with the previous CAs.
func (t *Trust) closeUntrusted(cas *x509.CertPool, now time.Time) {
	t.mu.Lock()
	open := slices.Collect(maps.Values(t.sessions))
	t.mu.Unlock()
	var untrusted []*session
	for _, s := range open {
		if s.version != t.version {
			s.version = t.version
			s.verify(cas, now)
		}
		if s.err != nil && !now.Before(s.deadline) {
			untrusted = append(untrusted, s)
		}
	}
	for _, s := range untrusted {
		t.Forget(s.conn)
		if s.closing != nil {
			s.closing()
		}
		_ = s.conn.NetConn().Close() // A graceful close would wait for a peer that does not read.
	}
	if len(untrusted) > 0 {
		t.log.Warn("closed the connections whose CA is no longer trusted", "connections", len(untrusted),
			"example", untrusted[0].conn.RemoteAddr(), "err", untrusted[0].err)
	}
}

// verify accepts a chain that has expired since the handshake, and a CA that has been renewed since the handshake.
func (s *session) verify(cas *x509.CertPool, now time.Time) {
	if s.err == nil {
		s.deadline = now.Add(closeAfter)
	}
	s.err = verifyAt(s.chain, cas, now)
	if s.err != nil && verifyAt(s.chain, cas, s.opened) == nil {
		s.err = nil
	}
}

func containsAll(list, wanted []*x509.Certificate) bool {
	return !slices.ContainsFunc(wanted, func(c *x509.Certificate) bool { return !slices.ContainsFunc(list, c.Equal) })
}

func poolOf(cas []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, ca := range cas {
		pool.AddCert(ca)
	}
	return pool
}
