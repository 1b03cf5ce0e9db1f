package tcp

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"dyno/engine/ids"
	"dyno/engine/transport"
	"dyno/internal/memnet"
	"dyno/internal/sleep"
)

// heldBox is a handler that waits for a channel, which a synctest bubble can tell from a running goroutine.
type heldBox struct {
	*box
	turns chan struct{}
}

func (h heldBox) Receive(from ids.NodeID, batch []transport.Envelope) {
	<-h.turns
	h.box.Receive(from, batch)
}

// The peer stops reading, so a sender's write is cut short in the middle of a frame.
func TestSenderWritesItselfAndNeverWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network memnet.Network
		b, held := newBook(), heldBox{newBox(), make(chan struct{})}
		start := func(id ids.NodeID, h transport.Handler) *Transport {
			ln, err := network.Listen(anywhere)
			if err != nil {
				t.Fatal(err)
			}
			b.set(id, ln.Addr().String())
			tr, err := New(Config{Node: id, ClusterID: testCluster, Listener: ln, Addr: b.get, Dial: network.Dial,
				Log: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			tr.Start(h)
			t.Cleanup(func() { tr.Close() })
			return tr
		}
		sender := start(1, newBox())
		start(2, held)
		const messages, size = 100, 10_000
		for i := range uint64(messages) {
			sleep.For(t.Context(), senderGap)
			before := sender.count.sentMessages.Load()
			sender.Send(2, transport.Bulk, one(appendOf(1, i+1, size)))
			if i == 1 && sender.count.sentMessages.Load() == before {
				t.Error("the sender has left a small message to the sleeping writer")
			}
		}
		if sent := sender.count.sentMessages.Load(); sent == messages {
			t.Error("the connection has not filled up")
		}
		close(held.turns)
		sleep.For(t.Context(), senderGap)
		synctest.Wait()
		if len(held.got) != messages {
			t.Fatalf("%d of %d messages have arrived", len(held.got), messages)
		}
		for i, e := range held.got {
			if want := appendOf(1, uint64(i+1), size); e.Message.String() != want.Message.String() {
				t.Fatalf("message %d has arrived changed or out of order", i)
			}
		}
		lane := sender.peers[2].lanes[transport.Bulk]
		for _, want := range []bool{true, false} {
			if lane.put(one(heartbeat(1, 2, 3))); lane.writeNow() != want {
				t.Error("of two messages at one time, the sender must write only the first")
			}
		}
	})
}
