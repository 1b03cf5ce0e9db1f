package peers

import (
	"crypto/x509/pkix"
	"errors"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"dyno/engine/gossip"
	"dyno/engine/internal/datadir"
	"dyno/engine/transport/tcp"
	"dyno/internal/tlsconn"
)

// TestPortMux: the first bytes choose the listener of a connection, which gets all of its
// bytes; what is neither is closed; Close ends those that have said nothing yet.
func TestPortMux(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m := newPortMux(l, newGate(testConfig(t, "lab", 1, datadir.Identity{})), nil)
	dial := func(first string) net.Conn {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		if _, err := io.WriteString(c, first); err != nil {
			t.Fatal(err)
		}
		return c
	}
	for first, to := range map[string]net.Listener{tcp.Magic + "hello": m.frames, gossip.Magic + "hello": m.gossip,
		http2Preface + "* HTTP": m.grpc} {
		c := dial(first)
		got, err := to.Accept()
		if err != nil {
			t.Fatal(err)
		}
		b := make([]byte, len(first))
		if _, err := io.ReadFull(got, b); err != nil || string(b) != first {
			t.Errorf("got %q, %v", b, err)
		}
		if _, err := io.WriteString(got, "!"); err != nil {
			t.Error(err)
		}
		if _, err := io.ReadFull(c, b[:1]); err != nil || b[0] != '!' {
			t.Errorf("answer %q, %v", b[:1], err)
		}
		_ = got.Close()
	}
	if _, err := dial("GET / HTTP/1.1").Read(make([]byte, 1)); err == nil {
		t.Error("a stranger was answered")
	}
	silent := dial("DY")
	if err := m.Close(); err != nil {
		t.Error(err)
	}
	if _, err := silent.Read(make([]byte, 1)); err == nil {
		t.Error("a connection that said nothing was kept")
	}
	if _, err := m.frames.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("accept after Close: %v", err)
	}
	if err := m.Close(); err != nil {
		t.Errorf("a second Close: %v", err)
	}
}

// A peer port with TLS accepts plaintext only in the transitional mode. In that mode, a node also reaches a peer
// without TLS.
func TestTLSModes(t *testing.T) {
	dir, until := t.TempDir(), time.Now().Add(time.Hour)
	ca := tlsconn.NewAuthority("ca", until)
	err := errors.Join(ca.Write(dir+"/ca"), ca.Issue(pkix.Name{CommonName: "node"}, until).Write(dir+"/node"))
	log := slog.New(slog.DiscardHandler)
	files, loadErr := tlsconn.Load(dir+"/node.pem", dir+"/node.key", dir+"/ca.pem", log)
	if err != nil || loadErr != nil {
		t.Fatal(err, loadErr)
	}
	modes := map[string]Config{"plain": {}, "strict": {TLS: tlsconn.Mutual(files.Current)},
		"transitional": {TLS: tlsconn.Mutual(files.Current), Plaintext: true}}
	for to, server := range modes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		cfg := testConfig(t, "lab", 1, datadir.Identity{CreatedMS: 1})
		cfg.TLS, cfg.Plaintext = server.TLS, server.Plaintext
		m := newPortMux(l, newGate(cfg), func(c net.Conn) {
			_, _ = io.WriteString(c, "!")
			_ = c.Close()
		})
		for from, client := range modes {
			cfg := testConfig(t, "lab", 2, datadir.Identity{CreatedMS: 1, Unique: "a"})
			cfg.Network, cfg.TLS, cfg.Plaintext = SystemNetwork{}, client.TLS, client.Plaintext
			c, err := New(*cfg).Dial(t.Context(), l.Addr().String())
			if err == nil {
				c = c.(*dialledConn).Unwrap()
				_, _ = io.WriteString(c, tcp.Magic)
				_, err = c.Read(make([]byte, 1))
				_ = c.Close()
			}
			_, encrypted := c.(*tlsconn.Conn)
			refused := from == "plain" && to == "strict" || from == "strict" && to == "plain"
			if (err != nil) != refused || encrypted != (from != "plain" && to != "plain") {
				t.Errorf("from %s to %s: encrypted %t, error %v", from, to, encrypted, err)
			}
		}
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	}
}
