package nodeconfig

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/engine"
	"dyno/internal/access"
	"dyno/internal/textfile"
	"dyno/internal/tlsconn"
)

// Listener is one named port for Kafka clients; see engine.Listener.
type Listener struct {
	Name       string `yaml:"name" doc:"name of a port for Kafka clients, the same on all nodes"`
	Protocol   string `yaml:"protocol" doc:"PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"`
	Listen     string `yaml:"listen" doc:"listen address, host:port"`
	Advertised string `yaml:"advertised,omitempty" doc:"address given to clients (default: value of listen)"`

	Mechanisms []string `yaml:"mechanisms,omitempty" doc:"any of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 (default all)"`

	Cert     string `yaml:"cert,omitempty" doc:"PEM file of the node's certificate, for SSL and SASL_SSL"`
	Key      string `yaml:"key,omitempty" doc:"PEM file of the certificate's private key"`
	ClientCA string `yaml:"client_ca,omitempty" doc:"PEM file of the CAs that sign the certificates of clients"`

	ClientAuth string `yaml:"client_auth,omitempty" doc:"with client_ca: a certificate is required (default) or requested"`

	PrincipalRules []string `yaml:"principal_rules,omitempty" doc:"rules that map a certificate's subject to a user"`
}

// TLS names the PEM files for mutual TLS between nodes. Set all three files, or none for plaintext connections.
type TLS struct {
	CA   string `yaml:"ca,omitempty" doc:"PEM file of the CA for all node certificates; setting it enables TLS"`
	Cert string `yaml:"cert,omitempty" doc:"PEM file of this node's certificate"`
	Key  string `yaml:"key,omitempty" doc:"PEM file of this node's private key"`

	Transitional bool `yaml:"transitional,omitempty" doc:"if true, also talk to nodes that do not use TLS yet"`
}

// AdminTLS names the PEM files for HTTPS on the admin port.
type AdminTLS struct {
	Cert string `yaml:"cert,omitempty" doc:"PEM file of the admin port's certificate; setting it enables HTTPS"`
	Key  string `yaml:"key,omitempty" doc:"PEM file of the certificate's private key"`
}

// Security says who may use the node; see engine.SecurityConfig.
type Security struct {
	Authorization string   `yaml:"authorization,omitempty" doc:"ACLs: off (default), audit (only log) or enforce"`
	SuperUsers    []string `yaml:"super_users,omitempty" doc:"principals to which no ACL applies, such as User:admin"`

	SessionLifetime time.Duration `yaml:"session_lifetime,omitempty" doc:"time after which a client must log in again"`
}

var protocols = []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}

func (l *Listener) usesTLS() bool  { return strings.HasSuffix(l.Protocol, "SSL") }
func (l *Listener) usesSASL() bool { return strings.HasPrefix(l.Protocol, "SASL") }

// check refuses a setting that the protocol would ignore, because the operator probably relies on that setting.
func (l *Listener) check() error {
	knownClientAuth := l.ClientAuth == "required" || l.ClientAuth == "requested"
	switch {
	case !slices.Contains(protocols, l.Protocol):
		return fmt.Errorf("protocol %q: want %s", l.Protocol, strings.Join(protocols, ", "))
	case l.usesTLS() && (l.Cert == "" || l.Key == ""):
		return fmt.Errorf("protocol %s needs cert and key", l.Protocol)
	case !l.usesTLS() && l.Cert+l.Key+l.ClientCA != "":
		return fmt.Errorf("protocol %s does not use cert, key or client_ca", l.Protocol)
	case !l.usesSASL() && len(l.Mechanisms) > 0:
		return fmt.Errorf("protocol %s does not use mechanisms", l.Protocol)
	case l.ClientAuth != "" && (l.ClientCA == "" || !knownClientAuth):
		return errors.New("client_auth needs client_ca, and must be required or requested")
	case len(l.PrincipalRules) > 0 && (l.ClientCA == "" || l.usesSASL()):
		return errors.New("principal_rules needs the protocol SSL and client_ca")
	}
	_, err := access.ParsePrincipalRules(l.PrincipalRules)
	return err
}

// checkSecurity rejects invalid values and reports their line numbers.
func (f *File) checkSecurity(doc *textfile.Document) error {
	peerTLSComplete := f.PeerTLS.CA != "" && f.PeerTLS.Cert != "" && f.PeerTLS.Key != ""
	if slices.Contains(doc.Keys(), "peer_tls") && !peerTLSComplete {
		return doc.Errorf("peer_tls", "peer_tls needs ca, cert and key; omit peer_tls to connect without TLS")
	}
	if t := f.AdminTLS; slices.Contains(doc.Keys(), "admin_tls") && (t.Cert == "" || t.Key == "") {
		return doc.Errorf("admin_tls", "admin_tls needs cert and key; omit admin_tls to serve plain HTTP")
	}
	// An empty list or section is probably a mistake in the indentation, and would leave the node open.
	if slices.Contains(doc.Keys(), "listeners") && len(f.Listeners) == 0 {
		return doc.Errorf("listeners", "listeners is empty; omit listeners to serve only the address in kafka")
	}
	if slices.Contains(doc.Keys(), "security") && f.Security.Authorization == "" {
		return doc.Errorf("security", "security needs authorization: off, audit or enforce")
	}
	for i := range f.Listeners {
		if err := f.Listeners[i].check(); err != nil {
			return doc.Errorf(fmt.Sprint("listeners.", i), "%w", err)
		}
	}
	if err := access.Mode(f.Security.Authorization).Check(); err != nil {
		return doc.Errorf("security.authorization", "%w", err)
	}
	if err := access.CheckSuperUsers(f.Security.SuperUsers); err != nil {
		return doc.Errorf("security.super_users", "%w", err)
	}
	return nil
}

// secure loads all certificates, and adds the listeners and the security settings to c.
func (f *File) secure(c *engine.Config, log *slog.Logger) error {
	c.Security = engine.SecurityConfig{
		Authorization: engine.Authorization(f.Security.Authorization), SuperUsers: f.Security.SuperUsers,
		SessionLifetime: f.Security.SessionLifetime, PeerPlaintext: f.PeerTLS.Transitional,
		Certificates: map[string]func() tlsconn.InUse{},
	}
	if err := f.checkSeparateCAs(); err != nil {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	if t := f.PeerTLS; t != (TLS{}) {
		if t.CA == "" { // An empty pool would stand for the CAs of the system.
			return exitcode.Errorf(exitcode.Usage, "peer_tls needs ca")
		}
		peer, err := tlsconn.Load(t.Cert, t.Key, t.CA, log)
		if err != nil {
			return exitcode.Errorf(exitcode.Usage, "peer_tls: %w", err)
		}
		peer.Vet, peer.Peer = f.checkSeparateCAs, true
		c.PeerTLS = tlsconn.Mutual(peer.Current)
		c.Security.Certificates["peer_tls"] = peer.InUse
	}
	if t := f.AdminTLS; t != (AdminTLS{}) {
		files, err := tlsconn.Load(t.Cert, t.Key, "", log)
		if err != nil {
			return exitcode.Errorf(exitcode.Usage, "admin_tls: %w", err)
		}
		c.Security.AdminTLS = files.Server(tls.NoClientCert)
		c.Security.Certificates["admin_tls"] = files.InUse
	}
	for _, l := range f.Listeners {
		listener, err := l.config(&c.Security, f.checkSeparateCAs, log)
		if err != nil {
			return exitcode.Errorf(exitcode.Usage, "listener %q: %w", l.Name, err)
		}
		c.Listeners = append(c.Listeners, listener)
	}
	return nil
}

// config converts the listener, and adds its certificates to s. The callback can refuse a reload of the certificates.
func (l *Listener) config(s *engine.SecurityConfig, vet func() error, log *slog.Logger) (engine.Listener, error) {
	out := engine.Listener{Name: l.Name, Addr: l.Listen, Advertised: l.Advertised, Mechanisms: l.Mechanisms,
		PrincipalRules: l.PrincipalRules}
	if l.usesSASL() && len(l.Mechanisms) == 0 {
		out.Mechanisms = access.Mechanisms
	}
	if err := l.check(); err != nil || !l.usesTLS() {
		return out, err
	}
	files, err := tlsconn.Load(l.Cert, l.Key, l.ClientCA, log)
	if err != nil {
		return out, err
	}
	clientAuth := tls.NoClientCert
	if l.ClientAuth == "requested" {
		clientAuth = tls.VerifyClientCertIfGiven
	} else if l.ClientCA != "" {
		clientAuth = tls.RequireAndVerifyClientCert
	}
	files.Host, _, _ = net.SplitHostPort(cmp.Or(l.Advertised, l.Listen)) // The engine checks the address.
	files.Vet, out.TLS = vet, files.Server(clientAuth)
	s.Certificates["listeners."+l.Name] = files.InUse
	return out, nil
}

// checkSeparateCAs returns an error if the peer port would accept the certificates of clients. It ignores unreadable
// files, because loading those files fails anyway.
func (f *File) checkSeparateCAs() error {
	trusted, _ := textfile.Certificates(f.PeerTLS.CA)
	for _, l := range f.Listeners {
		cas, _ := textfile.CertificateList(l.ClientCA)
		if slices.ContainsFunc(cas, func(ca *x509.Certificate) bool {
			return tlsconn.Verify(append([]*x509.Certificate{ca}, cas...), trusted) == nil
		}) {
			return fmt.Errorf("peer_tls trusts a CA in client_ca of listener %q, so every client could connect as a "+
				"node; give the nodes a CA of their own", l.Name)
		}
	}
	return nil
}

// Advertise overrides the advertised addresses of listeners. The map has the listeners' names as keys.
func (f *File) Advertise(addrs map[string]string) error {
	for name, addr := range addrs {
		i := slices.IndexFunc(f.Listeners, func(l Listener) bool { return l.Name == name })
		if i < 0 {
			return exitcode.Errorf(exitcode.Usage, "--advertised-listener: the configuration has no listener %q", name)
		}
		f.Listeners[i].Advertised = addr
	}
	return nil
}
