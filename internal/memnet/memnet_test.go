package memnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func expect(t *testing.T, op string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("%s returned %v, want %v", op, err, want)
	}
}

func connect(t *testing.T) (client, server net.Conn) {
	var n Network
	l, err := n.ListenOn("tcp", "127.0.0.1:0")
	expect(t, "listen", err, nil)
	client, err = n.DialContext(t.Context(), "tcp", l.Addr().String())
	expect(t, "dial", err, nil)
	server, err = l.Accept()
	expect(t, "accept", err, nil)
	if from := server.RemoteAddr().(*net.TCPAddr); from.String() != client.LocalAddr().String() {
		t.Fatalf("the connection of %v comes from %v", client.LocalAddr(), from)
	}
	return client, server
}

func TestAddresses(t *testing.T) {
	var n Network
	for _, c := range []struct {
		addr string
		want error
	}{
		{"127.0.0.1:1", nil}, {"localhost:1", syscall.EADDRINUSE}, {":1", syscall.EADDRINUSE}, {"127.0.0.2:1", nil},
		{"0.0.0.0:2", nil}, {"127.0.0.1:2", syscall.EADDRINUSE}, {":32768", nil}, {":0", nil}, {":0", nil},
	} {
		_, err := n.Listen(c.addr)
		expect(t, "listen on "+c.addr, err, c.want)
	}
	for addr, want := range map[string]error{
		"localhost:1": nil, ":1": nil, "127.0.0.3:2": nil, "127.0.0.3:1": syscall.ECONNREFUSED,
	} {
		_, err := n.Dial(t.Context(), addr)
		expect(t, "dial "+addr, err, want)
	}
	for _, addr := range []string{"127.0.0.1", ":65538", "host.invalid:2"} {
		if _, err := n.Dial(t.Context(), addr); err == nil {
			t.Errorf("dial %s succeeded", addr)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := n.Dial(ctx, ":1")
	expect(t, "a cancelled dial", err, context.Canceled)
}

func TestClosedListener(t *testing.T) {
	var n Network
	l, err := n.Listen(":1")
	expect(t, "listen", err, nil)
	pending, err := n.Dial(t.Context(), ":1")
	expect(t, "dial", err, nil)
	expect(t, "close", l.Close(), nil)
	_, err = pending.Read(make([]byte, 1))
	expect(t, "read", err, io.EOF)
	_, err = l.Accept()
	expect(t, "accept", err, net.ErrClosed)
	_, err = n.Dial(t.Context(), ":1")
	expect(t, "dial", err, syscall.ECONNREFUSED)
	_, err = n.Listen(":1")
	expect(t, "the second listen", err, nil)
	expect(t, "the second close", l.Close(), net.ErrClosed)
}

func TestWritesArriveWholeBeforeEOF(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := connect(t)
		var writers sync.WaitGroup
		var want []byte
		for b := range byte(2) {
			p := bytes.Repeat([]byte{b}, 3*window)
			want = append(want, p...)
			writers.Go(func() { client.Write(p) })
			synctest.Wait()
		}
		go func() {
			writers.Wait()
			client.Close()
		}()
		got, err := io.ReadAll(server)
		if err != nil || !bytes.Equal(got, want) {
			t.Fatalf("read %d bytes that differ from the %d written: %v", len(got), len(want), err)
		}
		_, err = server.Write(got)
		expect(t, "a write to a closed peer", err, syscall.EPIPE)
		_, err = client.Read(got)
		expect(t, "a read after close", err, net.ErrClosed)
	})
}

func TestDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := connect(t)
		begun, p := time.Now(), make([]byte, window+1)
		client.SetDeadline(begun.Add(time.Hour))
		n, err := client.Write(p)
		expect(t, "write", err, os.ErrDeadlineExceeded)
		if n != window || time.Since(begun) != time.Hour {
			t.Errorf("wrote %d bytes in %v", n, time.Since(begun))
		}
		client.SetDeadline(time.Time{})
		time.AfterFunc(time.Hour, func() { client.SetReadDeadline(begun) })
		if _, err := client.Read(p); !os.IsTimeout(err) || time.Since(begun) != 2*time.Hour {
			t.Errorf("read returned %v after %v", err, time.Since(begun))
		}
		client.SetDeadline(time.Time{})
		time.AfterFunc(time.Hour, func() { client.Close() })
		_, err = client.Read(p)
		expect(t, "a read during close", err, net.ErrClosed)
	})
}
