package kafka

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// TestPartialFramesAreBudgeted uses clients that send all but the end of a large frame. Only as many frames as fit into
// their budget may be read into memory, small requests of other clients must still be served, and every byte must be
// released however a connection ends.
func TestPartialFramesAreBudgeted(t *testing.T) {
	cfg := Config{BrokerBytesMax: 6 << 20, FrameTimeout: 30 * time.Second, SlabBytes: slabBytesMin}
	inTime(t, cfg, func(t *testing.T, s *Server, n *fakeNode, dial func() net.Conn) {
		topic := n.add("t", 1)
		req := produceTo(9, topic, 0, -1, batch(1, 1<<20-1000, -1, -1, -1))
		whole := frame(req, 1)
		var all []*raw
		for range 5 {
			c := dialled(t, dial())
			all = append(all, c)
			go func() { _, _ = c.nc.Write(whole[:len(whole)-1]) }()
			synctest.Wait()
		}
		frameBytes := int64(len(whole) - prefixBytes)
		in := func(want int64) {
			t.Helper()
			synctest.Wait()
			if got := s.Snapshot(); got.BytesInFlight != want*frameBytes ||
				got.PartialBytesInFlight != want*frameBytes {
				t.Fatalf("%d bytes are reserved, %d of them for incomplete frames, want %d frames of %d",
					got.BytesInFlight, got.PartialBytesInFlight, want, frameBytes)
			}
		}
		in(3)
		neighbour, small := dialled(t, dial()), produceTo(9, topic, 0, -1, batch(1, 100, -1, -1, -1))
		neighbour.send(small)
		if e, _ := code1(t, neighbour.recv(small, 1)); e != codeNone {
			t.Errorf("another client's small request: code %d", e)
		}
		if read := s.Snapshot().BytesIn; read > 3*int64(len(whole))+2*readBytesMax {
			t.Errorf("%d bytes were read", read)
		}
		if got := s.Snapshot(); got.PartialBytesLimitWaits != 2 || got.BrokerBytesLimitWaits != 0 {
			t.Errorf("%d connections wait for the partial frame budget, %d for the broker budget",
				got.PartialBytesLimitWaits, got.BrokerBytesLimitWaits)
		}
		all[0].write(whole[len(whole)-1:]) // one frame completes, which admits the fourth
		if e, _ := code1(t, all[0].recv(req, 1)); e != codeNone {
			t.Errorf("code %d", e)
		}
		in(3)
		_ = all[1].nc.Close() // one client disconnects, which admits the fifth
		in(3)
		time.Sleep(2 * cfg.FrameTimeout) // the remaining frames time out
		in(0)
		if got := s.Snapshot().Closed["slow_frame"]; got != 3 {
			t.Errorf("%d were closed as slow", got)
		}
	})
}

// TestPartialFrameWaits checks that a drain closes a connection that waits for the budget, and releases its
// reservation.
func TestPartialFrameWaits(t *testing.T) {
	cfg := Config{BrokerBytesMax: 1 << 20, SlabBytes: slabBytesMin}
	inTime(t, cfg, func(t *testing.T, s *Server, n *fakeNode, dial func() net.Conn) {
		whole := frame(produceTo(9, n.add("t", 1), 0, -1, batch(1, 1<<20-1000, -1, -1, -1)), 1)
		for range 2 {
			c := dial()
			go func() { _, _ = c.Write(whole[:len(whole)-1]) }()
			synctest.Wait()
		}
		if got := s.Snapshot(); got.BytesInFlight != int64(len(whole)-prefixBytes) ||
			got.PartialBytesLimitWaits != 1 {
			t.Errorf("%d bytes are reserved, %d waits", got.BytesInFlight, got.PartialBytesLimitWaits)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		if got := s.Snapshot(); got.BytesInFlight != 0 || got.PartialBytesInFlight != 0 {
			t.Errorf("after Close %d bytes are reserved, %d for incomplete frames", got.BytesInFlight,
				got.PartialBytesInFlight)
		}
	})
}

// TestOwnSlabIsNotKept checks that an idle connection drops the dedicated slab of a large frame that is no longer in
// use.
func TestOwnSlabIsNotKept(t *testing.T) {
	s := slab{size: slabBytesMin, max: slabBytesMin}
	big := append([]byte{0, 0x10, 0, 0}, make([]byte, 1<<20)...)
	for len(big) > 0 {
		if _, ok, err := s.frame(anyFrame); ok || err != nil {
			t.Fatal(ok, err)
		}
		n := copy(s.space(), big)
		s.w += n
		big = big[n:]
	}
	if _, ok, err := s.frame(anyFrame); !ok || err != nil {
		t.Fatal(ok, err)
	}
	s.space()
	if len(s.buf) > s.max || s.own {
		t.Errorf("%d bytes are kept", len(s.buf))
	}
}
