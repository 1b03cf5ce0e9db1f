package kafka

import (
	"errors"
	"io"
	"net"
	"runtime"
	"syscall"
	"testing"
	"time"
)

// TestDrainResets checks that a drain closes a connection with a reset, unless a response may be in transit. After a
// reset, clients retry immediately. EOF on a new connection makes them give up, and a later EOF makes franz-go back
// off.
func TestDrainResets(t *testing.T) {
	for what, c := range map[string]struct {
		answered time.Duration // relative to the server's start
		want     error
	}{
		"nothing was answered": {0, syscall.ECONNRESET},
		"answered long ago":    {-time.Hour, syscall.ECONNRESET},
		"answered just now":    {time.Hour, io.EOF},
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		s, err := Serve(Config{Listener: l, Backend: newFakeNode(t)})
		if err != nil {
			t.Fatal(err)
		}
		nc, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		for s.Snapshot().Connections == 0 { // until it is accepted
			runtime.Gosched()
		}
		s.mu.Lock()
		for conn := range s.conns {
			conn.answered.Store(int64(c.answered))
		}
		s.mu.Unlock()
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := nc.Read(make([]byte, 1)); !errors.Is(err, c.want) {
			t.Errorf("%s: the client read %v, want %v", what, err, c.want)
		}
	}
}
