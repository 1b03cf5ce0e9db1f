package memnet

import (
	"context"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// onSwitch runs f with a connection from host 1 to host 2.
func onSwitch(t *testing.T, f func(t *testing.T, s *Switch, client, server net.Conn)) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSwitch(1, func(int, int, []byte) {})
		l, err := s.Host(2).Listen("127.0.0.2:1")
		expect(t, "listen", err, nil)
		client, err := s.Host(1).Dial(t.Context(), "host-2:1")
		expect(t, "dial", err, nil)
		server, err := l.Accept()
		expect(t, "accept", err, nil)
		f(t, s, client, server)
	})
}

func transfer(from, to net.Conn, bytes int) error {
	if _, err := from.Write(make([]byte, bytes)); err != nil {
		return err
	}
	_, err := io.ReadFull(to, make([]byte, bytes))
	return err
}

func TestLinkFaults(t *testing.T) {
	for _, c := range []struct {
		fault      LinkFault
		fromServer bool
		bytes      int
		want       error
	}{
		{LosesAll, false, 1, syscall.ETIMEDOUT}, {LosesAll, true, 1, syscall.ETIMEDOUT},
		{LosesLarge, false, SmallPacketBytes, nil}, {LosesLarge, false, SmallPacketBytes + 1, syscall.ETIMEDOUT},
		{LosesDialled, false, 1, syscall.ETIMEDOUT}, {LosesDialled, true, 1, nil},
	} {
		onSwitch(t, func(t *testing.T, s *Switch, from, to net.Conn) {
			s.SetFault(1, 2, c.fault, !c.fromServer)
			s.SetFault(2, 1, c.fault, c.fromServer)
			if c.fromServer {
				from, to = to, from
			}
			expect(t, "transfer", transfer(from, to, c.bytes), c.want)
		})
	}
}

func TestLostBytesArriveAfterHealing(t *testing.T) {
	onSwitch(t, func(t *testing.T, s *Switch, client, server net.Conn) {
		began := time.Now()
		s.Cut(1, 2, true)
		time.AfterFunc(time.Second, s.Heal)
		expect(t, "transfer", transfer(client, server, 10), nil)
		if took := time.Since(began); took != time.Second {
			t.Errorf("the transfer took %v, want 1s", took)
		}
	})
}

func TestWindowCountsBytesInFlightAndUnread(t *testing.T) {
	for _, cut := range []bool{false, true} {
		onSwitch(t, func(t *testing.T, s *Switch, client, _ net.Conn) {
			s.SetWindow(100)
			s.Cut(1, 2, cut)
			expect(t, "set the deadline", client.SetWriteDeadline(time.Now().Add(time.Second)), nil)
			n, err := client.Write(make([]byte, 101))
			expect(t, "write", err, os.ErrDeadlineExceeded)
			if n != 100 {
				t.Errorf("wrote %d bytes, want 100", n)
			}
		})
	}
}

func TestDialIncludesTheLookup(t *testing.T) {
	onSwitch(t, func(t *testing.T, s *Switch, _, _ net.Conn) {
		s.SetLookupTime(5 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err := s.Host(1).Dial(ctx, "127.0.0.2:1")
		expect(t, "dial an address", err, nil)
		_, err = s.Host(1).Dial(ctx, "host-2:1")
		expect(t, "dial a name", err, context.DeadlineExceeded)
	})
}

func TestHostWithALargeNumber(t *testing.T) {
	onSwitch(t, func(t *testing.T, s *Switch, _, _ net.Conn) {
		_, err := s.Host(258).Listen("127.0.1.2:2")
		expect(t, "listen", err, nil)
		_, err = s.Host(1).Dial(t.Context(), HostName(258)+":2")
		expect(t, "dial", err, nil)
	})
}

// With fair queueing, a packet passes the backlog of another connection, but not the backlog of its own connection.
func TestFairQueueing(t *testing.T) {
	for _, fair := range []bool{false, true} {
		onSwitch(t, func(t *testing.T, s *Switch, bulk, bulkPeer net.Conn) {
			l, err := s.Host(2).Listen("127.0.0.2:2")
			expect(t, "listen", err, nil)
			sparse, err := s.Host(1).Dial(t.Context(), "host-2:2")
			expect(t, "dial", err, nil)
			sparsePeer, err := l.Accept()
			expect(t, "accept", err, nil)
			s.SetLink(1, &SlowLink{BytesPerSecond: 1e6, FairQueueing: fair})
			start := time.Now()
			for range 100 {
				_, err = bulk.Write(make([]byte, 1000))
				expect(t, "write", err, nil)
			}
			time.Sleep(2 * DefaultDelay)
			expect(t, "transfer", transfer(sparse, sparsePeer, 1), nil)
			if passed := time.Since(start) < 4*DefaultDelay; passed != fair {
				t.Errorf("fair queueing: %t; the packet took %v", fair, time.Since(start))
			}
			expect(t, "transfer", transfer(bulk, bulkPeer, 1), nil)
			_, err = io.ReadFull(bulkPeer, make([]byte, 100e3))
			expect(t, "read", err, nil)
			if took := time.Since(start); took < 100*time.Millisecond {
				t.Errorf("100 KB took %v at 1 MB/s", took)
			}
		})
	}
}
