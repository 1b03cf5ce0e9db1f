package engine

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/engine/kafka"
	"dyno/engine/metadata"
	"dyno/internal/access"
	"dyno/internal/tlsconn"
)

// Listener configures one named port for Kafka clients.
type Listener struct {
	// Name must be the same on all nodes. A client is told the other nodes' addresses for the name that it has used.
	Name       string
	Addr       string      // host:port
	Advertised string      // the address that clients are told to connect to; the default is the bound Addr
	TLS        *tls.Config // nil for plaintext
	// Mechanisms lists the SASL mechanisms with which clients must log in. If it is empty, clients do not log in.
	Mechanisms []string
	// PrincipalRules map the subject of a client's certificate to a user name, like ssl.principal.mapping.rules.
	PrincipalRules []string
}

// Authorization says whether a node checks ACLs.
type Authorization = access.Mode

// These are the values of SecurityConfig.Authorization.
const (
	AuthorizationOff     = access.Off     // everything is allowed; the default
	AuthorizationAudit   = access.Audit   // everything is allowed, but missing permissions are counted and logged
	AuthorizationEnforce = access.Enforce // only what an ACL allows is allowed; requires AdminTLS and Config.PeerTLS
)

// SecurityConfig configures who may use a node. The zero value allows everything. See docs/security.md.
type SecurityConfig struct {
	Authorization Authorization
	// SuperUsers lists the principals to which no ACL applies, in the form User:NAME.
	SuperUsers []string
	// SessionLifetime is how long a SASL login stays valid. By default it never expires.
	SessionLifetime time.Duration
	// AdminTLS enables HTTPS on the admin port.
	AdminTLS *tls.Config
	// PeerPlaintext lets a node with Config.PeerTLS also talk to nodes without TLS, while a cluster moves to TLS.
	PeerPlaintext bool
	// Certificates lets the node warn before a certificate expires, and close the connections whose CA has been
	// removed. A key is peer_tls, admin_tls or listeners.NAME.
	Certificates map[string]func() CertificatesInUse
}

// CertificatesInUse describes the certificates of one port.
type CertificatesInUse = tlsconn.InUse

// listeners returns all ports for Kafka clients. The port in KafkaAddr comes first, if it is set.
func (c *Config) listeners() []Listener {
	if c.KafkaAddr == "" {
		return c.Listeners
	}
	plain := Listener{Name: kafka.DefaultListener, Addr: c.KafkaAddr, Advertised: c.AdvertisedKafka}
	return append([]Listener{plain}, c.Listeners...)
}

var listenerName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

func (l *Listener) check() error {
	host, _, err := net.SplitHostPort(l.Addr)
	_, port, _ := net.SplitHostPort(cmp.Or(l.Advertised, l.Addr))
	_, portErr := strconv.ParseUint(port, 10, 16)
	_, rulesErr := access.ParsePrincipalRules(l.PrincipalRules)
	switch {
	case !listenerName.MatchString(l.Name):
		return errors.New("the name must have 1 to 64 letters, digits, dashes or underscores")
	case err != nil || portErr != nil || strings.Contains(l.Advertised, ","):
		return errors.New("an address does not have the form host:port")
	case l.Advertised == "" && (host == "" || net.ParseIP(host).IsUnspecified()):
		return errors.New("it listens on all interfaces, so it needs an advertised address")
	}
	for _, m := range l.Mechanisms {
		if !slices.Contains(access.Mechanisms, m) {
			return fmt.Errorf("SASL mechanism %q: want %s", m, strings.Join(access.Mechanisms, ", "))
		}
	}
	return rulesErr
}

// checkSecurity refuses invalid settings, and settings that would let a client bypass the ACLs.
func (c *Config) checkSecurity() error {
	all, s := c.listeners(), &c.Security
	for i := range all {
		err := all[i].check()
		if slices.ContainsFunc(all[:i], func(l Listener) bool { return l.Name == all[i].Name }) {
			err = errors.New("another listener has the same name")
		}
		if err != nil {
			return fmt.Errorf("listener %q: %w", all[i].Name, err)
		}
	}
	enforce := s.Authorization == AuthorizationEnforce
	plaintextPeers := len(c.Peers) > 0 && (c.PeerTLS == nil || s.PeerPlaintext)
	switch {
	case len(all) > metadata.ListenersMax:
		return fmt.Errorf("%d listeners: want at most %d", len(all), metadata.ListenersMax)
	case c.KafkaAddr == "" && c.AdvertisedKafka != "":
		return errors.New("advertised_kafka needs kafka; a named listener has its own advertised address")
	case s.SessionLifetime != 0 && s.SessionLifetime < time.Second:
		return fmt.Errorf("session lifetime %v: want at least 1s", s.SessionLifetime)
	case enforce && s.AdminTLS == nil:
		return errors.New("authorization needs admin_tls, because operators log in on the admin port")
	case enforce && plaintextPeers:
		return errors.New("authorization needs peer_tls, and peer_tls.transitional must be false")
	case enforce && len(s.SuperUsers) == 0:
		return errors.New("authorization needs at least one superuser, who creates the ACLs")
	}
	return cmp.Or(s.Authorization.Check(), access.CheckSuperUsers(s.SuperUsers))
}

// warnIfOpen logs a warning for each port that other machines can use without security.
func (n *Node) warnIfOpen() {
	c := &n.cfg
	warn := func(open bool, addr, problem string) {
		host, _, _ := net.SplitHostPort(addr)
		if open && host != "localhost" && !net.ParseIP(host).IsLoopback() {
			n.logger.Warn("listening beyond loopback without security; see docs/security.md", "address", addr,
				"problem", problem)
		}
	}
	for _, l := range c.listeners() {
		warn(!n.guard.Enforces(), l.Addr, "every Kafka client that can connect may read and delete every topic")
		warn(l.TLS == nil && len(l.Mechanisms) > 0, l.Addr, "logins and records cross the network without TLS")
	}
	warn(!n.guard.Enforces(), c.AdminAddr, "the admin port removes nodes without a login")
	warn(n.peers != nil && (c.PeerTLS == nil || c.Security.PeerPlaintext), c.RaftAddr,
		"the peer port accepts connections without TLS")
}

// listenKafka binds all ports for Kafka clients. Connections are not accepted until Node.serve has run.
func (n *Node) listenKafka() error {
	for _, l := range n.cfg.listeners() {
		socket, err := n.cfg.Network.Listen(l.Addr)
		if err != nil {
			return fmt.Errorf("listen for Kafka clients: %w", err)
		}
		n.onClose(func() error {
			if err := socket.Close(); !errors.Is(err, net.ErrClosed) { // the Kafka server may have closed the socket
				return err
			}
			return nil
		})
		rules, _ := access.ParsePrincipalRules(l.PrincipalRules) // Open has checked the rules.
		n.endpoints = append(n.endpoints, kafka.Endpoint{Name: l.Name, Listener: socket, TLS: l.TLS,
			Advertised: cmp.Or(l.Advertised, socket.Addr().String()), Mechanisms: l.Mechanisms, Principals: rules,
			Trust: n.certificates.Trust("listeners." + l.Name)})
	}
	return nil
}

// publishAccess stores the node's named listeners and its first user in the metadata.
func (n *Node) publishAccess() error {
	var named []string
	for i := 0; i < len(n.endpoints) && len(n.cfg.Listeners) > 0; i++ {
		named = append(named, n.endpoints[i].Name+"://"+n.endpoints[i].Advertised)
	}
	retry, err := n.access.Publish(strings.Join(named, ","), n.logger)
	if retry != nil {
		n.onClose(retry.Close)
	}
	if err == nil && (n.guard.Checks() || len(n.cfg.Listeners) > 0) {
		err = n.dir.Protect()
	}
	n.warnIfOpen()
	return err
}
