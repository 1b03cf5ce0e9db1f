package tlsconn

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dyno/internal/problem"
)

// warnBefore is how long before its expiry a certificate becomes a problem. A short-lived certificate becomes a problem
// only in the last quarter of its lifetime, because automatic renewals are usually due after two thirds.
const warnBefore = 30 * 24 * time.Hour

// InUse describes the certificates of one port.
type InUse struct {
	Chain   []*x509.Certificate // starts with the node's own certificate
	CAs     []*x509.Certificate // sign the certificates of the other side
	Refused error               // why newer files are not in use
}

// InUse returns the certificates, after it has reloaded them if necessary.
func (f *Files) InUse() InUse {
	f.Current()
	m := f.current.Load()
	return InUse{m.chain, m.authorities, f.Refused()}
}

// Watch reports certificates that expire. Open connections hide an expiry until a node or a client reconnects. A
// Watch also passes the current certificates of each port to the port's Trust.
type Watch struct {
	Ports map[string]func() InUse // by the name of the port's setting
	Log   *slog.Logger

	last atomic.Pointer[map[string]InUse]

	mu     sync.Mutex // guards trusts
	trusts map[string]*Trust
}

// Trust returns the Trust of a port. If Ports lacks the port, the Trust closes no connection. A nil Watch returns nil.
func (w *Watch) Trust(port string) *Trust {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.trusts == nil {
		w.trusts = map[string]*Trust{}
	}
	if w.trusts[port] == nil {
		w.trusts[port] = &Trust{log: w.Log.With("port", port), sessions: map[*tls.Conn]*session{}}
	}
	return w.trusts[port]
}

// Check reads the certificates of all ports, and raises or clears their problems. Calls must not overlap.
func (w *Watch) Check(now time.Time) {
	all := map[string]InUse{}
	for name, read := range w.Ports {
		u := read()
		w.Trust(name).update(u, now)
		u.CAs = withoutRenewed(u.CAs, now)
		all[name] = u
		invalid, expiring := u.check(now)
		problem.Raise(w.Log, problem.CertificateInvalid, name, invalid)
		problem.Raise(w.Log, problem.CertificateExpiring, name, expiring)
		// The files do not match for a moment while they are replaced one by one.
		problem.Attempt(w.Log, problem.CertificateRefused, name, u.Refused)
	}
	w.last.Store(&all)
}

// Last returns the certificates that the last Check has read. It does no I/O. A nil Watch has no certificates.
func (w *Watch) Last() map[string]InUse {
	if w == nil || w.last.Load() == nil {
		return nil
	}
	return *w.last.Load()
}

func validAt(c *x509.Certificate, now time.Time) bool {
	return !now.Before(c.NotBefore) && !now.After(c.NotAfter)
}

// withoutRenewed omits each CA for which the list has a valid, later certificate with the same name and key.
func withoutRenewed(cas []*x509.Certificate, now time.Time) []*x509.Certificate {
	return slices.DeleteFunc(slices.Clone(cas), func(old *x509.Certificate) bool {
		return slices.ContainsFunc(cas, func(c *x509.Certificate) bool {
			sameCA := bytes.Equal(c.RawSubject, old.RawSubject) &&
				bytes.Equal(c.RawSubjectPublicKeyInfo, old.RawSubjectPublicKeyInfo)
			return sameCA && validAt(c, now) && c.NotAfter.After(old.NotAfter)
		})
	})
}

// check describes the first certificate that makes handshakes fail, and the first other certificate that is due for
// renewal. An expired CA beside valid CAs may be unused, unless it has signed the node's own chain.
func (u InUse) check(now time.Time) (invalid, expiring error) {
	hasValidCA := slices.ContainsFunc(u.CAs, func(c *x509.Certificate) bool { return validAt(c, now) })
	needed := func(c *x509.Certificate) bool {
		return !hasValidCA || slices.ContainsFunc(u.Chain, func(own *x509.Certificate) bool {
			return own == c || own.CheckSignatureFrom(c) == nil
		})
	}
	all := slices.Concat(u.Chain, u.CAs)
	slices.SortStableFunc(all, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	for _, c := range all {
		if !validAt(c, now) && needed(c) {
			invalid = cmp.Or(invalid, describeValidity(c, now))
		} else if c.NotAfter.Sub(now) < min(warnBefore, c.NotAfter.Sub(c.NotBefore)/4) {
			expiring = cmp.Or(expiring, describeValidity(c, now))
		}
	}
	return invalid, expiring
}

func describeValidity(c *x509.Certificate, now time.Time) error {
	noun := "certificate"
	verb := "expires at"
	at := c.NotAfter
	if c.IsCA {
		noun = "CA certificate"
	}
	if now.After(c.NotAfter) {
		verb = "expired at"
	} else if now.Before(c.NotBefore) {
		verb, at = "is not valid before", c.NotBefore
	}
	return fmt.Errorf("the %s %q %s %s UTC", noun, c.Subject, verb, at.UTC().Format(time.DateTime))
}
