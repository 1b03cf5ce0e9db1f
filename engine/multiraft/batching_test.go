package multiraft

import (
	"strings"
	"testing"

	"dyno/engine/replica"
	"dyno/engine/replica/replicatest"
)

// TestProposalsGatherBehindAnAppend checks that a few proposals wait for the append in flight and then share one
// append. Proposals that reach gatherBytes do not wait, and neither does the first proposal after a pause.
func TestProposalsGatherBehindAnAppend(t *testing.T) {
	log := NewMemoryLog()
	m := single(t, log)
	g := open(t, m, 1, replicatest.NewMachine())
	want(t, propose(t, g, "warm", replica.WaitCommit), nil)
	asleep := func() { // waits until the worker is idle with an append in flight
		g.w.box.mu.Lock()
		defer g.w.box.mu.Unlock()
		for !g.w.box.appending {
			g.w.box.mu.Unlock()
			g.w.box.mu.Lock()
		}
	}
	log.Hold()
	waiters := []*replicatest.Waiter{propose(t, g, "first", replica.WaitCommit)}
	for log.Held() < 1 {
	} // the appending flag may still be set for the previous append
	asleep()
	for range 20 {
		waiters = append(waiters, propose(t, g, "small", replica.WaitCommit))
	}
	g.w.box.mu.Lock()
	gathered, woken := len(g.w.box.in.props), g.w.box.filled
	g.w.box.mu.Unlock()
	if gathered != 20 || woken {
		t.Fatalf("%d of 20 proposals gathered behind the append, worker woken: %v", gathered, woken)
	}
	waiters = append(waiters, propose(t, g, strings.Repeat("x", gatherBytes), replica.WaitCommit))
	for log.Held() < 2 {
	} // gatherBytes of proposals are submitted immediately
	before := m.Stats().Records
	log.Release(-1)
	for _, w := range waiters {
		want(t, w, nil)
	}
	if got := m.Stats().Records; got > before+1 {
		t.Errorf("%d records after the large proposal, want all in its append", got-before)
	}
}

// TestGatheredProposalsAreNotForgotten covers proposals that arrive after the worker has taken the mailbox but before
// it reports that no append is in flight.
func TestGatheredProposalsAreNotForgotten(t *testing.T) {
	b := mailbox{wake: make(chan struct{}, 1), max: 1 << 20}
	b.endPass(true, true)
	if err := b.propose(new(Group), &replica.Proposal{Data: []byte("gathered")}); err != nil {
		t.Fatal(err)
	}
	if len(b.wake) != 0 {
		t.Error("a proposal behind an append woke the worker")
	}
	b.endPass(false, true)
	if len(b.wake) != 1 {
		t.Error("the worker was not woken for the queued proposals")
	}
}

// A mailbox that producers have filled still accepts a limited amount from essential groups.
func TestEssentialRoom(t *testing.T) {
	b, plain, essential := mailbox{wake: make(chan struct{}, 1), max: 80}, new(Group), new(Group)
	essential.spec.Essential = true
	for i, tt := range []struct {
		g        *Group
		bytes    int
		accepted bool
	}{{plain, 80, true}, {plain, 1, false}, {essential, 10, true}, {essential, 1, false}} {
		if err := b.propose(tt.g, &replica.Proposal{Data: make([]byte, tt.bytes)}); (err == nil) != tt.accepted {
			t.Errorf("proposal %d: %v", i, err)
		}
	}
}
