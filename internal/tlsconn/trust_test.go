package tlsconn

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// watchedPort is a port with an open connection of a client.
type watchedPort struct {
	t      *testing.T
	files  *Files
	watch  *Watch
	conn   *Conn
	closed bool
}

func newWatchedPort(t *testing.T, ca *Certificate) *watchedPort {
	f, _ := newFiles(t, ca, "node")
	_, server, err := connect(t, f, f)
	if err != nil {
		t.Fatal(err)
	}
	w := &Watch{Ports: map[string]func() InUse{"port": f.InUse}, Log: f.log}
	w.Check(time.Now())
	return &watchedPort{t: t, files: f, watch: w, conn: server}
}

func (p *watchedPort) follow() { p.conn.Follow(p.watch.Trust("port"), func() { p.closed = true }) }

// hold gives the CA file a content for the given time.
func (p *watchedPort) hold(content []byte, d time.Duration) {
	if err := os.WriteFile(p.files.ca, content, 0o600); err != nil {
		p.t.Fatal(err)
	}
	for _, wait := range []time.Duration{checkInterval, d} {
		<-time.After(wait)
		p.watch.Check(time.Now())
	}
}

func encode(ca *Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.cert.Raw})
}

// The client's CA comes last in a file that is written byte by byte. The write may stall anywhere except between the
// two certificates.
func TestUnfinishedCAFileClosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, other := NewAuthority("ca", year()), encode(NewAuthority("other", year()))
		p := newWatchedPort(t, ca)
		p.follow()
		whole := slices.Concat(other, encode(ca))
		for size := range len(whole) + 1 {
			stall := time.Minute
			if bytes.Equal(bytes.TrimSpace(whole[:size]), bytes.TrimSpace(other)) {
				stall = closeAfter / 3
			}
			p.hold(whole[:size], stall)
			if p.closed {
				t.Fatalf("this file has closed the connection:\n%s", whole[:size])
			}
		}
		p.hold(other, closeAfter)
		if _, err := p.conn.NetConn().Write(nil); !p.closed || err != io.ErrClosedPipe {
			t.Errorf("the connection has outlived its CA: %v", err)
		}
	})
}

func TestHandshakeThatOutlastsItsCA(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, other := newWatchedPort(t, NewAuthority("ca", year())), encode(NewAuthority("other", year()))
		p.hold(other, time.Minute)
		p.follow()
		p.hold(other, closeAfter)
		if !p.closed {
			t.Error("the connection is still open")
		}
	})
}

func TestExpiryClosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := NewAuthority("ca", time.Now().Add(time.Hour))
		p := newWatchedPort(t, ca)
		p.follow()
		for _, name := range []string{"added before the expiry", "replaces that CA after the expiry"} {
			p.hold(slices.Concat(encode(ca), encode(NewAuthority(name, year()))), 2*time.Hour)
		}
		if p.closed || p.files.Refused() != nil {
			t.Errorf("closed: %t, reload: %v", p.closed, p.files.Refused())
		}
	})
}

func TestRefusalsAreLoggedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		trust := (&Watch{Log: slog.New(slog.NewTextHandler(&log, nil))}).Trust("port")
		refused := Verify([]*x509.Certificate{NewAuthority("stranger", year()).cert}, x509.NewCertPool())
		for range 1000 {
			_, _ = trust.LogRefusal("host", io.EOF), trust.LogRefusal("host", refused)
		}
		time.Sleep(refusalLogEvery)
		_ = trust.LogRefusal("host", refused)
		if got := log.String(); strings.Count(got, "\n") != 2 || !strings.HasSuffix(got, "not_logged=999\n") {
			t.Error(got)
		}
	})
}
