package tlsconn

import (
	"bytes"
	"crypto/tls"
	"crypto/x509/pkix"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func year() time.Time { return time.Now().AddDate(1, 0, 0) }

// issue writes a certificate and its CA into dir.
func issue(t *testing.T, dir string, ca *Certificate, name string, until time.Time) {
	t.Helper()
	if err := errors.Join(ca.Write(filepath.Join(dir, "ca")),
		ca.Issue(pkix.Name{CommonName: name}, until).Write(filepath.Join(dir, "node"))); err != nil {
		t.Fatal(err)
	}
}

func newFiles(t *testing.T, ca *Certificate, name string) (f *Files, dir string) {
	t.Helper()
	dir = t.TempDir()
	issue(t, dir, ca, name, year())
	f, err := Load(dir+"/node.pem", dir+"/node.key", dir+"/ca.pem", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return f, dir
}

// counted counts the calls of a connection. Each call would be a system call on a socket.
type counted struct {
	net.Conn
	reads, writes int
}

func (c *counted) Read(b []byte) (int, error)  { c.reads++; return c.Conn.Read(b) }
func (c *counted) Write(b []byte) (int, error) { c.writes++; return c.Conn.Write(b) }

// connect returns both ends of a connection after the handshake.
func connect(t *testing.T, clientFiles, serverFiles *Files) (client, server *Conn, err error) {
	a, b := net.Pipe()
	t.Cleanup(func() { _, _ = a.Close(), b.Close() })
	serverConfig := Mutual(serverFiles.Current)
	serverConfig.SessionTicketsDisabled = true // A pipe has no buffer for a ticket.
	client, server = Client(&counted{Conn: a}, Mutual(clientFiles.Current)), Server(&counted{Conn: b}, serverConfig)
	_ = errors.Join(a.SetDeadline(time.Now().Add(time.Minute)), b.SetDeadline(time.Now().Add(time.Minute)))
	done := make(chan error)
	go func() { done <- server.Handshake() }()
	return client, server, errors.Join(client.Handshake(), <-done)
}

// Slices of any sizes arrive whole and in order. No byte waits in a buffer for a later write.
func TestWriteBuffers(t *testing.T) {
	f, _ := newFiles(t, NewAuthority("ca", year()), "node")
	client, server, err := connect(t, f, f)
	if err != nil {
		t.Fatal(err)
	}
	random, source := rand.New(rand.NewPCG(1, 2)), make([]byte, 2*bufferBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(source)
	sizes := []int{0, 1, 100, recordBytes - 1, recordBytes, recordBytes + 1, 3 * recordBytes, bufferBytes + 7}
	for range 200 {
		var list [][]byte
		for range random.IntN(6) {
			list = append(list, source[random.IntN(1000):][:sizes[random.IntN(len(sizes))]])
		}
		var writer sync.WaitGroup
		var writeErr error
		writer.Go(func() { writeErr = client.WriteBuffers(list) })
		want := slices.Concat(list...)
		got := make([]byte, len(want))
		_, err := io.ReadFull(server, got)
		if writer.Wait(); err != nil || writeErr != nil || !bytes.Equal(got, want) {
			t.Fatalf("%d bytes in %d slices differ: %v, %v", len(want), len(list), err, writeErr)
		}
		if client.socket.unsent != nil || server.socket.in != nil {
			t.Fatal("an idle connection holds a buffer")
		}
	}
}

func TestFewSystemCalls(t *testing.T) {
	f, _ := newFiles(t, NewAuthority("ca", year()), "node")
	client, server, err := connect(t, f, f)
	if err != nil {
		t.Fatal(err)
	}
	const records = 256
	var writer sync.WaitGroup
	writer.Go(func() { _ = client.WriteBuffers(slices.Repeat([][]byte{make([]byte, recordBytes/4)}, 4*records)) })
	_, err = io.CopyN(io.Discard, server, records*recordBytes)
	writer.Wait()
	writes, reads := client.NetConn().(*counted).writes, server.NetConn().(*counted).reads
	if err != nil || writes > records/10 || reads > records/4 {
		t.Errorf("%d records took %d writes and %d reads: %v", records, writes, reads, err)
	}
}

func TestCloseDoesNotWaitForThePeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := newFiles(t, NewAuthority("ca", year()), "node")
		client, _, err := connect(t, f, f)
		start := time.Now()
		if _ = client.Close(); err != nil || time.Since(start) != closeTimeout {
			t.Errorf("Close took %v: %v", time.Since(start), err)
		}
	})
}

func TestReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		oldCA, newCA := NewAuthority("old", year()), NewAuthority("new", year())
		f, dir := newFiles(t, oldCA, "first")
		oldPeer, _ := newFiles(t, oldCA, "peer")
		newPeer, _ := newFiles(t, newCA, "peer")
		want := func(what, name string, accepted, refused *Files) {
			t.Helper()
			time.Sleep(checkInterval)
			client, _, err := connect(t, accepted, f)
			if err != nil || client.ConnectionState().PeerCertificates[0].Subject.CommonName != name {
				t.Fatalf("%s: want the certificate %s: %v", what, name, err)
			}
			if _, _, err := connect(t, refused, f); err == nil {
				t.Fatalf("%s: a certificate of another CA was accepted", what)
			}
		}
		want("at the start", "first", oldPeer, newPeer)
		if err := os.WriteFile(dir+"/node.key", []byte("half written"), 0o600); err != nil {
			t.Fatal(err)
		}
		want("with a broken key", "first", oldPeer, newPeer)
		issue(t, dir, oldCA, "expired", time.Now().Add(-time.Hour))
		want("with an expired certificate", "first", oldPeer, newPeer)
		issue(t, dir, newCA, "second", year())
		want("with a new CA", "second", newPeer, oldPeer)
		config, _ := f.Server(tls.NoClientCert).GetConfigForClient(nil)
		if name := config.Certificates[0].Leaf.Subject.CommonName; name != "second" {
			t.Errorf("clients get the certificate %s", name)
		}
	})
}
