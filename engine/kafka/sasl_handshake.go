package kafka

import (
	chain "container/list"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
	"dyno/internal/tlsconn"
)

// SaslHandshake (17): versions 0-1. SaslAuthenticate (36): versions 0-2.
//
// Behaviour follows SaslServerAuthenticator of Kafka 4.1:
//   - Before the login, only ApiVersions and these two requests are served. Any other request closes the connection.
//   - After version 0 of the handshake, the SASL messages are sent as bare frames instead of as requests.
//   - An unknown mechanism is UNSUPPORTED_SASL_MECHANISM. A failed login is SASL_AUTHENTICATION_FAILED. Both errors
//     close the connection.
//   - A client renews its session by logging in again, as the same user and with the same mechanism (KIP-368). Any
//     other request after the end of the session closes the connection.
//   - On a listener without SASL, both requests get ILLEGAL_SASL_STATE.
//
// Differs from Kafka: a session also ends when its user is deleted, or when the client's certificate expires or
// loses its CA.
//
// The connection's reader goroutine runs the login, because it must know the client before it submits a Produce.
var (
	shapeHandshake = []field{text("Mechanism")}
	shapeLogin     = []field{blob("SASLAuthBytes")}
)

const (
	// A client that has not logged in can use little memory, because it may send only a few small frames.
	loginFrameBytesMax = 4 << 10
	loginFramesMax     = 8
	// loginFailureDelay slows down the guessing of passwords (connection.failed.authentication.delay.ms).
	loginFailureDelay = 100 * time.Millisecond
	// loginCloseDelay keeps the connection open after the error. kafka-python discards a response that it reads
	// together with the end of the connection, and would log a disconnect instead of a wrong password.
	loginCloseDelay = 100 * time.Millisecond
)

// session is the state of a connection's login. Only the connection's reader goroutine uses it.
type session struct {
	pending   bool          // the client must log in before it may send other requests
	frames    int           // frames received since the login began
	mechanism string        // empty before the first handshake
	exchange  *access.Login // nil unless a handshake has begun a login
	bare      bool          // the exchange uses bare frames

	// The session ends at the earlier of these times, which are measured from the server's start. Zero means never.
	ends, certificateEnds time.Duration
}

// loginReply is the answer to one message of a login: either a response, or a whole bare frame.
type loginReply struct {
	resp kmsg.Response
	bare []byte
}

// loginWait tracks a connection that has not finished its TLS handshake or its first login.
type loginWait struct {
	timer   *time.Timer    // closes the connection after LoginTimeout
	element *chain.Element // the connection's place in Server.loggingIn; guarded by Server.mu
}

// awaitLogin starts the timeout for the login of a new connection. Server.mu must be held.
func (s *Server) awaitLogin(c *conn) {
	if c.endpoint.TLS != nil || len(c.endpoint.Mechanisms) > 0 {
		c.wait = loginWait{time.AfterFunc(s.cfg.LoginTimeout, func() { c.kill(closedLoginTimeout) }),
			s.loggingIn.PushBack(c)}
	}
}

// endLoginWait undoes awaitLogin. It is idempotent.
func (c *conn) endLoginWait() {
	if c.wait.timer != nil {
		c.wait.timer.Stop()
		c.srv.mu.Lock()
		defer c.srv.mu.Unlock()
		c.srv.loggingIn.Remove(c.wait.element)
	}
}

// handshake performs the TLS handshake, if the listener uses TLS. It identifies a client that needs no SASL login.
func (c *conn) handshake() bool {
	session := &c.rd.session
	session.pending = len(c.endpoint.Mechanisms) > 0
	if t, ok := c.nc.(*tlsconn.Conn); ok {
		if err := c.identify(t); err != nil {
			// A health check sends nothing, or hangs up during the handshake. A client that fails sends an alert.
			hungUp := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
			if t.Silent() || hungUp || c.srv.draining.Load() {
				return false
			}
			c.closeFor(closedHandshake)
			c.srv.cfg.Guard.LoginFailed("listener", c.endpoint.Name, "host", c.who.Load().Host, "err", err)
			return false
		}
	}
	if !session.pending {
		c.endLoginWait()
	}
	return true
}

func (c *conn) identify(t *tlsconn.Conn) error {
	if err := t.Handshake(); err != nil {
		return tlsconn.Explain(err)
	}
	chains := t.ConnectionState().VerifiedChains
	if len(chains) == 0 {
		return nil
	}
	t.Follow(c.endpoint.Trust, func() { c.closeFor(closedSessionEnded) })
	cert := chains[0][0]
	c.rd.session.certificateEnds = max(cert.NotAfter.Sub(c.srv.start), 1)
	if c.rd.session.pending {
		return nil
	}
	who, err := c.endpoint.Principals.Identify(cert)
	if err == nil {
		who.Host = c.who.Load().Host
		c.who.Store(who)
	}
	return err
}

// limit returns the maximum frame size for the connection's next request, or an error if the client may not send that
// request.
func (c *conn) limit(key, version int16) (int, error) {
	size, err := c.srv.limit(key, version)
	switch {
	case err != nil || !c.rd.session.pending:
		return size, err
	case key != keyApiVersions && key != keySASLHandshake && key != keySASLAuthenticate,
		c.rd.session.frames >= loginFramesMax:
		return 0, errNotLoggedIn
	}
	return loginFrameBytesMax, nil
}

var errNotLoggedIn = errors.New("the client has not logged in")

// sessionValid reports whether the client's session still permits a request of an API.
func (c *conn) sessionValid(key int16) bool {
	s := &c.rd.session
	if s.pending {
		s.frames++
		return true
	}
	ended := func(at time.Duration) bool { return at != 0 && c.srv.now() >= at }
	if ended(s.certificateEnds) {
		return false
	}
	if key != keySASLHandshake && ended(s.ends) { // a handshake begins the login that renews the session
		return false
	}
	return !c.srv.cfg.Guard.Revoked(c.who.Load())
}

// login answers a SaslHandshake or SaslAuthenticate request. It returns false if the connection must close after the
// response.
func (c *conn) login(k *call) bool {
	s, ok := &c.rd.session, true
	switch req := k.req.(type) {
	case *kmsg.SASLHandshakeRequest:
		resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
		k.login, resp.SupportedMechanisms = &loginReply{resp: resp}, c.endpoint.Mechanisms
		bareRelogin := !s.pending && req.Version == 0
		switch {
		case len(c.endpoint.Mechanisms) == 0 || s.exchange != nil || bareRelogin:
			resp.ErrorCode, ok = c.fail(codeIllegalSASLState), !s.pending
		case !slices.Contains(c.endpoint.Mechanisms, req.Mechanism), !s.pending && req.Mechanism != s.mechanism:
			resp.ErrorCode, ok = c.fail(codeUnsupportedMechanism), false
			c.srv.cfg.Guard.LoginFailed("listener", c.endpoint.Name, "host", c.who.Load().Host,
				"err", "the client has requested a SASL mechanism that is not enabled")
		default:
			if !s.pending && c.wait.timer != nil {
				c.wait.timer.Reset(c.srv.cfg.LoginTimeout)
			}
			s.pending = true
			s.mechanism = req.Mechanism
			s.bare = req.Version == 0
			s.exchange = c.srv.cfg.Guard.Login(req.Mechanism, c.who.Load().Host)
		}
	case *kmsg.SASLAuthenticateRequest:
		resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
		k.login = &loginReply{resp: resp}
		var err error
		if s.exchange == nil {
			resp.ErrorCode, resp.ErrorMessage = c.fail(codeIllegalSASLState), new("no SASL login is in progress")
			ok = !s.pending
		} else if resp.SASLAuthBytes, err = c.step(req.SASLAuthBytes); err != nil {
			resp.ErrorCode = c.fail(codeLoginFailed)
			resp.ErrorMessage = message(err)
			ok = false
		} else if !s.pending {
			resp.SessionLifetimeMillis = c.srv.cfg.SessionLifetime.Milliseconds()
		}
		req.SASLAuthBytes = nil // The bytes alias the read buffer.
	}
	if !ok {
		c.closeFor(closedLoginFailed)
	}
	return ok
}

// step passes a SASL message to the login in progress, and returns the reply.
func (c *conn) step(message []byte) ([]byte, error) {
	s := &c.rd.session
	reply, who, err := s.exchange.Step(c.ctx, message)
	if old := c.who.Load(); who != nil && old.Serial != 0 && old.User != who.User {
		err = errors.New("authentication failed: a session cannot be renewed as another user")
	}
	if err != nil {
		c.delay(loginFailureDelay)
		return nil, err
	}
	if who != nil {
		c.who.Store(who)
		c.endLoginWait()
		s.pending = false
		s.frames = 0
		s.exchange = nil
		s.bare = false
		if lifetime := c.srv.cfg.SessionLifetime; lifetime > 0 {
			s.ends = c.srv.now() + lifetime
		}
	}
	return reply, nil
}

// delay blocks until the time has passed or the connection has closed.
func (c *conn) delay(d time.Duration) {
	ctx, cancel := context.WithTimeout(c.ctx, d)
	defer cancel()
	<-ctx.Done()
}

// bareLogin runs the login that follows version 0 of the handshake. That protocol cannot report an error, so a failure
// only closes the connection. bareLogin returns false if the connection must close.
func (c *conn) bareLogin() bool {
	for c.rd.session.bare {
		message, ok, err := c.rd.bareFrame(loginFrameBytesMax)
		if ok {
			message, err = c.step(message)
		}
		switch {
		case err != nil:
			c.closeFor(closedLoginFailed)
			return false
		case ok && c.admit(nil, 0):
			frame := binary.BigEndian.AppendUint32(nil, uint32(len(message)))
			c.enqueue(entry{call: &call{login: &loginReply{bare: append(frame, message...)}}})
		case ok || !c.fill():
			return false
		}
	}
	return true
}
