package multiraft

import (
	"context"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/replica/replicatest"
)

// leads returns how many groups the node leads, and how many groups are quiet on it.
func (n *node) leads(t *testing.T, groups int) (leaders, quiet int) {
	t.Helper()
	for g := 1; g <= groups; g++ {
		group := n.m.Group(ids.GroupID(g))
		err := group.Call(t.Context(), func() {
			if group.rep.Role().State == replica.Leader {
				leaders++
			}
			if group.rep.Quiet() {
				quiet++
			}
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return leaders, quiet
}

// TestQuiet checks that idle groups send no messages and get no ticks, and that a proposal wakes only its own group.
func TestQuiet(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 4)
	synctest.Test(t, func(t *testing.T) {
		const groups = 20
		c := newCluster(t, 4, groups, 10)
		defer c.close()
		pause(5 * time.Second)
		sent := func() (n uint64) {
			for _, n2 := range c.nodes {
				n += n2.m.Stats().Messages
			}
			return n
		}
		for _, n := range c.nodes {
			if _, quiet := n.leads(t, groups); quiet != groups {
				t.Errorf("node %d: %d of %d groups are quiet", n.id, quiet, groups)
			}
			if ticking := n.m.ticker.tickingGroups.Load(); ticking != 0 {
				t.Errorf("node %d: %d groups tick", n.id, ticking)
			}
		}
		before := sent()
		pause(10 * time.Second)
		if n := sent() - before; n != 0 {
			t.Errorf("%d messages of quiet groups in 10 s", n)
		}
		for _, n := range c.nodes {
			if g := n.m.Group(1); g.Status().State == replica.Leader {
				want(t, propose(t, g, "x", replica.WaitCommit), nil)
			}
		}
		synctest.Wait() // a commit needs only a majority: the entry may still be on its way to the third node
		for _, n := range c.nodes {
			if _, quiet := n.leads(t, groups); quiet != groups-1 {
				t.Errorf("node %d: %d of %d groups are quiet after a proposal to one", n.id, quiet, groups)
			}
		}
		pause(2 * time.Second)
		c.rest()
	})
}

// TestQuietRead checks that a read of a quiet group costs three messages per follower (a heartbeat, its response and a
// quiet heartbeat) and leaves the group quiet. A leader that was replaced while quiet must not serve the read.
func TestQuietRead(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 6)
	synctest.Test(t, func(t *testing.T) {
		const groups, followers = 20, 2
		c := newCluster(t, 6, groups, 10)
		defer c.close()
		pause(5 * time.Second)
		sent := func() (n uint64) {
			for _, n2 := range c.nodes {
				n += n2.m.Stats().Messages
			}
			return n
		}
		before := sent()
		var led *Group
		for _, n := range c.nodes {
			for i := 1; i <= groups; i++ {
				if g := n.m.Group(ids.GroupID(i)); g.Status().State == replica.Leader {
					if _, err := g.ReadIndex(t.Context()); err != nil {
						t.Fatal(err)
					}
					led = g
				}
			}
		}
		pause(60 * time.Millisecond)
		if n := sent() - before; n > 3*followers*groups {
			t.Errorf("%d messages for one read of each of %d quiet groups", n, groups)
		}
		for _, n := range c.nodes {
			if _, quiet := n.leads(t, groups); quiet != groups {
				t.Errorf("node %d: %d of %d groups are quiet after a read", n.id, quiet, groups)
			}
		}
		c.net.Isolate(led.m.cfg.Node)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second) // the other nodes elect a leader meanwhile
		defer cancel()
		if at, err := led.ReadIndex(ctx); err == nil {
			t.Errorf("a partitioned leader served a read with index %d", at)
		}
		c.net.Heal(led.m.cfg.Node)
		pause(5 * time.Second)
		c.rest()
	})
}

// TestQuietLeaderLost: a node that stops without closing its connections is detected by
// the quiet groups that it led, and only by those.
func TestQuietLeaderLost(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 5)
	synctest.Test(t, func(t *testing.T) {
		const groups = 20
		c := newCluster(t, 5, groups, 10)
		defer c.close()
		pause(5 * time.Second)
		led := map[ids.NodeID]int{}
		for _, n := range c.nodes {
			led[n.id], _ = n.leads(t, groups)
		}
		gone := c.nodes[0]
		if led[gone.id] == 0 {
			t.Fatalf("leaders %v: the test needs another seed", led)
		}
		c.net.Isolate(gone.id)
		pause(3 * time.Second)
		now := 0
		for _, n := range c.nodes[1:] {
			l, _ := n.leads(t, groups)
			now += l
		}
		if now != groups {
			t.Errorf("the other nodes lead %d of %d groups", now, groups)
		}
		if l, _ := gone.leads(t, groups); l != 0 {
			t.Errorf("the silent node still leads %d groups", l)
		}
		c.net.Heal(gone.id)
		pause(5 * time.Second)
		for _, n := range c.nodes {
			if _, quiet := n.leads(t, groups); quiet != groups {
				t.Errorf("node %d: %d of %d groups are quiet again", n.id, quiet, groups)
			}
		}
	})
}

// A worker that visits its many groups less often must not delay their elections, unless the groups are new.
func TestTicksOfManyGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := single(t, NewMemoryLog(), func(c *Config) { c.Workers = 1 })
		const absent, groups = 3, 2*tickVisitsMax + 1
		used := open(t, m, groups+1, replicatest.NewMachine())
		want(t, propose(t, used, "x", replica.WaitCommit), nil)
		if err := used.Renew(2, 2, []ids.ReplicaID{2, absent}, 0); err != nil {
			t.Fatal(err)
		}
		for id := range ids.GroupID(groups) {
			s := spec(id + 1)
			s.Members = append(s.Members, Member{Replica: absent, Node: 2})
			if _, err := m.Open(s, replicatest.NewMachine()); err != nil {
				t.Fatal(err)
			}
		}
		const longestElection = (60 + tickStrideMax) * TickDefault
		pause(longestElection)
		if got := m.Health().Candidates; got != 1 || used.Status().State != replica.PreCandidate {
			t.Errorf("%d groups have started an election, want only the group that has had a leader", got)
		}
		pause(tickStrideMax * longestElection)
		if got := m.Health().Candidates; got != groups+1 {
			t.Errorf("%d of %d groups have started an election", got, groups+1)
		}
		m.Close()
	})
}
