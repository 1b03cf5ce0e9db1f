package multiraft

import (
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/replica/replicatest"
	"dyno/engine/transport"
)

// TrimMemory frees the slices that grew during a load peak, in both mailbox buffers and in the outgoing queues, without
// losing queued work.
func TestTrimMemory(t *testing.T) {
	const burst = 10_000
	m := single(t, NewMemoryLog())
	g := open(t, m, 1, replicatest.NewMachine())
	w := g.w
	room := func() (in, out int) { // capacity of the larger mailbox buffer and of the lanes
		if err := g.Call(t.Context(), func() {
			w.box.mu.Lock()
			defer w.box.mu.Unlock()
			for _, half := range []*inbox{&w.in, &w.box.in} {
				in = max(in, cap(half.messages), cap(half.props), cap(half.calls), cap(half.done))
			}
			for _, p := range w.peers {
				for _, l := range p.lanes {
					out = max(out, cap(l))
				}
			}
		}); err != nil {
			t.Fatal(err)
		}
		return in, out
	}
	stuff := func() {
		for range burst {
			w.box.message(g, &raftpb.Message{Type: raftpb.MsgHeartbeat, From: 99})
		}
	}
	if err := g.Call(t.Context(), func() { // block the worker so that one drain gets the whole peak
		stuff()
		lanes := new([transport.Lanes][]transport.Envelope)
		lanes[transport.Control] = make([]transport.Envelope, 0, burst)
		w.peers[2], w.order = &peer{lanes: *lanes}, []ids.NodeID{2}
	}); err != nil {
		t.Fatal(err)
	}
	if err := g.Call(t.Context(), stuff); err != nil {
		t.Fatal(err)
	}
	if in, out := room(); in < burst || out < burst {
		t.Fatalf("capacities %d and %d: the burst did not grow the slices", in, out)
	}
	m.TrimMemory()
	var meanwhile []*replicatest.Waiter
	if err := g.Call(t.Context(), func() { // still queued when the worker trims after this drain
		w.trimming = true
		for i := range 100 {
			meanwhile = append(meanwhile, propose(t, g, fmt.Sprint(i), replica.WaitCommit))
		}
	}); err != nil {
		t.Fatal(err)
	}
	for _, p := range meanwhile {
		want(t, p, nil)
	}
	if in, out := room(); in > burst/10 || out > 0 {
		t.Errorf("capacity for %d incoming and %d outgoing messages was not freed", in, out)
	}
	m.TrimMemory()
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	m.TrimMemory() // must be safe after the workers have exited
}
