package access

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"dyno/internal/mutant"
)

// Mode says whether a node checks ACLs.
type Mode string

const (
	// Off allows everything, and disables Kafka's APIs for ACLs. The empty string also means Off.
	Off Mode = "off"
	// Audit allows everything, but counts and logs the requests that Enforce would deny.
	Audit Mode = "audit"
	// Enforce denies everything that no ACL allows, except to superusers.
	Enforce Mode = "enforce"
)

// Check returns an error if the mode is unknown.
func (m Mode) Check() error {
	switch m {
	case "", Off, Audit, Enforce:
		return nil
	}
	return fmt.Errorf("authorization %q: want %s, %s or %s", m, Off, Audit, Enforce)
}

// Anonymous is the user name of a client that has neither logged in nor presented a certificate.
const Anonymous = "ANONYMOUS"

// Identity says who a client is.
type Identity struct {
	User string // the principal without the prefix "User:"
	// Alias is a second name of a client with a certificate, or is empty; see PrincipalRules.Identify. The ACLs,
	// superusers and quotas of both names apply.
	Alias string
	Host  netip.Addr
	// Serial is the user's Credential.Serial if the client has logged in with a password, and 0 otherwise.
	Serial int64
}

// revoked reports whether the user who has logged in has since been deleted.
func (who *Identity) revoked(p *Policy) bool {
	return who.Serial != 0 && who.Serial != p.serialOf(who.User) && !mutant.KeepSession.On()
}

// HostOf returns the IP address in a text of the form host:port or host. The result is invalid for any other text.
func HostOf(addr string) netip.Addr {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		addr = host
	}
	ip, _ := netip.ParseAddr(addr)
	return ip.Unmap().WithZone("")
}

// JavaHost formats an IP address as Java does, which abbreviates no IPv6 address. It returns other texts unchanged.
func JavaHost(host string) string {
	ip, _ := netip.ParseAddr(host)
	if !ip.Unmap().Is6() {
		return host
	}
	groups := strings.Split(ip.StringExpanded(), ":")
	for i, g := range groups[:8] {
		groups[i] = strings.TrimLeft(g[:3], "0") + g[3:]
	}
	return strings.Join(groups, ":")
}

// Config configures a Guard.
type Config struct {
	Mode       Mode
	SuperUsers []string       // principals of the form User:NAME, to which no ACL applies
	Policy     func() *Policy // returns the current policy without blocking
	Log        *slog.Logger
}

// CheckSuperUsers returns an error unless every principal has the form User:NAME.
func CheckSuperUsers(principals []string) error {
	for _, p := range principals {
		if name, ok := strings.CutPrefix(p, userPrefix); !ok || name == "" || name == wildcard {
			return fmt.Errorf("superuser %q: want User:NAME", p)
		}
	}
	return nil
}

// Guard applies the cluster's policy on one node. It is safe for concurrent use.
type Guard struct {
	cfg        Config
	superUsers []string // user names
	hashing    hashing
	buckets    buckets

	failureLog, denialLog limitedLog
	count                 struct{ logins, failedLogins, denials, throttles, throttled atomic.Int64 }
}

// NewGuard returns a Guard.
func NewGuard(cfg Config) *Guard {
	g := &Guard{cfg: cfg, hashing: newHashing()}
	for _, p := range cfg.SuperUsers {
		g.superUsers = append(g.superUsers, strings.TrimPrefix(p, userPrefix))
	}
	return g
}

// Policy returns the current policy.
func (g *Guard) Policy() *Policy { return g.cfg.Policy() }

// Checks reports whether the mode is Audit or Enforce. Enforces reports whether the mode is Enforce.
func (g *Guard) Checks() bool   { return g.cfg.Mode == Audit || g.Enforces() }
func (g *Guard) Enforces() bool { return g.cfg.Mode == Enforce }

// Revoked reports whether the user of an identity has been deleted.
func (g *Guard) Revoked(who *Identity) bool { return who.revoked(g.cfg.Policy()) }

// LoginFailed counts and logs a failed login. The attributes must not contain a secret.
func (g *Guard) LoginFailed(attrs ...any) {
	g.count.failedLogins.Add(1)
	if skipped, due := g.failureLog.due(); due {
		g.cfg.Log.Warn("a login failed", append(attrs, "not_logged", skipped)...)
	}
}

// Stats holds the counters of a Guard.
type Stats struct {
	Logins, FailedLogins int64
	Denials              int64 // includes the denials that the mode Audit only reports
	Throttles            int64 // responses with a throttle time
	Throttled            time.Duration
}

// Stats returns the current counters.
func (g *Guard) Stats() Stats {
	c := &g.count
	return Stats{c.logins.Load(), c.failedLogins.Load(), c.denials.Load(), c.throttles.Load(),
		time.Duration(c.throttled.Load())}
}

// Rights says what one client may do under one policy. The zero value allows everything.
type Rights struct {
	guard  *Guard // nil if no ACL applies
	who    *Identity
	grants [3]*grants // the ACLs of the user, of all users and of the alias; each may be nil
}

// Rights returns the current rights of a client. It does not allocate.
func (g *Guard) Rights(who *Identity) Rights {
	if !g.Checks() {
		return Rights{}
	}
	p := g.cfg.Policy()
	switch {
	case who.revoked(p):
		return Rights{guard: g, who: who}
	case g.isSuperUser(who):
		return Rights{}
	}
	r := Rights{g, who, [3]*grants{p.grantsOf(who.User), p.grantsOf(wildcard)}}
	if who.Alias != "" {
		r.grants[2] = p.grantsOf(who.Alias)
	}
	return r
}

func (g *Guard) isSuperUser(who *Identity) bool {
	return slices.Contains(g.superUsers, who.User) || who.Alias != "" && slices.Contains(g.superUsers, who.Alias)
}

// LocksOut reports whether removing the credentials would delete the last password of the superusers. It returns false
// if the client is a superuser who needs no password.
func (g *Guard) LocksOut(who *Identity, remove []Credential) bool {
	if !g.Enforces() || who.Serial == 0 && g.isSuperUser(who) {
		return false
	}
	canLogIn := func(p *Policy) bool {
		return slices.ContainsFunc(g.superUsers, func(user string) bool { return p.serialOf(user) != 0 })
	}
	p := g.cfg.Policy()
	return canLogIn(p) && !canLogIn(p.edit(&Change{RemoveCredentials: remove}, nil))
}

// Unlimited reports whether no ACL applies to the client. A caller can then skip looking up a resource's name.
func (r *Rights) Unlimited() bool { return r.guard == nil }

// granted returns the operations that an ACL allows and no ACL denies.
func (r *Rights) granted(kind Resource, name string) Operations {
	if r.Unlimited() {
		return allOperations
	}
	var sum effect
	for _, g := range r.grants {
		if g != nil {
			sum = sum.plus(g.lookUp(kind, name, r.who.Host))
		}
	}
	if mutant.IgnoreDeny.On() {
		return sum.allows
	}
	return sum.allows &^ sum.denies
}

// Operations returns the operations that the client may perform on a resource. It logs nothing, so it suits lists
// from which forbidden resources are left out.
func (r *Rights) Operations(kind Resource, name string) Operations {
	if r.Unlimited() || !r.guard.Enforces() {
		return allOperations
	}
	return r.granted(kind, name)
}

// Granted reports whether the ACLs allow an operation, even if the mode is Audit. It logs nothing. If either of two
// permissions suffices for a request, the caller asks Granted for the first and Check for the second.
func (r *Rights) Granted(op Operation, kind Resource, name string) bool {
	return r.granted(kind, name).Has(op)
}

// GrantedOnAny is like Granted, but reports whether the operation is allowed on at least one possible resource.
func (r *Rights) GrantedOnAny(op Operation, kind Resource) bool {
	granted := func(t target) bool {
		if t.prefix != wholeName {
			t.name += "\x00" // Only a prefix or the wildcard matches this name.
		}
		return t.resource == kind && r.Granted(op, kind, t.name)
	}
	for _, g := range r.grants {
		if g != nil && g.effects.anyKey(granted) {
			return true
		}
	}
	return r.Unlimited()
}

// Check reports whether the client may perform an operation. It counts and logs a denial. It does not retain name.
func (r *Rights) Check(op Operation, kind Resource, name string) bool {
	if r.Granted(op, kind, name) {
		return true
	}
	g := r.guard
	g.count.denials.Add(1)
	if skipped, due := g.denialLog.due(); due {
		g.cfg.Log.Warn("no ACL allows a request", "principal", userPrefix+r.who.User, "host", r.who.Host,
			"operation", op, "resource", kind, "name", strings.Clone(name[:min(len(name), textBytesMax)]),
			"denied", g.Enforces(), "not_logged", skipped)
	}
	return !g.Enforces() || mutant.OnlyAudit.On()
}

// A limitedLog allows logBurst lines at once, and then one line for each logInterval.
const (
	logBurst    = 10
	logInterval = time.Second
)

// limitedLog limits the rate of one kind of log line, so that a client cannot flood the log.
type limitedLog struct{ next, skipped atomic.Int64 }

// due reports whether a line may be logged now, and returns the number of lines suppressed since the previous line.
func (l *limitedLog) due() (skipped int64, due bool) {
	now, next := time.Now().UnixNano(), l.next.Load()
	if now < next || !l.next.CompareAndSwap(next, max(next, now-int64((logBurst-1)*logInterval))+int64(logInterval)) {
		l.skipped.Add(1)
		return 0, false
	}
	return l.skipped.Swap(0), true
}
