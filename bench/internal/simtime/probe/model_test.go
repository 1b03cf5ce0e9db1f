package main

import (
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"dyno/bench/internal/simtime/probe/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Syncs that arrive during a flush share the next flush.
func TestSyncsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, start := &disk{rng: rand.New(rand.NewPCG(1, 1)), syncTime: wire.Sync}, time.Now()
		for range 5 {
			go d.sync()
			synctest.Wait()
		}
		d.sync()
		if flushes := float64(time.Since(start)) / float64(wire.Sync); flushes < 1.8 || flushes > 2.2 {
			t.Errorf("six syncs took %.2f flushes, want 2", flushes)
		}
	})
}

// A writer blocks while its peer does not read.
func TestBackPressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &host{net: network{}, rng: rand.New(rand.NewPCG(1, 1))}
		l, _ := h.Listen(address(1, 1))
		c, _ := h.Dial(t.Context(), address(1, 1))
		peer, _ := l.Accept()
		c.SetWriteDeadline(time.Now().Add(time.Second))
		if n, err := c.Write(make([]byte, 2*wire.Window)); n != wire.Window || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("wrote %d bytes with %v, want one window and a timeout", n, err)
		}
		c.Close()
		if got, err := io.ReadAll(peer); len(got) != wire.Window || err != nil {
			t.Errorf("read %d bytes with %v, want one window", len(got), err)
		}
	})
}

// A packet passes the backlog of another connection, but not the backlog of its own connection.
func TestFairQueueing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &host{net: network{}, rng: rand.New(rand.NewPCG(1, 1)), rate: 1e6}
		l, _ := h.Listen(address(1, 1))
		bulk, _ := h.Dial(t.Context(), address(1, 1))
		sparse, _ := h.Dial(t.Context(), address(1, 1))
		bulkPeer, _ := l.Accept()
		sparsePeer, _ := l.Accept()
		start := time.Now()
		bulk.Write(make([]byte, 100e3))
		bulk.Write([]byte{1})
		sparse.Write([]byte{1})
		if io.ReadFull(sparsePeer, make([]byte, 1)); time.Since(start) > wire.RoundTrip {
			t.Errorf("the packet took %v", time.Since(start))
		}
		if io.ReadFull(bulkPeer, make([]byte, 100e3+1)); time.Since(start) < 100*ms {
			t.Errorf("100 KB took %v at 1 MB/s", time.Since(start))
		}
	})
}
