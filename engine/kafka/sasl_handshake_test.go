package kafka

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
	"dyno/internal/tlsconn"
)

// wantClosed checks that the server closes the connection after the given time, for the given reason.
func (s *secured) wantClosed(c *raw, after time.Duration, why reason) {
	s.t.Helper()
	start := time.Now()
	c.closed()
	synctest.Wait()
	if closed := s.server.Snapshot().Closed; time.Since(start) != after || closed[reasonNames[why]] == 0 {
		s.t.Errorf("closed after %v, want %v for the reason %s: %v", time.Since(start), after, reasonNames[why], closed)
	}
}

func metadataRequest() kmsg.Request { return &kmsg.MetadataRequest{Version: 12} }

func TestNoRequestBeforeTheLogin(t *testing.T) {
	secure(t, nil, func(s *secured) {
		topic := s.add("t", 1)
		for _, req := range requests(topic) {
			if key := req.Key(); key == keyApiVersions || key == keySASLHandshake || key == keySASLAuthenticate {
				continue
			}
			req.SetVersion(apis[req.Key()].max)
			fresh, begun := s.dial(), s.dial()
			begun.want(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: access.SCRAM256})
			begun.want(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("n,,n=root,r=x")})
			for _, c := range []*raw{fresh, begun} {
				c.send(req)
				s.wantClosed(c, 0, closedNotLoggedIn)
			}
		}
		if topic.parts[0].Offsets().LogEnd != 0 {
			t.Error("a record was appended")
		}
	})
}

func TestFailedLogins(t *testing.T) {
	secure(t, nil, func(s *secured) {
		var answers []string
		for _, login := range [][2]string{{"ann", "wrong"}, {"secret", "secret"}} {
			c, start := s.dial(), time.Now()
			resp := c.logIn(login[0], login[1])
			if code(resp.ErrorCode) != codeLoginFailed || time.Since(start) != loginFailureDelay {
				t.Errorf("%q: %+v after %v", login, resp, time.Since(start))
			}
			s.wantClosed(c, loginCloseDelay, closedLoginFailed)
			answers = append(answers, string(resp.AppendTo(nil)))
		}
		if answers[0] != answers[1] {
			t.Errorf("an unknown user can be told from a wrong password: %q", answers)
		}
		c := s.dial()
		resp := c.want(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "GSSAPI"}, codeUnsupportedMechanism)
		if s.wantClosed(c, 0, closedLoginFailed); len(resp.(*kmsg.SASLHandshakeResponse).SupportedMechanisms) != 3 {
			t.Errorf("the mechanisms are missing: %+v", resp)
		}
		c = s.dial()
		c.want(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00root\x00secret")}, codeIllegalSASLState)
		s.wantClosed(c, loginCloseDelay, closedLoginFailed)
	})
}

func TestLoginIsBounded(t *testing.T) {
	secure(t, func(cfg *Config, _ *Endpoint) { cfg.ConnectionsMax = 3 }, func(s *secured) {
		c := s.dial()
		c.write([]byte{0, 1, 0, 0, 0, keySASLAuthenticate, 0, 1}) // announces 64 KiB
		s.wantClosed(c, 0, closedTooLarge)

		c = s.dial()
		c.want(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: access.Plain})
		slow := &kmsg.SASLAuthenticateRequest{SASLAuthBytes: make([]byte, loginFrameBytesMax-100)}
		c.send(slow)
		if synctest.Wait(); s.server.Snapshot().BytesInFlight > loginFrameBytesMax {
			t.Errorf("a login holds %d bytes of the memory budget", s.server.Snapshot().BytesInFlight)
		}
		c.recv(slow, c.corr)
		s.wantClosed(c, loginCloseDelay, closedLoginFailed)

		c = s.dial()
		for range loginFramesMax {
			c.want(&kmsg.ApiVersionsRequest{})
		}
		c.send(&kmsg.ApiVersionsRequest{})
		s.wantClosed(c, 0, closedNotLoggedIn)

		// Clients that never log in do not keep a user out. They lose their connections, the oldest first.
		user, oldest, silent := s.as("root"), s.dial(), s.dial()
		late := s.as("root")
		s.wantClosed(oldest, 0, closedLimit)
		s.wantClosed(silent, 10*time.Second, closedLoginTimeout)
		user.want(metadataRequest())
		late.want(metadataRequest())
	})
}

func bare(message string) []byte {
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...)
}

func TestBareLogin(t *testing.T) {
	secure(t, nil, func(s *secured) {
		begin := func() *raw {
			c := s.dial()
			c.want(&kmsg.SASLHandshakeRequest{Mechanism: access.Plain})
			return c
		}
		c, reply := begin(), make([]byte, 4)
		for _, b := range bare("\x00root\x00secret") {
			c.write([]byte{b})
		}
		if _, err := io.ReadFull(c.r, reply); err != nil || string(reply) != string(bare("")) {
			t.Fatalf("reply %q: %v", reply, err)
		}
		c.want(metadataRequest())

		c = begin()
		c.write(bare("\x00root\x00wrong"))
		s.wantClosed(c, loginFailureDelay, closedLoginFailed)
		c = begin()
		c.write([]byte{0xff, 0xff, 0xff, 0xff})
		s.wantClosed(c, 0, closedLoginFailed)
		c = begin()
		c.write(bare("\x00\x03\x00\x00\x00\x00\x00\x00\x00\x06secret and more")[:20]) // looks like a request's header
		s.wantClosed(c, 10*time.Second, closedLoginTimeout)
	})
}

func TestSessionEnds(t *testing.T) {
	secure(t, func(cfg *Config, _ *Endpoint) { cfg.SessionLifetime = time.Minute }, func(s *secured) {
		renewed, expired, changed, deleted := s.as("root"), s.as("root"), s.as("ann"), s.as("bob")
		s.change(access.Change{RemoveCredentials: testUsers[2:4]})
		deleted.send(metadataRequest())
		s.wantClosed(deleted, 0, closedSessionEnded)

		time.Sleep(time.Minute)
		if resp := renewed.logIn("root", "secret"); resp.ErrorCode != 0 || resp.SessionLifetimeMillis != 60_000 {
			t.Fatalf("renewal: %+v", resp)
		}
		expired.send(metadataRequest())
		s.wantClosed(expired, 0, closedSessionEnded)
		if resp := changed.logIn("root", "secret"); code(resp.ErrorCode) != codeLoginFailed {
			t.Errorf("renewal as another user: %+v", resp)
		}
		s.wantClosed(changed, loginCloseDelay, closedLoginFailed)
		time.Sleep(30 * time.Second)
		renewed.want(metadataRequest())
		renewed.want(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: access.Plain})
		s.wantClosed(renewed, 10*time.Second, closedLoginTimeout)
	})
}

// keyPair returns a certificate that the CA has issued, and the CA as a pool.
func keyPair(t *testing.T, ca *tlsconn.Certificate, name string, life time.Duration) (tls.Certificate, *x509.CertPool) {
	dir := t.TempDir()
	err := errors.Join(ca.Write(dir+"/ca"), ca.Issue(pkix.Name{CommonName: name}, time.Now().Add(life)).Write(dir+"/c"))
	files, loadErr := tlsconn.Load(dir+"/c.pem", dir+"/c.key", dir+"/ca.pem", slog.New(slog.DiscardHandler))
	if err != nil || loadErr != nil {
		t.Fatal(err, loadErr)
	}
	pair, pool := files.Current()
	return *pair, pool
}

func TestClientCertificates(t *testing.T) {
	var ca *tlsconn.Certificate
	secure(t, func(_ *Config, e *Endpoint) {
		ca = tlsconn.NewAuthority("ca", time.Now().Add(time.Hour))
		pair, pool := keyPair(t, ca, "node", time.Hour)
		e.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: pool, SessionTicketsDisabled: true,
			ClientAuth: tls.VerifyClientCertIfGiven}
		e.Principals, _ = access.ParsePrincipalRules([]string{`RULE:CN=(\w+)/$1/L`})
		e.Mechanisms = nil
	}, func(s *secured) {
		connect := func(pair tls.Certificate, _ *x509.CertPool) *raw {
			_, pool := keyPair(t, ca, "", time.Hour)
			own := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
			return dialled(s.t,
				tls.Client(s.pipe(), &tls.Config{RootCAs: pool, ServerName: "localhost", GetClientCertificate: own}))
		}
		s.allow(access.Write, "t")
		produce := produceTo(9, s.add("t", 1), 0, -1, batch(1, 100_000, -1, -1, -1))
		ann := connect(keyPair(t, ca, "Ann", time.Minute))
		ann.want(produce)
		connect(keyPair(t, ca, "Bob", time.Minute)).want(produce, codeTopicDenied)
		connect(tls.Certificate{}, nil).want(produce, codeTopicDenied)

		foreign := tlsconn.NewAuthority("ca", time.Now().Add(time.Hour))
		for _, c := range []*raw{connect(keyPair(t, foreign, "root", time.Minute)),
			connect(keyPair(t, ca, "root", -time.Minute)), connect(keyPair(t, ca, "no rule", time.Minute))} {
			c.closed()
		}
		plain := s.dial()
		plain.send(metadataRequest())
		plain.closed()
		time.Sleep(time.Minute)
		ann.send(metadataRequest())
		ann.closed()
		synctest.Wait()
		if closed := s.server.Snapshot().Closed; closed["tls_handshake"] != 4 || closed["session_ended"] != 1 ||
			s.server.cfg.Guard.Stats().FailedLogins != 4 || !strings.Contains(s.log.String(), "has expired") {
			t.Errorf("closed %v, log:\n%s", closed, &s.log)
		}
	})
}

func TestTLSToAPlainPort(t *testing.T) {
	secure(t, nil, func(s *secured) {
		start := time.Now()
		if err := tls.Client(s.pipe(), &tls.Config{ServerName: "a"}).Handshake(); err == nil || time.Since(start) != 0 {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}

// FuzzLogin sends arbitrary bytes to a listener that requires SASL. Without the password, the server must serve nothing
// but the login, and must close the connection by the login's timeout.
func FuzzLogin(f *testing.F) {
	handshake := func(v int16, name string) []byte {
		return frame(&kmsg.SASLHandshakeRequest{Version: v, Mechanism: name}, 1)
	}
	request := frame(metadataRequest(), 3)
	f.Add(slices.Concat(handshake(0, access.SCRAM256), bare("n,,n=ann,r=x"), bare("c=biws,r=x,p="), request))
	f.Add(slices.Concat(frame(&kmsg.ApiVersionsRequest{}, 0), handshake(1, access.Plain),
		frame(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte("\x00ann\x00x")}, 2), request))
	f.Fuzz(func(t *testing.T, b []byte) {
		if strings.Contains(string(b), "secret") {
			return
		}
		secure(t, nil, func(s *secured) {
			nc, start := s.pipe(), time.Now()
			go func(nc net.Conn) { _, _ = nc.Write(b) }(nc)
			_, _ = io.Copy(io.Discard, nc)
			for api := range s.server.Snapshot().Requests {
				if api != "ApiVersions" && !strings.HasPrefix(api, "Sasl") {
					t.Errorf("served %s", api)
				}
			}
			if time.Since(start) > 10*time.Second {
				t.Errorf("the connection was open for %v", time.Since(start))
			}
		})
	})
}
