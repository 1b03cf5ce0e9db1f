package socket

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"
)

func connect(t *testing.T) (client, server net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if client, err = net.Dial("tcp", l.Addr().String()); err == nil {
		server, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close(); server.Close() })
	return client, server
}

// The buffers exceed the limits of one call, in number and in size, and the sockets' buffers.
func TestAllBytesArriveInOrder(t *testing.T) {
	client, server := connect(t)
	want := make([]byte, 8*callBytesMax)
	rand.Read(want)
	const small = 3 * iovecsMax * 7
	bufs := slices.Concat([][]byte{nil}, slices.Collect(slices.Chunk(want[:small], 7)), [][]byte{{}, want[small:], nil})
	written := make(chan error)
	go func() { written <- errors.Join(NewWriter(client).WriteBuffers(bufs), client.Close()) }()
	got, err := io.ReadAll(NewReader(server))
	if err = errors.Join(err, <-written); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the %d bytes that arrived differ from the %d written (%v)", len(got), len(want), err)
	}
}

func TestErrorsAreThoseOfPackageNet(t *testing.T) {
	for _, x := range []struct {
		read, write error
		cause       func(client, server net.Conn)
	}{
		{os.ErrDeadlineExceeded, os.ErrDeadlineExceeded, func(c, _ net.Conn) { c.SetDeadline(time.Unix(1, 0)) }},
		{net.ErrClosed, net.ErrClosed, func(c, _ net.Conn) { c.Close() }},
		{syscall.ECONNRESET, syscall.EPIPE, func(_, s net.Conn) { s.(*net.TCPConn).SetLinger(0); s.Close() }},
	} {
		client, server := connect(t)
		x.cause(client, server)
		_, readErr := NewReader(client).Read(make([]byte, 1))
		writeErr := NewWriter(client).WriteBuffers([][]byte{{1}})
		if _, ok := writeErr.(net.Error); !ok || !errors.Is(readErr, x.read) || !errors.Is(writeErr, x.write) {
			t.Errorf("got %v and %v, want %v and %v", readErr, writeErr, x.read, x.write)
		}
	}
}

func TestTryWriteStopsAtAFullSocket(t *testing.T) {
	client, server := connect(t)
	w, chunk, total := NewTryWriter(client), make([]byte, callBytesMax), 0
	for n := -1; n != 0; total += n {
		var err error
		if n, err = w.TryWrite(chunk); err != nil {
			t.Fatal(err)
		}
	}
	client.Close()
	if got, err := io.Copy(io.Discard, server); err != nil || got != int64(total) || total == 0 {
		t.Errorf("%d bytes have arrived, but %d were written (%v)", got, total, err)
	}
	if _, err := w.TryWrite(chunk); !errors.Is(err, net.ErrClosed) {
		t.Errorf("a write after Close: %v", err)
	}
}
