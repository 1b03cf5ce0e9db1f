package kafka

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"strconv"
	"strings"

	"dyno/engine/ids"
	"dyno/internal/access"
	"dyno/internal/tlsconn"
)

// DefaultListener is the name of the listener in Config.Listener.
const DefaultListener = "PLAINTEXT"

// Endpoint is a named listener. Its clients are told the addresses of the other brokers' listeners of the same name.
type Endpoint struct {
	Name     string
	Listener net.Listener
	// Advertised is this broker's address for the listener's clients. If it is empty, Backend.Cluster supplies it.
	Advertised string
	// TLS is nil for plaintext connections.
	TLS *tls.Config
	// Trust closes the connections of clients whose CA has been removed. It may be nil.
	Trust *tlsconn.Trust
	// Mechanisms lists the SASL mechanisms with which clients must log in. If it is empty, a client's identity comes
	// from its certificate and Principals. A client without a certificate is anonymous.
	Mechanisms []string
	Principals access.PrincipalRules
}

// AccessBackend is a Backend that stores users, ACLs and quotas.
type AccessBackend interface {
	// ChangeAccess applies a change. When it returns, Config.Guard sees the change.
	ChangeAccess(ctx context.Context, change access.Change) error
	// CatchUp waits until Config.Guard sees every change that was committed before the call.
	CatchUp(ctx context.Context) error
	// TopicName returns the name of a topic. It is on the hot path, so it does not lock or allocate.
	TopicName(id ids.TopicID) (string, bool)
}

// cluster returns the brokers that have the listener of this connection, with their addresses for that listener.
func (c *conn) cluster() Cluster {
	cl := c.srv.cfg.Backend.Cluster()
	brokers := slices.Clone(cl.Brokers)
	cl.Brokers = brokers[:0]
	for _, b := range brokers {
		if c.readdress(&b) {
			cl.Brokers = append(cl.Brokers, b)
		} else if b.ID == cl.Controller {
			cl.Controller = cl.Self // Clients send changes to the controller, and every broker forwards them.
		}
	}
	return cl
}

// readdress sets a broker's address to the address for this connection's listener, and reports whether the broker has
// that listener. A broker that has published no named listeners has only its first listener, which is assumed to
// correspond to this server's first listener.
func (c *conn) readdress(b *Broker) bool {
	addr := ""
	for listener := range strings.SplitSeq(b.Listeners, ",") {
		if name, at, _ := strings.Cut(listener, "://"); name == c.endpoint.Name {
			addr = at
		}
	}
	if b.ID == c.srv.self && c.endpoint.Advertised != "" {
		addr = c.endpoint.Advertised
	}
	if addr == "" {
		return b.Listeners == "" && c.endpoint == &c.srv.cfg.Endpoints[0]
	}
	host, port, _ := net.SplitHostPort(addr)
	number, _ := strconv.ParseInt(port, 10, 32)
	b.Host, b.Port = host, int32(number)
	return true
}
