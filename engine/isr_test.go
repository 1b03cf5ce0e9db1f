package engine

import (
	"runtime"
	"slices"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/replica"
	"dyno/internal/hosting"
)

// After the first round a round costs no memory for each group, and every view is of its own
// group.
func TestRoundReusesMemory(t *testing.T) {
	const parts = 200
	b := newTestNode(t)
	b.topic("t", parts)
	for p := range 3 {
		for range p {
			b.produce("t", int32(p), "x")
		}
	}
	s := &ledGroups{}
	look := func() {
		s.reset()
		if err := b.node.raft.Led(soon(t), s.add); err != nil {
			t.Fatal(err)
		}
	}
	look()
	const looks = 50
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range looks {
		look()
	}
	runtime.ReadMemStats(&after)
	if n := (after.TotalAlloc - before.TotalAlloc) / looks; n > 20*parts { // a view has 48 bytes, a member 32
		t.Errorf("%d bytes for a look at %d groups", n, parts)
	}
	for p := range parts {
		h := b.partition("t", ids.Partition(p))
		v, st := s.of(h.Group.ID()), h.Group.Status()
		if v == nil || len(v.members) != 1 || v.members[0].ID != h.Group.Replica() ||
			v.members[0].Match != st.Last || v.term != st.Term {
			t.Fatalf("partition %d: %+v, the group says %+v", p, v, st)
		}
	}
}

// The in-sync set is kept for each partition by itself, by its leader and in what is published.
func TestInSyncSetsAreApart(t *testing.T) {
	b := newTestNode(t) // alone: no other node runs rounds
	b.topic("t", 2)
	i := newISR(b.node)
	defer i.cancel()
	want := map[ids.Partition][]ids.NodeID{0: {1, 2}, 1: {2, 3}}
	for p, nodes := range want {
		h := b.partition("t", p)
		places, v := []metadata.Replica{}, &isrView{term: h.Group.Status().Term + 1}
		for _, n := range nodes {
			id := ids.ReplicaID(100 + n)
			places = append(places, metadata.Replica{ID: id, Node: n})
			v.members = append(v.members, replica.Progress{ID: id})
		}
		h.SetMembers(places)
		i.leading = append(i.leading, leading{h, v})
	}
	for range 2 { // the second round finds what the first one left
		told := i.changes()
		if len(told) != len(want) {
			t.Fatalf("told %+v", told)
		}
		for _, c := range told {
			if !slices.Equal(c.ISR, want[c.Partition]) {
				t.Errorf("partition %d: %v is told, want %v", c.Partition, c.ISR, want[c.Partition])
			}
		}
		for p, nodes := range want {
			if got := b.partition("t", p).InSync(); !slices.Equal(got, nodes) {
				t.Errorf("partition %d: %v is kept, want %v", p, got, nodes)
			}
		}
	}
}

// A new leader does not know what the others hold: replicas that were in sync stay so for
// some rounds, and others do not come in.
func TestInSyncAfterElection(t *testing.T) {
	b := newTestNode(t)
	b.topic("t", 1)
	h := b.partition("t", 0)
	h.SetMembers([]metadata.Replica{{ID: 101, Node: 1}, {ID: 102, Node: 2}, {ID: 103, Node: 3}})
	v := &isrView{term: 9, commit: 1 << 20, members: []replica.Progress{{ID: 101, Match: 1 << 20}, {ID: 102}, {ID: 103}}}
	down := ids.NodeID(0)
	fenced := func(n ids.NodeID) bool { return n == down }
	for round := 1; round <= isrFirst+1; round++ {
		h.Leadership.Count(v.term)
		want := []ids.NodeID{1, 2}
		if round > isrFirst {
			want = want[:1]
		}
		if got := v.inSync(nil, h, []ids.NodeID{1, 2}, fenced); !slices.Equal(got, want) {
			t.Errorf("round %d: %v, want %v", round, got, want)
		}
	}
	h.Leadership = hosting.Leadership{}
	h.Leadership.Count(v.term)
	down = 2
	if got := v.inSync(nil, h, []ids.NodeID{1, 2}, fenced); !slices.Equal(got, []ids.NodeID{1}) {
		t.Errorf("with node 2 fenced: %v", got)
	}
	down = 0
	v.members[1].Silent = drainSilence + 1
	if got := v.inSync(nil, h, []ids.NodeID{1, 2}, fenced); !slices.Equal(got, []ids.NodeID{1}) {
		t.Errorf("with node 2 silent: %v", got)
	}
}

// A replica that is away is not asked to lead, however little it may lack.
func TestMayLead(t *testing.T) {
	v := &isrView{commit: 5000, members: []replica.Progress{{ID: 1, Match: 5000}, {ID: 2, Match: 4500, Silent: drainSilence}, {ID: 3, Match: 5000, Silent: drainSilence + 1},
		{ID: 4, Match: 1000}, {ID: 5, Match: 5000, Learner: true}}}
	for id := range ids.ReplicaID(7) {
		if got := v.mayLead(id); got != (id == 1 || id == 2) {
			t.Errorf("replica %d: %v", id, got)
		}
	}
}

// The result of one round keeps no partition that left before the next.
func TestLeadingInOldMemory(t *testing.T) {
	b := newTestNode(t)
	b.topic("t", 3)
	views := []isrView{{group: ids.MetadataGroup}} // not a partition
	for p := range ids.Partition(3) {
		views = append(views, isrView{group: b.partition("t", p).Group.ID()})
	}
	old := findLeading(b.node.replicas, views, nil)
	left := b.partition("t", 1)
	if err := b.node.reconciler.Close(); err != nil { // the test removes replicas from here
		t.Fatal(err)
	}
	if err := b.node.replicas.Remove(left); err != nil {
		t.Fatal(err)
	}
	now := findLeading(b.node.replicas, views, old)
	is := func(l leading) bool { return l.Replica == left }
	if len(old) != 3 || len(now) != 2 || slices.ContainsFunc(now[:cap(now)], is) || &now[0] != &old[0] {
		t.Errorf("%d partitions, then %d", len(old), len(now))
	}
	for _, l := range now {
		if l.view.group != l.Group.ID() {
			t.Errorf("partition %d has the view of group %d", l.Number, l.view.group)
		}
	}
}
